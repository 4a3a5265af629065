"""A name selects a resource unless a script only logs or checks it. `NAME` stands for NYL_ENVIRONMENT."""

import pytest

from nyl.engine.rules.resources.selecting_text import selecting_text
from nyl.units.commands.script_text import variable_lines

MENTIONS = [
    "# needs $NAME",
    'log(){ echo "[$(date +%T)] $*"; }\nlog "Removing $NAME"',
    "if true; then warn Removing $NAME; fi",
    'logger -t down "$NAME"',
    'info "DROP DATABASE $NAME"',
    'say "Removing shop-$NAME"',
    './notify.sh "Environment: ${NAME}"',
    "\t@echo Removing $(NAME)",
    "sh -c 'echo removing $NAME; dropdb shop'",
    'echo "$NAME" | tee -a down.log',
    'echo "$NAME" | grep -q prod && exit 1',
    'echo "Removing $NAME" | mail ops',
    "echo $NAME >> down.log\ndropdb shop >> down.log",
    "echo done > $NAME.log",
    'print("Removing", os.environ["NAME"])',
    'logging.info("Removing %s", os.environ["NAME"])',
    "console.log(`Removing ${process.env.NAME}`);",
    'stage = os.environ["NAME"]\nprint(f"Removing {stage}")',
    'stage=$NAME\nlog "Removing $stage"',
    ': "${NAME:?}"',
    '[ "$NAME" = prod ] && exit 1',
    'if [[ -z $CI || "$NAME" == prod ]]; then exit 1; fi',
    "case $NAME in prod) exit 1;; esac",
    'if os.environ["NAME"] == "prod":\n    sys.exit(1)',
    'if (process.env.NAME === "prod") {',
    'curl -d "removed $NAME" "$HOOK"',
    r'curl -d "{\"text\": \"$NAME\"}" "$HOOK"',
    """curl -d '{"content": "removed '"$NAME"'"}' "$HOOK" """,
]
SELECTIONS = [
    'log "Removing $NAME"; dropdb "shop-$NAME"',
    '[ "$NAME" = prod ] || dropdb "$NAME"',
    "case $NAME in pr-*) dropdb $NAME;; esac",
    'for d in *; do if echo "$d" | grep -q -- "-$NAME$"; then rmdir "$d"; fi; done',
    "if dropdb $NAME; then echo done; fi",
    ': "${DB:=shop-$NAME}"',
    'DB="shop-${NAME:?must be set}"',
    'db="$(echo "$NAME" | tr - _)"',
    "export PGDATABASE=$NAME\necho $PGDATABASE",
    "\trm -rf db/$(NAME)",
    'docker run --name "web-$NAME" hashicorp/http-echo -text=hi',
    'sql "DROP DATABASE $NAME"',
    'echo "DROP DATABASE $NAME;" | psql',
    "psql <<EOF\nDROP DATABASE shop_$NAME;\nEOF",
    'ssh db "dropdb $NAME"',
    'printf "DROP DATABASE shop_%s" "$NAME" > q.sql\npsql -f q.sql',
    'printf "%s\\n" "$NAME" > q; rm db/shop-$(cat q)',
    '{"scripts":{"down":"rm -rf db/$NAME"}}',
    r'curl -X DELETE -d "{\"name\": \"$NAME\"}" "$API"',
    'stage = os.environ["NAME"]',
    'stage = os.environ["NAME"]\nprint(f"Removing {stage}")\nos.rmdir(stage)',
    'stage = os.environ["NAME"]\nos.system(f"dropdb {stage}")',
    'result = drop(os.environ["NAME"])\nprint(result)',
]


def selects_inline_and_in_a_file(script):
    script = script.replace("NAME", "NYL_ENVIRONMENT")
    return ["NYL_ENVIRONMENT" in selecting_text(form) for form in ([script], variable_lines(script.encode()))]


@pytest.mark.parametrize("script", MENTIONS)
def test_a_name_in_a_message_or_a_check_selects_nothing(script):
    assert selects_inline_and_in_a_file(script) == [False, False]


@pytest.mark.parametrize("script", SELECTIONS)
def test_a_name_that_reaches_a_program_selects_a_resource(script):
    assert selects_inline_and_in_a_file(script) == [True, True]
