"""Complete the names that a project declares, such as those of its environments, in the user's shell."""

from functools import partial
from typing import TYPE_CHECKING

from nyl.cli.shared.options import _complete

if TYPE_CHECKING:
    pass


environment_names = partial(_complete, "Environment")
unit_names = partial(_complete, "Unit")
path_names = partial(_complete, "PromotionPath")
target_names = partial(_complete, "DeploymentTarget")
