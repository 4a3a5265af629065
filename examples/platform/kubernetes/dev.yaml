# The Release receives its inputs from the units of this environment.
apiVersion: k8s.gitops.nyl/v1
kind: Cluster
metadata: {name: dev}
spec:
  destination: {server: https://kubernetes.default.svc}
  kubernetes: {kubeVersion: v1.32.0}
---
apiVersion: k8s.gitops.nyl/v1
kind: DeploymentTarget
metadata: {name: dev}
spec:
  publication: {revision: deploy}
  releaseInputs:
    shop/web:
      image: {fromUnit: {unit: image, artifact: image, pointer: /reference}}
      databaseHost: {fromUnit: {unit: database, output: host}}
      replicas: {value: 1}
