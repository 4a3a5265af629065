# Nyl-Provenance: synthesized Namespace of ApplicationGroup jobs
apiVersion: v1
kind: Namespace
metadata:
  name: metrics
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
