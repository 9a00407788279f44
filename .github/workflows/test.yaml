# Runs `make verify` and `make test`, which fetch their tools themselves. The other tests run in .ci/run.
name: test
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [verify, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
    - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
    - run: make ${{ matrix.target }}
    - if: failure()
      uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: logs-${{ matrix.target }}
        path: ~/.cache/raftery/checkouts/*/log
        # The cache is a hidden directory.
        include-hidden-files: true
