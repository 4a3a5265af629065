apiVersion: gitops.nyl/v1
kind: EnvironmentTemplate
metadata: {name: self-test}
spec: {unitSelector: {}, ttl: 1h}
---
# The environments are only planned. There are two, so that the second plan changes the comment.
apiVersion: gitops.nyl/v1
kind: Environment
metadata: {name: self-test-posted}
spec: {unitSelector: {}}
---
apiVersion: gitops.nyl/v1
kind: Environment
metadata: {name: self-test-updated}
spec: {unitSelector: {}}
---
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: greeting}
spec:
  command: echo "Hello, $NYL_ENVIRONMENT"
  teardown: echo "Goodbye, $NYL_ENVIRONMENT"
  claims: ['greeting/{{ environment.metadata.name }}']
  idempotent: true
