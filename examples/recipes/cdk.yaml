# Deploys an AWS CDK app. `verify` misses changes that bypass CloudFormation. The diff shows deployed values, so keep
# passwords in Secrets Manager.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: cdk}
spec:
  workingDir: cdk
  command: |
    npm ci
    npx cdk deploy --all --method direct --require-approval never
  plan: |
    npm ci >/dev/null
    npx cdk diff --method template --ci
  verify: |
    #!/usr/bin/env bash
    set -o pipefail
    npm ci || exit 1
    out=$(npx cdk diff --method template --ci) || { echo "$out"; exit 1; }
    echo "$out" | grep 'with differences: 0' || { echo "$out"; exit 2; }
  files: ['cdk/**']
  idempotent: true
  env: {optional: ['AWS_*', 'CDK_*']}
