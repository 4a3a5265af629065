# Commands with a `plan`. The commits are from rust-lang/simpleinfra, where they change Ansible roles.
singles:
- name: raise-quota
  commit: 'b863a5c9'
  edit: [[hosts/settings, quota=10, quota=20]]
  gains: {host.conf: quota=20}
- name: add-conditional-task
  commit: 'a1a8a4ed'
  edit: [[hosts/render.sh, echo install git, "echo install git\nif grep -q quota hosts/settings; then echo install quota; fi"]]
  gains: {host.conf: install quota}
- name: upload-with-absolute-path
  edit: [[site/index.html, Welcome, Hello]]
  gains: {index.html: Hello}
- name: rotate-secret
  secrets: {token: second-token}
  gains: {token: second-token}

pairs:
- - name: add-package
    edit: [[hosts/render.sh, install git, install git make]]
    gains: {host.conf: make}
  - name: remove-setting
    edit: [[hosts/settings, "swap=on\n", '']]
    loses: {host.conf: swap}

secrets: {token: first-token}
files:
  units/hosts.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: Command
    metadata: {name: hosts}
    spec:
      command: hosts/render.sh > $CLOUD/$NYL_ENVIRONMENT/host.conf && echo "$TOKEN" > $CLOUD/$NYL_ENVIRONMENT/token
      plan: hosts/render.sh | diff $CLOUD/$NYL_ENVIRONMENT/host.conf - || [ $? = 1 ]
      files: ['hosts/*']
      env: {secrets: {TOKEN: token}}
      idempotent: true
  hosts/render.sh: |
    #!/bin/sh
    cat hosts/settings
    echo install git
  hosts/settings: |
    quota=10
    swap=on
  units/site.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: Command
    metadata: {name: site}
    spec:
      command: cp site/index.html $CLOUD/$NYL_ENVIRONMENT
      plan: diff -q "$PWD/site/index.html" $CLOUD/$NYL_ENVIRONMENT || [ $? = 1 ]
      files: ['site/*']
      idempotent: true
  site/index.html: <h1>Welcome</h1>
