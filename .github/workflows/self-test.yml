# Run this checkout's action against the real GitHub. TESTING.md explains what a green run proves.
name: Self-test

on:
  pull_request:
  push:
    branches: [main]

permissions: {}

jobs:
  self-test:
    # Forks and Dependabot run code that must not receive a write token.
    if: >-
      github.event_name == 'push'
      || (github.event.pull_request.head.repo.full_name == github.repository
      && github.event.pull_request.user.login != 'dependabot[bot]')
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write # to push the preview's state
      pull-requests: write # to post the comment
    env:
      PREVIEW: self-test-${{ github.run_id }}
      AUTHOR: github-actions[bot] <41898282+github-actions[bot]@users.noreply.github.com>
    defaults:
      run:
        shell: bash
        working-directory: tests/self_test
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: true # needed to push the state

      - id: install
        name: Install nyl and validate
        uses: ./
        with:
          command: validate
          comment: never
          working-directory: tests/self_test

      - name: Create a preview
        run: |
          nyl preview up "$PREVIEW" --author "$AUTHOR"
          git ls-remote origin | grep -w "$PREVIEW"

      - name: Remove the preview
        if: always() && steps.install.outcome == 'success'
        run: |
          nyl preview down "$PREVIEW" --author "$AUTHOR"
          refs=$(git ls-remote origin)
          if grep -w "$PREVIEW" <<<"$refs"; then
            echo "::error::The removal of $PREVIEW left refs behind."
            exit 1
          fi

      - id: posted
        name: Post a plan
        if: github.event_name == 'pull_request'
        uses: ./
        with:
          command: plan
          environment: self-test-posted
          args: --unit=greeting # even if the pull request does not change it
          comment-key: self-test
          working-directory: tests/self_test

      - name: Check the posted comment
        if: github.event_name == 'pull_request'
        env:
          GITHUB_TOKEN: ${{ github.token }}
          REPORT: ${{ steps.posted.outputs.report-markdown }}
        run: python3 check_comment.py "$REPORT"

      - id: updated
        name: Update the plan
        if: github.event_name == 'pull_request'
        uses: ./
        with:
          command: plan
          environment: self-test-updated
          args: --unit=greeting # even if the pull request does not change it
          comment-key: self-test
          working-directory: tests/self_test

      - name: Check the updated comment
        if: github.event_name == 'pull_request'
        env:
          GITHUB_TOKEN: ${{ github.token }}
          REPORT: ${{ steps.updated.outputs.report-markdown }}
        run: python3 check_comment.py "$REPORT"
