rules:
  unpinned-uses:
    config:
      policies:
        "*": hash-pin
  self-repository:
    # actionlint rejects the `$/` syntax that this audit recommends for local actions.
    ignore:
      [nyl-approve.yml, nyl-deploy.yml, nyl-operate.yml, nyl-plan.yml, nyl-preview.yml, nyl-promote.yml, nyl-reconcile.yml,
       nyl-verify.yml, self-test.yml]
