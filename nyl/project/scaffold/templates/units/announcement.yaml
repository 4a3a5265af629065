# yaml-language-server: $schema=../.nyl-schemas/resources.jsonschema
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: announcement
spec:
  # The unit runs after `greeting`, and again whenever the text changes.
  values:
    text: {fromUnit: {unit: greeting, output: text}}
  # $NYL_INPUTS is the path to a JSON file with the resolved values.
  command: [sh, -c, 'cat units/announcement.txt "$NYL_INPUTS"']
  # List every file that the command reads. Editing a listed file runs the unit again.
  files: [units/announcement.txt]
  idempotent: true
