# Tags the promoted image as `prod`, so that a registry's cleanup rule can exempt it.
#
# Add the labels that the `unitSelector` of `prod` requires, or this unit never runs. Match `path` and `value` to your
# PromotionPath. If the deployment's unit runs only in `prod`, add this one to its `dependsOn`.
# The tag then moves first, so it does not protect the running image if that deployment fails.
#
# Log in to the registry first, as with `skopeo login`.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: keep-image}
spec:
  enabled: '{{ (environment.metadata.name == "prod") | native }}'
  command: skopeo copy --all --preserve-digests "docker://$IMAGE" "docker://${IMAGE%@*}:prod"
  verify: |
    skopeo inspect --raw "docker://${IMAGE%@*}:prod" > manifest 2> error || {
      cat error
      if grep -q 'manifest unknown' error; then exit 2; fi
      exit 1
    }
    [ "$(skopeo manifest-digest manifest)" = "${IMAGE#*@}" ] || { echo 'The tag prod has moved.'; exit 2; }
  env: {values: {IMAGE: {fromPromotion: {path: release, value: image}}}}
  idempotent: true
