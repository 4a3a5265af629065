"""Projects that migrate a PostgreSQL database."""

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.scenarios.drivers.recipes.servers import PASSWORD, postgresql

QUERY = """
import psycopg, sys
cursor = psycopg.connect(user="postgres", autocommit=True).execute(sys.argv[1])
if cursor.description:
    print(cursor.fetchall())
"""
COLUMNS = """
SELECT table_name, column_name, data_type FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2
"""
MANAGE = """
from django.conf import settings
from django.core.management import execute_from_command_line
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres"}
settings.configure(INSTALLED_APPS=["shop"], DATABASES={"default": database})
execute_from_command_line()
"""
DJANGO_MIGRATION = """
from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = {previous}
    operations = [migrations.CreateModel("release{version}", [("id", models.AutoField(primary_key=True))])]
"""
ALEMBIC_ENV = """
from alembic import context
from sqlalchemy import Column, Integer, MetaData, Table, create_engine
models = MetaData()
for number in range(1, {version} + 1):
    Table("release%d" % number, models, Column("id", Integer))
with create_engine("postgresql+psycopg://postgres@/postgres").begin() as connection:
    context.configure(connection, target_metadata=models)
    context.run_migrations()
"""
ALEMBIC_MIGRATION = """
from alembic import op
from sqlalchemy import Column, Integer
revision = "release{version}"
down_revision = {previous!r}
def upgrade():
    op.create_table(revision, Column("id", Integer))
"""


class Migration(Recipe):
    secrets = {"NYL_SECRET_DB_PASSWORD": PASSWORD}

    def start(self) -> None:
        self.host = self.enter_context(postgresql())
        self.values = {"databaseHost": self.host}
        self.variables = {"PGHOST": self.host, "PGPASSWORD": PASSWORD}
        self.world.environ |= self.secrets

    def live(self) -> str:
        return self.run("python", "-c", QUERY, COLUMNS)


class Django(Migration):
    name = "django"

    def write(self, version: int) -> None:
        previous = [("shop", f"release{version - 1}")] if version > 1 else []
        migration = DJANGO_MIGRATION.format(version=version, previous=previous)
        self.world.write("app/manage.py", MANAGE)
        self.world.write("app/shop/migrations/__init__.py", "")
        self.world.write(f"app/shop/migrations/release{version}.py", migration)

    def drift(self) -> None:
        self.run("python", "manage.py", "migrate", "shop", "release1")


class Alembic(Migration):
    name = "alembic"

    def write(self, version: int) -> None:
        previous = f"release{version - 1}" if version > 1 else None
        migration = ALEMBIC_MIGRATION.format(version=version, previous=previous)
        self.world.write("app/alembic.ini", "[alembic]\nscript_location = migrations\n")
        self.world.write("app/migrations/env.py", ALEMBIC_ENV.format(version=version))
        self.world.write(f"app/migrations/versions/release{version}.py", migration)

    def drift(self) -> None:
        self.run("python", "-c", QUERY, "ALTER TABLE release1 ADD manual int")
