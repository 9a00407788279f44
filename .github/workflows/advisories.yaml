# Runs daily instead of for each commit, so that a new advisory doesn't block unrelated changes.
name: advisories
on:
  schedule:
  - cron: "17 4 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
    - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
    - run: make advisories
