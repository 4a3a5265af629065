# Starts nyl-promote once for each version that has passed its tests and its soak time. Replace `production` and
# `release` with your environment and its PromotionPath, and use the action's location from nyl-promote.yml.
name: promote ready

on:
  schedule: [{cron: '17 9-16 * * 1-5'}]
  workflow_dispatch:

permissions: {}

jobs:
  start:
    runs-on: ubuntu-latest
    permissions: {actions: write, contents: read}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - id: status
        uses: ./.github/actions/nyl
        continue-on-error: true # the run that caused a failure has reported it
        with: {command: status, environment: production}
      - name: Start nyl-promote
        shell: bash
        env:
          GH_TOKEN: ${{ github.token }}
          RESULT: ${{ steps.status.outputs.result }}
          REPORT: ${{ steps.status.outputs.report }}
        run: |
          test "$RESULT" != error
          ready='.environments.production.promotions[] | select(.path == "release").ready.sourceCommit // empty'
          commit=$(jq -r "$ready" "$REPORT")
          [ -n "$commit" ] || exit 0
          runs=$(gh run list --workflow nyl-promote.yml --json status,displayTitle)
          started='any(.status != "completed" or (.displayTitle | contains($commit)))'
          jq -e --arg commit "$commit" "$started" <<< "$runs" && exit 0
          gh workflow run nyl-promote.yml -f path=release -f revision="$commit"
