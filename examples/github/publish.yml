# Publishes a target's tree after each merge. Add a step that installs Helm if you use charts.
# Set the repository variable NYL to git+https://github.com/OWNER/nyl@COMMIT.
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
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: {python-version: '3.15'}
      - run: pip install "$NYL"
        env:
          NYL: ${{ vars.NYL }}
      - run: nyl publish-tree --target production --author 'Deploy <deploy@example.com>'
