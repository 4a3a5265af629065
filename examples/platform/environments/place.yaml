# Machine-specific settings. `run` replaces this file in its copy.
apiVersion: gitops.nyl/v1
kind: EnvironmentGroup
metadata: {name: place}
spec:
  environmentSelector: {matchLabels: {platform: shop}}
  defaults:
    values:
      stateDir: /var/lib/shop            # the directory for Terraform state files
      registry: localhost:5000           # the registry that receives the image
      builder: buildx                    # Docker's builder, or buildah
      builderVariables: []               # environment variables that the builder needs
