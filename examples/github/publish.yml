# Publishes a target's tree after each merge. Set the repository variable NYL to nyl's Git URL, and add a step that
# installs Helm if you use charts.
name: publish
on:
  push:
    branches: [main]
permissions:
  contents: write
concurrency: publish
jobs:
  publish:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - run: pip install "$NYL"
        env:
          NYL: ${{ vars.NYL }}
      - run: nyl publish-tree --target production --author 'Deploy <deploy@example.com>'
