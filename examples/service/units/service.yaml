apiVersion: units.gitops.nyl/v1
kind: OpenTofu
metadata: {name: service}
spec:
  source: {path: infra}
  backend: {path: '{{ values.cloud }}/{{ environment.metadata.name }}.tfstate'}
  prepare: mkdir -p dist && python3 -m zipfile -c dist/function.zip function/*
  files: ['infra/**', 'function/**']
  variables:
    name: 'shop-{{ environment.metadata.name }}'
    cloud: '{{ values.cloud }}'
    image: {fromUnit: {unit: image, artifact: image, pointer: /reference}}
  routineReplacements: [terraform_data]
  outputs:
    image: {type: string}
    function: {type: string}
