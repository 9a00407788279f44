# Runs the soak cases that have not run for the longest time. The cache carries their results from one run to the next.
# The artifact soak-results has them as a file that a maintainer can commit.
name: soak
on:
  schedule:
  - cron: "37 1 * * *"
  workflow_dispatch:
    inputs:
      case:
        description: The cases to choose from, separated by spaces (default is all)
permissions:
  contents: read
concurrency:
  group: soak
jobs:
  soak:
    runs-on: ubuntu-24.04
    # BUDGET only decides which cases start, so the job needs time beyond it.
    timeout-minutes: 350
    steps:
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
        # Some cases build earlier releases.
        fetch-depth: 0
    - uses: actions/cache/restore@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      with:
        path: tests/soak-results.tsv
        key: soak-${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: soak-
    - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt,llvm-tools --target aarch64-unknown-linux-gnu,aarch64-apple-darwin && rustup default 1.100
    - run: >-
        sudo apt-get update && sudo apt-get install --yes --no-install-recommends
        gdb "linux-tools-$(uname -r)" ipset mmdebstrap qemu-system-x86 qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
    # Several cases mount loop devices or create users, which only root can do.
    - run: sudo env HOME="$HOME" PATH="$PATH" make soak BUDGET=240 CASE="$CASE"
      # The remaining steps must still run if a case hangs.
      timeout-minutes: 330
      env:
        CASE: ${{ inputs.case }}
    - if: always()
      uses: actions/cache/save@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      with:
        path: tests/soak-results.tsv
        key: soak-${{ github.run_id }}-${{ github.run_attempt }}
    - if: always()
      uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: soak-results
        path: tests/soak-results.tsv
    - if: failure()
      uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: logs-soak
        path: ~/.cache/raftery/checkouts/*/log/soak
        # The cache is a hidden directory.
        include-hidden-files: true
