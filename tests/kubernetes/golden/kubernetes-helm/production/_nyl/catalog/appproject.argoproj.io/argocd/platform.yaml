# Nyl-Provenance: synthesized AppProject of ApplicationGroup platform
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata:
  name: platform
  namespace: argocd
  finalizers:
  - resources-finalizer.argocd.argoproj.io
spec:
  sourceRepos:
  - https://git.example.com/platform/deploy.git
  sourceNamespaces:
  - argocd
  destinations:
  - server: https://kubernetes.default.svc
    namespace: cache
  clusterResourceWhitelist:
  - group: apiextensions.k8s.io
    kind: CustomResourceDefinition
  - group: ''
    kind: Namespace
