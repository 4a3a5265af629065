apiVersion: gitops.nyl/v1
kind: PromotionPath
metadata: {name: dev-to-staging}
spec:
  from: {environment: dev}
  to: {environment: staging}
  planPullRequests: true
  evidence: attested
  values:
    image: {select: {unit: image, artifact: image, pointer: /reference}}
---
apiVersion: gitops.nyl/v1
kind: PromotionPath
metadata: {name: staging-to-prod}
spec:
  from: {environment: staging}
  to: {environment: prod}
  planPullRequests: true
  evidence: attested
  values:
    # The input that staging deployed to the Release shop/web. In a JSON Pointer, ~1 is a slash.
    image: {select: {unit: kubernetes, input: /releases/shop~1web/image}}
