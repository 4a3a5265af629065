"""Determine and validate the value of every input of a DeploymentTarget's Releases, before any is rendered.

A Release declares an input such as `replicas: {type: integer, default: 1}`. Its "effective" value is the first of:

1. An override on the command line: `--input replicas=5`.
2. The target's *binding*: `replicas: {value: 3}`, or a source such as `fromFile`, `fromUnit` or `fromPublication`.
3. The default.

A target selects its Releases through ApplicationGroups ("groups"), so a Release's address is `<group>/<release>`.
`resolve_inputs` resolves a whole target, which has no overrides. `resolve_release` resolves one Release.

`fromPublication` reads a *state file*, which is unrelated to nyl's state. The file is on the branch to which the target
is published, so a value such as the last built image is still available when a later job publishes without a build:

    fromPublication:
      path: images.json                         # the state file
      carryFileFromWorktree: build/images.json  # optional: a build output that nyl publishes ("carries") to `path`
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.structs import replace
from nyl.kubernetes.inputs.bindings import Binding, BindingContext, BindingParser
from nyl.kubernetes.inputs.checks import check_bindings, invalid_input_error, missing_input_error, unit_binding_error
from nyl.kubernetes.inputs.reading import Bound, InputSource, SourceReader
from nyl.kubernetes.inputs.sources import InputSources, input_digest, input_key, read_only_paths, suspended_paths
from nyl.kubernetes.model.resources import InputDeclaration, ReleaseAddress, ReleaseDocument
from nyl.kubernetes.model.tree import CarriedFile


class EffectiveInput(Struct, frozen=True):
    """An input's value and source. `detail` names the source file, or the missing file that a default replaces."""

    value: Any
    source: InputSource
    detail: str = ""


class ResolvedInputs(Struct, frozen=True):
    """The effective inputs of a target's Releases."""

    effective: Mapping[ReleaseAddress, Mapping[str, EffectiveInput]]
    """Every Release that declares inputs -> every input that it declares."""
    provenance: Mapping[str, str]
    """The hex digest of each source file and value, by path or by a key such as `@input/shop/web/replicas`."""
    state_files: tuple[CarriedFile, ...] = ()
    """The state files that nyl carries. Publishing writes them together with the manifests."""
    warnings: tuple[Diagnostic, ...] = ()
    read_state: frozenset[str] = frozenset()
    """The paths of the state files that nyl only reads. The user maintains them, so publishing never deletes them."""
    suspended_state: frozenset[str] = frozenset()
    """The paths of the state files that nyl carried for groups that are now disabled. Publishing keeps them."""

    def values(self, address: ReleaseAddress) -> dict[str, Any] | None:
        """Return the `inputs` template variable, or None if the Release declares no inputs."""
        inputs = self.effective.get(address)
        return None if inputs is None else {name: effective.value for name, effective in inputs.items()}


def resolve_inputs(
    context: BindingContext,
    releases: Mapping[ReleaseAddress, ReleaseDocument],
    disabled_groups: Collection[str],
    sources: InputSources,
) -> ResolvedInputs:
    """Resolve the inputs of all Releases, ignoring the bindings of disabled groups.

    Raises NYL-INPUT-BINDING, NYL-INPUT-MISSING, NYL-INPUT-INVALID, NYL-INPUT-UNRESOLVED, NYL-STATE-PATH and source
    errors together.
    """
    resolution = _Resolution(context, sources)
    bindings = list(resolution.parser.bindings(releases, disabled_groups))
    binding_results = resolution.check_and_read(bindings)
    effective = {
        address: resolution.effective(address, release, binding_results.get(address, {}), overrides={})
        for address, release in releases.items()
        if release.inputs
    }
    read_only = read_only_paths(context.target)
    suspended = suspended_paths(context.target, disabled_groups)
    return replace(resolution.result(effective), read_state=read_only, suspended_state=suspended)


def resolve_release(
    context: BindingContext,
    address: ReleaseAddress,
    release: ReleaseDocument,
    overrides: Mapping[str, Any],
    sources: InputSources,
) -> ResolvedInputs:
    """Like `resolve_inputs`, for one Release with validated overrides. Overridden bindings are not read."""
    resolution = _Resolution(context, sources)
    raw_bindings = context.target.release_inputs.get(str(address), {})
    not_overridden = {name: raw for name, raw in raw_bindings.items() if name not in overrides}
    bindings = list(resolution.parser.release_bindings(address, release, not_overridden))
    binding_results = resolution.check_and_read(bindings).get(address, {})
    return resolution.result({address: resolution.effective(address, release, binding_results, overrides)})


@dataclass
class _Resolution:
    """Collects errors across three steps: `check_and_read`, `effective` for each Release, and `result`."""

    context: BindingContext
    sources: InputSources

    def __post_init__(self) -> None:
        self.parser = BindingParser(self.context)
        # All steps share the parser's errors. `parser.fail` adds one, and lists its input in `parser.failed`.
        self.problems = self.parser.problems
        self.reader = SourceReader(self.context, self.sources)

    def check_and_read(self, bindings: Sequence[Binding]) -> dict[ReleaseAddress, dict[str, Bound]]:
        """Return the result of reading each binding, by Release and input. Record an error for a binding that fails."""
        for problem in check_bindings(self.context, bindings):
            self.problems.add(problem)
        results: dict[ReleaseAddress, dict[str, Bound]] = {}
        for binding in bindings:
            # Only the unit that publishes the target can supply a `fromUnit` value. Report a value that it lacks.
            if (unit_error := unit_binding_error(self.context, binding)) is not None:
                self.parser.fail(binding.address, binding.input, [unit_error])
                continue
            try:
                results.setdefault(binding.address, {})[binding.input] = self.reader.read(binding)
            except NylError as error:
                errors_at_binding = self.context.reported(binding.place, error)
                self.parser.fail(binding.address, binding.input, errors_at_binding)
        return results

    def effective(
        self,
        address: ReleaseAddress,
        release: ReleaseDocument,
        bound: Mapping[str, Bound],
        overrides: Mapping[str, Any],
    ) -> dict[str, EffectiveInput]:
        """Return a Release's inputs, and record errors for missing or invalid ones. `bound` has the binding results."""
        inputs: dict[str, EffectiveInput] = {}
        for name, declaration in release.inputs.items():
            if (address, name) in self.parser.failed:
                continue  # The binding's error is already recorded.
            binding_result = bound.get(name)
            is_state_file_missing = binding_result is not None and not binding_result.is_bound
            if name in overrides:
                inputs[name] = EffectiveInput(overrides[name], InputSource.OVERRIDE)
            elif binding_result is not None and not is_state_file_missing:
                if binding_result.is_known:  # A `fromUnit` binding has no value if the caller only lists the bindings.
                    self._check_value(release, declaration, binding_result)
                inputs[name] = EffectiveInput(binding_result.value, binding_result.source, binding_result.detail)
            elif declaration.has_default:
                detail = f"{binding_result.detail} does not exist yet" if binding_result is not None else ""
                inputs[name] = EffectiveInput(declaration.default, InputSource.DEFAULT, detail)
            else:
                self.problems.add(missing_input_error(self.context, address, release, declaration, binding_result))
        return inputs

    def result(self, effective: Mapping[ReleaseAddress, Mapping[str, EffectiveInput]]) -> ResolvedInputs:
        """Raise the collected errors, or return the resolved inputs."""
        self.problems.raise_any()
        provenance = dict(self.reader.provenance)
        for address, inputs in effective.items():
            for name, resolved in inputs.items():
                provenance[input_key(address, name)] = input_digest(resolved.value)
        return ResolvedInputs(effective, provenance, self.reader.state_files, self.reader.warnings)

    def _check_value(self, release: ReleaseDocument, declaration: InputDeclaration, binding_result: Bound) -> None:
        problem = invalid_input_error(self.context, release, declaration, binding_result)
        if problem is not None:
            self.problems.add(problem)
