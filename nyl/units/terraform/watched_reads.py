"""Record the files that an execution reads, so that a change to one of them runs the unit again.

Suppose that a provisioner runs `seed.sh`, which opens `data/seed.sql`. The analysis of the module finds only the
script, but the engine sees both files being read. It also sees files that the tools open for themselves, which this
module leaves out:

* nyl and version managers search the parent directories for files such as `.tool-versions`. The analysis finds those
  that select the unit's tool.
* A run on HCP Terraform uploads its working directory, which can be the whole repository.
* Terragrunt copies modules and parses other units; see `terragrunt/copied_files.py`.
"""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from nyl.core.structs import replace
from nyl.units.context import watching_reads
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.terraform.analysis.configuration import VERSION_FILE_NAMES
from nyl.units.terraform.builds import build
from nyl.units.terraform.initialization import Preparation, open_workdir
from nyl.units.terraform.plans import is_remote_plan
from nyl.units.terraform.workdir import Workdir
lazy from nyl.units.terraform.terragrunt.copied_files import following_copies

_TOOL_FILES = tuple(f"/{name}" for name in (*VERSION_FILE_NAMES, ".gitignore", ".gitattributes", ".gitmodules"))


@contextmanager
def watched_workdir(program: str, unit: ResolvedUnit, context: ExecutionContext, how: Preparation) -> Iterator[Workdir]:
    """Run `build` and `open_workdir`, and record the files that they and the block read. Raises TerraformError."""
    with watching_reads(context) as recording:
        build(program, unit, context)
        built = recording.take()
        with open_workdir(program, unit, context, replace(how, recording=recording)) as workdir:
            with following_copies(workdir.terragrunt, recording) if workdir.terragrunt else nullcontext():
                yield workdir
            used = () if is_remote_plan(workdir.plan_file) else recording.take()
        recording.take()  # The cleanup's reads are nyl's own.
        recording.update(path for path in (*built, *used) if not f"/{path}".endswith(_TOOL_FILES))
