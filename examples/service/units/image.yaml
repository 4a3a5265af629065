apiVersion: units.gitops.nyl/v1
kind: OciImage
metadata: {name: image}
spec:
  context: {path: web}
  repository: '{{ values.registry }}/shop/web'
  builder: {tool: buildah}
  env: {optional: ['BUILDAH_*', 'CONTAINERS_*', STORAGE_DRIVER]}
