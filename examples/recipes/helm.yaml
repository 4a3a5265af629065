# Installs a chart into an existing namespace. `kubectl diff` does not show Helm's deletions, so the plan always
# prints its last line.
#
# `sed` removes varying text and a Secret's unmasked `last-applied-configuration`. Keep passwords in Secrets, because
# the diff shows other objects' deployed values.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: helm}
spec:
  command: helm upgrade --install web chart -n "$NAMESPACE" --wait
  plan: |
    helm template web chart -n "$NAMESPACE" --no-hooks > rendered.yaml
    kubectl diff -n "$NAMESPACE" -f rendered.yaml > changes || [ $? = 1 ]
    sed -E 's|^diff .*/||; /^(---|[+]{3}) /d; /^[+]  (creationTimestamp|uid):/d; /"kind":"Secret"/d' changes
    echo 'Not shown: hooks, and objects or fields that were removed from the chart.'
  verify: |
    helm template web chart -n "$NAMESPACE" --no-hooks > rendered.yaml || exit 1
    kubectl diff -n "$NAMESPACE" -f rendered.yaml > changes || {
      [ $? = 1 ] || exit 1
      sed -n 's|^diff .*/||p' changes
      echo 'The cluster differs from the chart.'
      exit 2
    }
  files: ['chart/**']
  idempotent: true
  env:
    values: {NAMESPACE: '{{ values.namespace }}'}
