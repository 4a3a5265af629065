# yaml-language-server: $schema=../.nyl-schemas/resources.jsonschema
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: greeting
spec:
  # The command writes its outputs as a JSON object to the file at $NYL_OUTPUTS.
  command: |
    cat > "$NYL_OUTPUTS" <<END
    {"text": "Hello, $AUDIENCE!"}
    END
  env:
    values:
      AUDIENCE: '{{ values.audience | default("everyone") }}'
  # Running the command twice is harmless, so nyl retries it after a failure, and runs it in a rollback.
  idempotent: true
  outputs:
    text: {type: string}
