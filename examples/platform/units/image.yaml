# Only dev builds. The other environments receive the image's digest through promotion.
apiVersion: units.gitops.nyl/v1
kind: OciImage
metadata:
  name: image
  labels: {phase: build}
spec:
  context: {path: services/web}
  repository: '{{ values.registry }}/shop/web'
  tags: [dev]
  builder: {tool: '{{ values.builder }}'}
  env: {passthrough: '{{ values.builderVariables | native }}'}
