name: Nightly seeds

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: "24"
          cache: npm
      - run: npm ci
      # Each run takes new seeds. A failure prints the command that replays it.
      - run: npm run seeds -- --from $((GITHUB_RUN_NUMBER * 10000)) --minutes 270
