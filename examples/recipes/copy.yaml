# Copies a promoted image to production's registry. `--prefer-index=false` keeps the digest.
#
# Add the labels that the `unitSelector` of `prod` requires, and match `path` and `value` to your PromotionPath.
# Set `TARGET` to production's repository, and log in to both registries.
# Use `{fromUnit: {unit: copy, output: image}}` as the service's image.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: copy}
spec:
  enabled: '{{ (environment.metadata.name == "prod") | native }}'
  command: |
    digest=${SOURCE##*:}
    docker buildx imagetools inspect "$TARGET:nyl-sha256-$digest" > /dev/null 2>&1 ||
      docker buildx imagetools create --prefer-index=false --tag "$TARGET:nyl-sha256-$digest" "$SOURCE" || exit
    echo "{\"image\": \"$TARGET@sha256:$digest\"}" > "$NYL_OUTPUTS"
  env:
    optional: ['DOCKER_*']
    values:
      SOURCE: {fromPromotion: {path: release, value: image}}
      TARGET: prod.example.com/web
  idempotent: true
  outputs: {image: {type: string}}
