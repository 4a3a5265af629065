"""Format the results."""

from collections.abc import Iterable, Iterator

from scripts.soaking.modules.merges import Result


def approvals_table(result: Result) -> Iterator[str]:
    yield f"\nFurther approvals, {result.case.name}"
    yield _row("MODULE", [*(merge.change.upper() for merge in result.merges), "ROOT'S DRIFT"])
    for module in result.case.modules:
        counts = [_count(merge.approvals_to_deploy(module.name)) for merge in result.merges]
        yield _row(module.name, [*counts, result.drift.get(module.root, "unknown")])
    yield _row("workflow passed", (_count(merge.approvals_to_pass) for merge in result.merges))


def _count(approvals: int | None) -> str:
    return "never" if approvals is None else str(approvals)


def _row(label: str, cells: Iterable[str]) -> str:
    return f"{label:<16}" + "".join(f"{cell:>15}" for cell in cells)
