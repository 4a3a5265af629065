# Runs an Ansible playbook. Do not add `--diff`, which would publish Vault values and deployed passwords. Set `no_log:
# true` on a task with a secret in its loop or command line.
#
# `--forks 1` and `sed` keep the plan stable. Check mode skips most `command` and `shell` tasks.
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: ansible}
spec:
  workingDir: ansible
  command: ansible-playbook site.yml
  plan: |
    #!/usr/bin/env bash
    set -o pipefail
    ansible-playbook site.yml --check --forks 1 | sed '/^+++ after/d'
  verify: |
    #!/usr/bin/env bash
    set -o pipefail
    out=$(ansible-playbook site.yml --check) || { echo "$out"; exit 1; }
    if echo "$out" | grep 'changed=[1-9]'; then exit 2; fi
  files: ['ansible/**']
  idempotent: true
  env:
    optional: [SSH_AUTH_SOCK]
    values:
      ANSIBLE_INVENTORY: 'inventory/{{ environment.metadata.name }}.yml'
      ANSIBLE_DIFF_ALWAYS: 'false'    # overrides ansible.cfg
