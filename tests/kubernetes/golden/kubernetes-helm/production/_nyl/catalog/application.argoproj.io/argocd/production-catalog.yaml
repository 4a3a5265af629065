# Nyl-Provenance: synthesized Application of the catalog of DeploymentTarget production
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: production-catalog
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-options: Prune=confirm
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform/deploy.git
    targetRevision: deploy
    path: production/_nyl/catalog
    directory:
      recurse: true
  destination:
    server: https://kubernetes.default.svc
    namespace: argocd
  syncPolicy:
    automated:
      prune: true
      selfHeal: true
    syncOptions:
    - ApplyOutOfSyncOnly=true
    - ServerSideApply=true
