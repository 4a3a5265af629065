# Copies a directory to a server. `-rlc` compares contents. `-a` would report every file as drift, because each
# checkout has new modification times.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: rsync}
spec:
  command: rsync -rlc --delete site/ "$DESTINATION/"
  plan: rsync -rlci --delete --dry-run site/ "$DESTINATION/"
  verify: |
    out=$(rsync -rlci --delete --dry-run site/ "$DESTINATION/") || exit 1
    [ -z "$out" ] || { echo "$out"; exit 2; }
  files: ['site/**']
  idempotent: true
  env:
    optional: [SSH_AUTH_SOCK]
    values: {DESTINATION: '{{ values.destination }}'}
