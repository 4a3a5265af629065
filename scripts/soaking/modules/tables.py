"""Format the results."""

from collections.abc import Iterable, Iterator, Mapping

from scripts.soaking.modules.cost import Cost
from scripts.soaking.modules.merges import Result


def approvals_table(result: Result) -> Iterator[str]:
    yield f"\nFurther approvals, {result.case.name}"
    yield _row("MODULE", [*(merge.change.upper() for merge in result.merges), "ROOT'S DRIFT"])
    for module in result.case.modules:
        counts = [_count(merge.approvals_to_deploy(module.name)) for merge in result.merges]
        yield _row(module.name, [*counts, result.drift.get(module.root, "unknown")])
    yield _row("workflow passed", (_count(merge.approvals_to_pass) for merge in result.merges))


def cost_table(costs: Mapping[str, Cost]) -> Iterator[str]:
    yield "\nCPU seconds of one edit"
    yield _row("", costs)
    for command in dict.fromkeys(command for cost in costs.values() for command in cost.commands):
        yield _row(f"tofu {command}", (f"{cost.commands.get(command, 0):.1f}" for cost in costs.values()))
    yield _row("other", (f"{cost.total - sum(cost.commands.values()):.1f}" for cost in costs.values()))
    yield _row("total", (f"{cost.total:.1f}" for cost in costs.values()))
    baseline = costs["OpenTofu"].total
    reconcile = costs["nyl reconcile"].total
    both = costs["nyl plan"].total + reconcile
    yield f"Ratio to OpenTofu: {both / baseline:.2f} for both commands, {reconcile / baseline:.2f} for the reconcile"


def _count(approvals: int | None) -> str:
    return "never" if approvals is None else str(approvals)


def _row(label: str, cells: Iterable[str]) -> str:
    return f"{label:<16}" + "".join(f"{cell:>15}" for cell in cells)
