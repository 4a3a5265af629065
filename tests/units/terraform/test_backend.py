"""Optional lock files and the shared plugin cache, with a real provider that is packed as a registry serves it."""

import hashlib
import re
from contextlib import suppress
from pathlib import Path

import pytest

from nyl.units.outcomes import Failed, Removed
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import prepare_and_keep
from nyl.units.terraform.plugin_cache import cache_variables, lock_plugin_cache, plugin_cache_for_init
from tests.support.terraform.mirrors import packed_mirror
from tests.units.terraform.modules import LOCAL, Module

pytestmark = pytest.mark.tools

PET = LOCAL + 'resource "random_pet" "pet" {}\n'
LOCK = "infra/db/.terraform.lock.hcl"


@pytest.fixture(scope="module")
def mirror(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return packed_mirror(tmp_path_factory.mktemp("packed"))


@pytest.fixture
def pet(either: Module, mirror: Path) -> Module:
    either.write(PET)
    either.admit(TF_CLI_CONFIG_FILE=str(mirror / "rc"))
    either.context.shared = mirror / "cache"
    return either


def write_lock_file(module: Module) -> None:
    prepare_and_keep(module.driver.program, module.unit, module.context)


def cached(module: Module) -> dict[Path, int]:
    found = {each: each.stat().st_ctime_ns for each in module.context.cache.rglob("terraform-provider-*")}
    assert found
    return found


def test_a_module_without_a_lock_file_reuses_cached_providers_and_gets_a_warning(pet: Module) -> None:
    pet.planned()
    before = cached(pet)
    pet.applied()
    assert "hashicorp/random" in pet.warnings
    assert cached(pet) == before


def test_a_readonly_lock_file_must_list_every_provider(pet: Module) -> None:
    pet.spec["lockfile"] = "readonly"
    assert isinstance(pet.apply(), Failed)
    assert not pet.state.exists()


@pytest.mark.parametrize("genuine", [True, False])
def test_a_lock_file_from_another_platform_verifies_the_archive(pet: Module, mirror: Path, genuine: bool) -> None:
    write_lock_file(pet)
    before = cached(pet)
    pet.context.warnings.clear()
    archives = [each.read_bytes() if genuine else b"" for each in mirror.rglob("*.zip")]
    hashes = "".join(f'"zh:{hashlib.sha256(each).hexdigest()}",' for each in archives) + f'"h1:{"A" * 43}="'
    pet.write(re.sub(r"(?s)\[.*\]", f"[{hashes}]", (pet.checkout / LOCK).read_text()), LOCK)
    assert isinstance(pet.apply(), Failed) != genuine, pet.text
    assert (cached(pet), pet.warnings) == (before, "")


def test_an_unused_lock_entry_does_not_block_the_teardown(pet: Module) -> None:
    write_lock_file(pet)
    pet.applied()
    pet.write(LOCAL)
    pet.applied()
    assert pet.destroy() == Removed()


def test_packages_of_an_interrupted_init_are_not_reused(module: Module, tmp_path: Path) -> None:
    module.context.shared = tmp_path / "cache"
    cache = Path(cache_variables(module.context)["TF_PLUGIN_CACHE_DIR"])
    complete, partial = (cache / f"example.com/a/b/{version}/linux_amd64" for version in ("1.0.0", "2.0.0"))
    with lock_plugin_cache(module.context):
        complete.mkdir(parents=True)
    with suppress(TerraformError), lock_plugin_cache(module.context):
        partial.mkdir(parents=True)
        raise TerraformError("cancelled")
    with lock_plugin_cache(module.context):
        assert (complete.exists(), partial.exists()) == (True, False)


def test_a_provider_that_a_parallel_init_downloads_is_shared(pet: Module, tmp_path: Path) -> None:
    pet.context.shared = tmp_path / "cache"
    with plugin_cache_for_init(pet.context, tmp_path, exclusive=False):
        pass  # the first init on a machine is never parallel
    pet.applied()
    assert len(cached(pet)) == 1
    pet.applied()
    assert "from the shared cache" in pet.text
    assert not list(pet.temporary.rglob("terraform-provider-*"))


def test_init_locks_the_cache_only_until_the_locked_providers_are_in_it(module: Module, tmp_path: Path) -> None:
    module.context.shared = tmp_path / "cache"
    directory = module.write('provider "example.com/a/b" {\n  version = "1.0.0"\n}\n', LOCK).parent
    cache = Path(cache_variables(module.context)["TF_PLUGIN_CACHE_DIR"])
    for version in ("0.9.0", "1.0.0"):
        with plugin_cache_for_init(module.context, directory, exclusive=False) as variables:
            assert not variables
            (cache / f"example.com/a/b/{version}/linux_amd64").mkdir(parents=True)
    module.context.deadline = 0  # fail instead of waiting
    with (
        plugin_cache_for_init(module.context, directory, exclusive=False) as first,
        plugin_cache_for_init(module.context, directory, exclusive=False) as second,
    ):
        assert first != second
