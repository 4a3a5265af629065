# Machine-specific settings for both environments.
apiVersion: gitops.nyl/v1
kind: EnvironmentGroup
metadata: {name: place}
spec:
  environmentSelector: {}
  defaults:
    values:
      cloud: /var/lib/shop      # an existing directory for OpenTofu's states and the deployed functions
      registry: localhost:5000  # the registry that receives the image
