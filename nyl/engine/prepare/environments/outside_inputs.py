"""Find the units whose plan can change without a commit, and without a change of the units that they refer to."""

from nyl.engine.prepare.environments.environment import PreparedEnvironment
lazy from nyl.kubernetes.declared.declarations import target_document, written_bindings
lazy from nyl.units.publication.driver import KubernetesPublicationDriver


def units_with_outside_inputs(prepared: PreparedEnvironment) -> frozenset[str]:
    """Return the units whose execution key depends on more than the commit, as with a fingerprint."""
    return frozenset(name for name in prepared.units if _has_outside_inputs(prepared, name))


def units_reading_outside_data(prepared: PreparedEnvironment) -> frozenset[str]:
    """Return the units whose tool reads more than the commit, as with a data source. That cannot make them run."""
    return frozenset(name for name in prepared.units if prepared.inputs[name].has_outside_inputs)


def _has_outside_inputs(prepared: PreparedEnvironment, name: str) -> bool:
    declared = prepared.contents[name].inputs
    is_unpinned = any(source.revision and not source.commit for source in declared.sources)
    if declared.fingerprint or is_unpinned:
        return True
    return hasattr(prepared.units[name].driver, "complete") and _completes_from_outside(prepared, name)


def _completes_from_outside(prepared: PreparedEnvironment, name: str) -> bool:
    """A publication pins its charts and other repositories, but not its own branch. Other drivers may read anything."""
    unit = prepared.units[name]
    if not isinstance(unit.driver, KubernetesPublicationDriver):
        return True
    document, _ = target_document(prepared.rendered.project, unit.rendered.spec["target"])
    return any(written_bindings(document, "fromPublication"))
