"""Record the files that an execution reads, so that a change to one of them runs the unit again.

Suppose that a provisioner runs `seed.sh`, which opens `data/seed.sql`. The analysis of the module finds only the
script, but the engine sees both files being read. It also sees files that the tools open for themselves, which this
module leaves out:

* nyl and version managers search the parent directories for files such as `.tool-versions`. The analysis finds those
  that select the unit's tool.
* A run on HCP Terraform uploads its working directory, which can be the whole repository.
* Terragrunt copies modules and parses other units; see `terragrunt/copied_files.py`.
* `terragrunt stack generate` copies the templates of all units; see `terragrunt/stack_templates.py`.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from nyl.core.structs import replace
from nyl.units.context import watching_reads
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.terraform.analysis.configuration import VERSION_FILE_NAMES
from nyl.units.terraform.builds import build
from nyl.units.terraform.initialization import Preparation, open_workdir
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform.plans import is_remote_plan
from nyl.units.terraform.workdir import Workdir
lazy from nyl.units.terraform.terragrunt.checks import checkout_root
lazy from nyl.units.terraform.terragrunt.copied_files import following_copies
lazy from nyl.units.terraform.terragrunt.stack_templates import copies_for_other_units, following_templates

_TOOL_FILES = tuple(f"/{name}" for name in (*VERSION_FILE_NAMES, ".gitignore", ".gitattributes", ".gitmodules"))


@contextmanager
def watched_workdir(program: str, unit: ResolvedUnit, context: ExecutionContext, how: Preparation) -> Iterator[Workdir]:
    """Run `build` and `open_workdir`, and record the files that they and the block read. Raises TerraformError."""
    with watching_reads(context) as recording:
        build(program, unit, context)
        built = recording.take()
        originals: dict[str, str] = {}
        if built and unit.spec.get("terragrunt"):
            directory = context.located(unit.spec["source"]["path"], SOURCE).resolve()
            with recording.paused():
                originals = copies_for_other_units(checkout_root(context), directory, built.keys())
            built -= Counter(originals.values())  # Each copy has read its original once.
        with open_workdir(program, unit, context, replace(how, recording=recording)) as workdir:
            with ExitStack() as stack:
                if session := workdir.terragrunt:
                    stack.enter_context(following_copies(session, recording))
                    stack.enter_context(following_templates(session, checkout_root(context), originals, recording))
                yield workdir
            used = () if is_remote_plan(workdir.plan_file) else recording.take()
        recording.take()  # The cleanup's reads are nyl's own.
        recording.update(path for path in (*built, *used) if not f"/{path}".endswith(_TOOL_FILES))
