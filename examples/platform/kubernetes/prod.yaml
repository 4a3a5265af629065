# The Release receives the promoted image and the database host of this environment.
apiVersion: k8s.gitops.nyl/v1
kind: Cluster
metadata: {name: prod}
spec:
  destination: {server: https://kubernetes.default.svc}
  kubernetes: {kubeVersion: v1.32.0}
---
apiVersion: k8s.gitops.nyl/v1
kind: DeploymentTarget
metadata: {name: prod}
spec:
  publication: {revision: deploy}
  releaseInputs:
    shop/web:
      image: {fromPromotion: {value: image}}
      databaseHost: {fromUnit: {unit: database, output: host}}
      replicas: {value: 3}
