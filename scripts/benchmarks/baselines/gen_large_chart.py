"""Generate 5 MB Helm charts shaped like kube-prometheus-stack: gen_large_chart.py COUNT DIRECTORY.

Each has ten large CRDs that share schemas, 250 templates of alerting rules, and calls of `keys` and `randAlphaNum`.
"""

import sys
from pathlib import Path
from textwrap import indent

CRD = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: widget{number}s.example.com
spec:
  group: example.com
  names: {{kind: Widget{number}, plural: widget{number}s}}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
"""
HELPERS = """\
{{- define "labels" -}}
{{- range keys .Values.labels | sortAlpha }}
{{ . }}: {{ get $.Values.labels . | quote }}
{{- end }}
token: {{ if .Values.token }}{{ .Values.token }}{{ else }}{{ randAlphaNum 16 }}{{ end }}
{{- end }}
"""
RULES = """\
{{- if .Values.groups.GROUP.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}-GROUP
  labels: {{- include "labels" . | indent 4 }}
spec:
  groups:
  - name: GROUP
    rules:
"""
RULE = """\
{{- if not (.Values.disabled.ALERT | default false) }}
    - alert: ALERT
      expr: rate(errors_total{job="{{ .Release.Name }}", alert="ALERT"}[5m]) > 0.1
      for: {{ dig "ALERT" "for" "15m" .Values.groups.GROUP }}
      annotations:
        summary: Instance {{`{{`}} $labels.instance {{`}}`}} has a high error rate.
      {{- with .Values.groups.GROUP.labels }}
      labels: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
"""


def schema(name: str, widths: tuple[int, ...]) -> str:
    """Return an OpenAPI schema with the given number of properties at each level."""
    text = f"description: |-\n  {name} configures one part of the workload.\n  The operator sets a default value.\n"
    if not widths:
        return f"{text}type: string\n"
    fields = (f"field{index}:\n" + indent(schema(f"{name}.{index}", widths[1:]), "  ") for index in range(widths[0]))
    return f"{text}type: object\nproperties:\n" + indent("".join(fields), "  ")


def chart_files(name: str) -> dict[str, str]:
    """Return a chart's files by path."""
    files = {
        "Chart.yaml": f"apiVersion: v2\nname: {name}\nversion: 0.1.0\n",
        "values.yaml": "token: fixed\nlabels: {team: web, tier: backend}\ndisabled: {}\ngroups:\n",
        "templates/_helpers.tpl": HELPERS,
    }
    for number in range(10):
        body = schema(f"spec{number % 2}", (2, 2, 2, 2, 3, 4, 6))
        files[f"crds/widget{number}.yaml"] = CRD.format(number=number) + indent(body, " " * 8)
    for number in range(250):
        rules = "".join(RULE.replace("ALERT", f"Alert{number}x{index}") for index in range(12))
        files[f"templates/group{number}.yaml"] = (RULES + rules + "{{- end }}\n").replace("GROUP", f"group{number}")
        files["values.yaml"] += f"  group{number}: {{enabled: {number % 2 == 0}, labels: {{severity: warning}}}}\n"
    return files


for index in range(int(sys.argv[1])):
    for path, content in chart_files(f"c{index:03d}").items():
        file = Path(sys.argv[2], f"c{index:03d}", path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content)
