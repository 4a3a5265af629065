apiVersion: gitops.nyl/v1
kind: PromotionPath
metadata: {name: dev-to-staging}
spec:
  from: {environment: dev}
  to: {environment: staging}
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
  evidence: attested
  values:
    # The input that staging deployed to the Release shop/web. In a JSON Pointer, ~1 is a slash.
    image: {select: {unit: kubernetes, input: /releases/shop~1web/image}}
