apiVersion: k8s.gitops.nyl/v1
kind: ApplicationGroup
metadata: {name: platform}
spec:
  destinationNamespace: cache
  namespace: {policy: Retain}
  projectTemplate:
    name: platform
    clusterResourceWhitelist: [{group: apiextensions.k8s.io, kind: CustomResourceDefinition}]
  sharedNamespaces:
    cache: {owner: {kind: Release, applicationGroup: platform, release: cache}}
