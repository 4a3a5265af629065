"""The ends of a rollback from v2, which changed an image and added a volume and the disk `cache`."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.scenarios.stops.project import Project
from tests.support.worlds import pipeline
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.trees import WEB

ROLLBACK = "nyl rollback -e prod --yes"
_CLAIM = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}\n"


class Shop(Project):
    """`prod` after the release of v2. Its unit `monitor` always reports drift."""

    def __init__(self, tmp: Path, *, is_promoted: bool) -> None:
        super().__init__(tmp)
        self.is_promoted = is_promoted
        self._tree = PublicationWorld(tmp)
        self.unit("monitor", labels={"in": "dev"}, verify="exit 2", idempotent=True)
        self.environment("dev", unitSelector={"matchLabels": {"in": "dev"}}).environment("prod")
        if is_promoted:
            self.environment("prod", source={"fromPromotion": {"path": pipeline.PATH}})
            pipeline.declare_path(self, to={"environment": "prod"}, values={})
        self.initialise("dev", "prod")
        self.release("v1")
        self.disk("cache").write(WEB, (self.project / WEB).read_text() + _CLAIM)
        self.release("v2")

    def release(self, version: str) -> None:
        """Tag and deploy a version of the image, which fails while it has a fault."""
        self._tree.image(version, script=f"test ! -s '{self.disks}/image.fault'")
        commit = self.commit()
        self.git("tag", version)
        if self.is_promoted:
            self.reconcile()
            pipeline.promote(self, "--revision", commit, "--reason", "release")
        self.reconcile("-e", "prod", "--end-rollback")

    def version(self) -> str:
        """Return the published image."""
        return self._tree.published().split()[-1]

    def runs(self, version: str) -> bool:
        """Return whether a version is published, and no run or promotion has begun to replace it."""
        paths = ["environment.yaml"]
        if self.is_promoted:
            paths.append(f"promotions/{pipeline.PATH}.yaml")
        commits = {self.stored(f"desired/{path}", "desired", "prod")["sourceCommit"] for path in paths}
        return self.version() == version and commits == {self.git("rev-parse", version)}

    def units_with_data(self) -> set[str]:
        """Return the units whose volume or disk exists."""
        files = self.git("ls-tree", "-r", "deploy", cwd=self.origin)
        exists = {"kubernetes": "uploads.yaml" in files, "cache": (self.disks / "cache").exists()}
        return {unit for unit in exists if exists[unit]}


@dataclass(frozen=True)
class RollbackRow:
    """A way in which a rollback ends."""

    name: str
    build: Callable[[Shop], object] = lambda shop: None
    """Precedes the last `nyl rollback`."""
    recovery: str = "nyl recover -e prod"
    version: str = "v2"
    """The image that is published afterwards."""


def finished(shop: Shop) -> None:
    rollback = ROLLBACK.split()[1:]
    digest = shop.report(*rollback, exits=2).unit("kubernetes", "prod")["changeDigest"]
    shop.nyl(*rollback, "--allow-teardown", f"--approve=kubernetes={digest}")


ROLLBACK_ROWS = (
    RollbackRow("finished", finished, version="v1"),
    RollbackRow("stopped"),
    RollbackRow(
        "failed",
        lambda shop: shop.fault("failed", "image"),
        "nyl recover -e prod --unit image --retry --reason checked",
    ),
)
