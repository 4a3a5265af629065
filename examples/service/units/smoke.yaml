apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: smoke}
spec:
  dependsOn: [{unit: service, rerun: true}]
  command: [python3, smoke.py]
  files: [smoke.py]
  idempotent: true
  env:
    values:
      IMAGE: {fromUnit: {unit: service, output: image}}
      FUNCTION: {fromUnit: {unit: service, output: function}}
  attestations: [{name: page}, {name: function}]
