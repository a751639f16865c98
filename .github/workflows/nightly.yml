name: Nightly seeds

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    strategy:
      fail-fast: false
      matrix:
        engine: [raft, paxos]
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
      - run: npm run seeds -- --engine ${{ matrix.engine }} --from $((GITHUB_RUN_NUMBER * 2000)) --count 2000
