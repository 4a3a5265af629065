# Tags the promoted image as `prod`, so that a registry's cleanup rule can exempt it. Select this unit only in `prod`,
# and add it to the deployment's `dependsOn`.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: keep-image}
spec:
  command: skopeo copy --all --preserve-digests "docker://$IMAGE" "docker://${IMAGE%@*}:prod"
  verify: skopeo inspect --raw "docker://$IMAGE" > /dev/null || exit 2
  env: {values: {IMAGE: {fromPromotion: {path: release, value: image}}}}
  idempotent: true
