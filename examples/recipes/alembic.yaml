# Applies Alembic's migrations. If `verify` finds a manual schema change, undo it or add a migration, because running
# the unit again does not repair it.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: alembic}
spec:
  workingDir: app
  command: alembic upgrade head
  plan: alembic history --rev-range current:head --indicate-current
  verify: |
    #!/usr/bin/env bash
    set -o pipefail
    if out=$(alembic check 2>&1); then exit 0; fi
    if echo "$out" | grep -E 'New upgrade operations|not up to date'; then exit 2; fi
    echo "$out"
    exit 1
  files: ['app/**']
  idempotent: true
  forwardOnly: true
  env:
    values: {PGHOST: '{{ values.databaseHost }}'}
    secrets: {PGPASSWORD: db-password}
