# Tests a service with pytest. Replace `ansible` with the unit that deploys the service.
#
# `curl` distinguishes an unreachable server from a failed test, and `--tb=short` omits the values of fixtures, such
# as a session cookie.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: smoke}
spec:
  command: pytest -q --tb=short smoke
  verify: |
    curl --silent --show-error --output /dev/null "$URL" || exit 1
    pytest -q --tb=short smoke || { [ $? = 1 ] && exit 2; exit 1; }
  files: ['smoke/**']
  idempotent: true
  dependsOn: [{unit: ansible, rerun: true}]
  env:
    values: {URL: '{{ values.url }}'}
