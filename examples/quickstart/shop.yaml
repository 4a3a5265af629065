# `database` and `bucket` run in parallel; `release` reads the outputs of both.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: database
  labels: {app: shop}
spec:
  files: [scripts/database.sh]
  command: [./scripts/database.sh, '{{ values.size }}']
  forwardOnly: false  # A rollback runs the older version. A migration would set this to true.
  outputs:
    host: {type: string}
    port: {type: integer}
---
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: bucket
  labels: {app: shop}
spec:
  files: [scripts/bucket.sh]
  command: [./scripts/bucket.sh]
  idempotent: true
  outputs:
    name: {type: string}
---
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: release
  labels: {app: shop}
spec:
  files: [scripts/release.sh]
  values:
    bucket: {fromUnit: {unit: bucket, output: name}}
    database:
      host: {fromUnit: {unit: database, output: host}}
      port: {fromUnit: {unit: database, output: port}}
  command: [./scripts/release.sh]
  forwardOnly: false
