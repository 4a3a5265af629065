# Nyl-Provenance: synthesized Application of the catalog of DeploymentTarget staging
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: staging-catalog
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-options: Prune=confirm
spec:
  project: default
  source:
    repoURL: https://git.example.com/shop/deploy.git
    targetRevision: staging
    path: staging/_nyl/catalog
    directory:
      recurse: true
  destination:
    name: staging
    namespace: argocd
  syncPolicy:
    automated:
      prune: true
      selfHeal: true
    syncOptions:
    - ApplyOutOfSyncOnly=true
    - ServerSideApply=true
