# Applies Django's migrations. `verify` finds unapplied migrations, but not manual schema changes.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: django}
spec:
  workingDir: app
  command: python manage.py migrate --noinput
  plan: python manage.py migrate --plan
  verify: |
    #!/usr/bin/env bash
    set -o pipefail
    out=$(python manage.py migrate --plan) || exit 1
    echo "$out" | grep 'No planned migration' || { echo "$out"; exit 2; }
  files: ['app/**']
  idempotent: true
  forwardOnly: true
  env:
    values: {PGHOST: '{{ values.databaseHost }}'}
    secrets: {PGPASSWORD: db-password}
