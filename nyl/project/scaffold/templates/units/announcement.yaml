# yaml-language-server: $schema=../.nyl-schemas/resources.jsonschema
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: announcement
spec:
  command: |
    cat units/announcement.txt
    echo "$GREETING"
  env:
    values:
      # The unit runs after `greeting`, and again whenever the text changes.
      GREETING: {fromUnit: {unit: greeting, output: text}}
  # List every file that the command reads. Editing a listed file runs the unit again.
  files: [units/announcement.txt]
  idempotent: true
