apiVersion: gitops.nyl/v1
kind: Environment
metadata: {name: prod}
spec: {}
