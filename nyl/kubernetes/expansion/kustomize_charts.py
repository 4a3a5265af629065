"""Pull and render the charts of a kustomization on Kustomize's behalf.

Kustomize decides the arguments and values, but nyl runs Helm, so that these charts are pinned, cached, vendored and
checked like all others. Kustomize's Helm command is set to `sh`, so `helm template …` becomes `sh template …` and runs
the script `template` in the working directory. With one remote chart, `KustomizeCharts.build` runs Kustomize 3 times:

1. The script `pull` writes its arguments to the file `request` and fails. nyl downloads the chart.
2. The script `template` does the same, and copies the values files to `values-0`, `values-1` and so on. nyl renders the
   chart to `output-0`.
3. `template` prints `output-0`, and the build succeeds. The counter in `next-call` selects each call's output file.

A chart that may use random values is rendered several times. If the outputs differ, the kustomization is built again
with each of them, so that the caller can check whether the difference reaches the final objects.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from nyl.core.structs import replace
from nyl.kubernetes.expansion.chart_archives import ChartContent
from nyl.kubernetes.expansion.chart_references import ChartReference, chart_reference
from nyl.kubernetes.expansion.chart_rendering import ChartCall, ValueFile
from nyl.kubernetes.expansion.helm import ProgramOutput

HELM_OPTIONS = ("--enable-helm", "--helm-command", "/bin/sh")
PULLED_SCHEMES = ("https://", "http://", "oci://")
_SCRIPTS = {
    "version": "echo v3.17.0\n",
    "pull": "printf '%s\\0' pull \"$@\" > request\nexit 1\n",
    "template": """\
read -r call < next-call
echo $((call + 1)) > next-call
[ -f "output-$call" ] && exec cat "output-$call"
printf '%s\\0' template "$@" > request
count=0 previous=
for argument do
  if [ "$previous" = -f ]; then
    cat "$argument" > "values-$count"
    count=$((count + 1))
  fi
  previous=$argument
done
exit 1
""",
}
_SWITCHES = ("--include-crds", "--skip-tests", "--no-hooks")
_IGNORED = ("--debug", "--devel", "--untar")
_WITH_VALUE = (
    "-f",
    "--namespace",
    "--name-template",
    "--api-versions",
    "--kube-version",
    "--untardir",
    "--repo",
    "--version",
)


class KustomizeCharts:
    """Answers the Helm calls of one build. `defaults` has the cluster's capabilities and the location for errors."""

    def __init__(
        self,
        defaults: ChartCall,
        pull: Callable[[ChartReference], ChartContent],
        render: Callable[[ChartCall], Sequence[bytes]],
    ) -> None:
        """`render` returns a chart's first output, followed by any later outputs that differ from it."""
        self._defaults = defaults
        self._pull = pull
        self._render = render
        self._references: dict[Path, str] = {}
        """The name in messages of each pulled chart, by directory."""
        self.renders: list[tuple[ChartCall, Sequence[bytes]]] = []
        self.variants: list[bytes] = []
        """Kustomize's outputs when it is built with the charts' later outputs."""

    def build(self, run: Callable[[], ProgramOutput], folder: Path, root: Path) -> ProgramOutput:
        """Repeat `run` until Kustomize requests no more charts. `run` builds the files in `root`, working in `folder`.

        Raises ValueError for an unsupported request, OSError, and the errors of pulling and rendering.
        """
        for name, script in _SCRIPTS.items():
            (folder / name).write_text(script, "utf-8")
        request = folder / "request"
        result = self._run(run, folder, variant=0)
        while result.failure and request.exists():
            command, *arguments = os.fsdecode(request.read_bytes()).split("\0")[:-1]
            request.unlink()
            if command == "pull":
                self._answer_pull(arguments, root)
            else:
                call = self._template_call(arguments, folder, root)
                self.renders.append((call, self._render(call)))
            result = self._run(run, folder, variant=0)
        if result.failure:
            return result
        most_outputs = max((len(outputs) for _, outputs in self.renders), default=0)
        for variant in range(1, most_outputs):
            self.variants.append(self._run(run, folder, variant).stdout or result.stdout)
        return result

    def _run(self, run: Callable[[], ProgramOutput], folder: Path, variant: int) -> ProgramOutput:
        """Build with output number `variant` of each chart, or with the last output of a chart that has fewer."""
        (folder / "next-call").write_text("0\n", "utf-8")
        for index, (_, outputs) in enumerate(self.renders):
            (folder / f"output-{index}").write_bytes(outputs[min(variant, len(outputs) - 1)])
        return run()

    def _answer_pull(self, arguments: Sequence[str], root: Path) -> None:
        [name], options = _parse(arguments, 1)
        repository = _value(options, "--repo")
        if not repository:  # An OCI chart is one argument, such as `oci://example.com/charts/web`.
            repository, _, name = name.rpartition("/")
        if not repository.startswith(PULLED_SCHEMES):
            raise ValueError(f"the `repo` of the chart {name} must be an https:// or oci:// URL")
        reference = chart_reference(repository, name, _value(options, "--version"))
        directory = _inside(root, f"{options['--untardir'][0]}/{name}")
        self._pull(reference).write(directory)
        self._references[directory] = str(reference)

    def _template_call(self, arguments: Sequence[str], folder: Path, root: Path) -> ChartCall:
        [release, chart], options = _parse(arguments, 2)
        directory = _inside(root, chart)
        paths = sorted(path for path in directory.rglob("*") if path.is_file())
        # The first `-f` is Kustomize's temporary copy of the values, so messages use the field's name for it.
        additional_names = [_inside(root, path).name for path in options["-f"][1:]]
        files = {path.relative_to(directory).as_posix(): path.read_bytes() for path in paths}
        value_files = tuple(
            ValueFile(name, (folder / f"values-{index}").read_bytes())
            for index, name in enumerate(["valuesFile", *additional_names])
        )
        switches = [switch for switch in _SWITCHES if options[switch]]
        name_templates = [f"--name-template={template}" for template in options["--name-template"]]
        return replace(
            self._defaults,
            content=ChartContent(files),
            reference=self._references.get(directory, directory.name),
            release=release,
            namespace=_value(options, "--namespace") or "default",
            kube_version=_value(options, "--kube-version") or self._defaults.kube_version,
            api_versions=tuple(options["--api-versions"]) or self._defaults.api_versions,
            value_files=value_files,
            options=(*switches, *name_templates),
        )


def _parse(arguments: Sequence[str], count: int) -> tuple[list[str], dict[str, list[str]]]:
    """Return Helm's `count` positional arguments, and the values of each option, which are [] if it is absent.

    `--generate-name` counts as positional, because Kustomize passes it instead of a missing release name.
    """
    positional: list[str] = []
    options: dict[str, list[str]] = {name: [] for name in (*_SWITCHES, *_IGNORED, *_WITH_VALUE)}
    remaining = iter(arguments)
    for argument in remaining:
        if argument in options:
            options[argument].append(next(remaining, "") if argument in _WITH_VALUE else argument)
        elif argument.startswith("-") and argument != "--generate-name":
            raise ValueError(f"the Helm option {argument} is not supported")
        else:
            positional.append(argument)
    if len(positional) != count:
        raise ValueError("a chart's `name` or `releaseName` is a Helm option")
    return positional, options


def _value(options: Mapping[str, list[str]], name: str) -> str:
    """Return the value of an option that occurs at most once, or "" if it is absent."""
    return "".join(options[name])


def _inside(root: Path, path: str) -> Path:
    resolved = Path(path).resolve()
    if not resolved.is_relative_to(root):
        raise ValueError(f"the chart path {path} is outside the repository")
    return resolved
