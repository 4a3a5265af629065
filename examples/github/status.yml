# Uploads the status page every hour, even if a unit has failed.
# Replace OWNER/nyl@COMMIT with the action's location from nyl-plan.yml.
name: nyl status
on:
  schedule: [{cron: "17 * * * *"}]
jobs:
  status:
    runs-on: ubuntu-latest
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
      - run: mkdir -p site
      - uses: OWNER/nyl@COMMIT
        with:
          command: status
          args: --report=html:site/index.html
          fail-on-waiting: "false"
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with: {name: status, path: site}
