apiVersion: k8s.gitops.nyl/v1
kind: ApplicationGroup
metadata: {name: shop}
spec:
  destinationNamespace: shop
  namespace: {policy: Retain}
  applicationNameTemplate: "shop-{{ release.name }}"
  sharedNamespaces:
    shop: {owner: {kind: Release, applicationGroup: shop, release: web}}
    metrics: {owner: {kind: Dedicated, applicationGroup: jobs}}
---
apiVersion: k8s.gitops.nyl/v1
kind: ApplicationGroup
metadata: {name: jobs}
spec:
  namespace: {policy: Retain}
  sharedNamespaces:
    shop: {owner: {kind: Release, applicationGroup: shop, release: web}}
    metrics: {owner: {kind: Dedicated, applicationGroup: jobs}}
  releaseCustomization:
    allowedPaths: [metadata.annotations.*]
