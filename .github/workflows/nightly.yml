name: Nightly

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

  # These need Debian 12's packages, and root for mounts and network namespaces.
  mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && xargs -a test/debian-packages.txt apt-get install -y --no-install-recommends
      - uses: mamba-org/setup-micromamba@v2
      - run: bash .ci/install-postgresql
      - run: npm ci
      - run: npm run mutants -- --workers 4 --write mutants.md
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: mutants
          path: mutants.md

  long-tests:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && xargs -a test/debian-packages.txt apt-get install -y --no-install-recommends
      - uses: mamba-org/setup-micromamba@v2
      - run: bash .ci/install-postgresql
      - run: npm ci
      - run: npm run test:full
        env:
          ALTHING_LONG: "1"
