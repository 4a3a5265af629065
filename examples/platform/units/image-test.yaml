# Tests each new image. A failed test fails the run, and prevents the image's promotion.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: image-test
  labels: {phase: build}
spec:
  files: [scripts/smoke/**]
  command: [./scripts/smoke/run.py]
  idempotent: true
  attestations: [{name: smoke}]
  env:
    passthrough: '{{ values.builderVariables | native }}'
    values:
      BUILDER: '{{ values.builder }}'
      IMAGE: {fromUnit: {unit: image, artifact: image, pointer: /reference}}
