# Copies a directory to a bucket. Each deployment uploads every file. `--size-only` misses an edit that keeps a file's
# size, so never add it to `command` or `plan`.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: s3}
spec:
  command: aws s3 sync site "s3://$BUCKET" --delete --no-progress
  plan: aws s3 sync site "s3://$BUCKET" --delete --dryrun
  verify: |
    out=$(aws s3 sync site "s3://$BUCKET" --delete --dryrun --size-only) || exit 1
    [ -z "$out" ] || { echo "$out"; exit 2; }
  files: ['site/**']
  idempotent: true
  env:
    optional: ['AWS_*']
    values: {BUCKET: '{{ values.bucket }}'}
