# Nyl-Provenance: synthesized Namespace of Release platform/cache
apiVersion: v1
kind: Namespace
metadata:
  name: cache
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
