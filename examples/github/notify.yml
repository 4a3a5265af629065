# Reports failed and cancelled runs in Slack. For another service, change the object that jq builds. The commit's subject
# is untrusted text, so never insert it with an expression, and escape that service's mentions, such as @everyone.
name: notify

on: # zizmor: ignore[dangerous-triggers] the job runs no code from the commit
  workflow_run:
    workflows: [nyl reconcile, nyl approve, nyl promote, nyl verify, nyl operate]
    types: [completed]

permissions: {}

jobs:
  notify:
    # A fork's pull request can add a workflow with one of these names, but cannot cause these events.
    if: >-
      contains(fromJSON('["push", "schedule", "workflow_dispatch"]'), github.event.workflow_run.event)
      && !contains(fromJSON('["success", "skipped"]'), github.event.workflow_run.conclusion)
    runs-on: ubuntu-latest
    steps:
      - name: Post the message
        shell: bash
        env:
          WEBHOOK_URL: ${{ secrets.NOTIFY_WEBHOOK_URL }}
        run: |
          # A run that is never reviewed fails after 30 days.
          if jq -e 'now - (.workflow_run.run_started_at | fromdate) > 29 * 86400' "$GITHUB_EVENT_PATH" > /dev/null; then
            exit 0
          fi
          if [ -z "$WEBHOOK_URL" ]; then
            echo '::error::Set the repository secret NOTIFY_WEBHOOK_URL.'
            exit 1
          fi
          jq '
            def escape: gsub("&"; "&amp;") | gsub("<"; "&lt;") | gsub(">"; "&gt;");
            .workflow_run
            | (.head_commit.message | split("\n")[0] // "") as $subject
            | "\(.name) in \(.repository.full_name): \(.conclusion)\nCommit: \($subject)\n\(.html_url)"
            | {text: escape, mrkdwn: false}
          ' "$GITHUB_EVENT_PATH" > message.json
          # --fail accepts a redirect, which would lose the message.
          curl --silent --show-error --fail --location --max-redirs 0 --max-time 30 --output /dev/null \
            --header 'Content-Type: application/json' --data-binary @message.json "$WEBHOOK_URL"
