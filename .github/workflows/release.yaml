# Publishes the tag vVERSION: images for amd64 and arm64 under one name, and a release with the files of `make dist`.
# The repository needs the variable REGISTRY, as in registry.example/team, and the secrets REGISTRY_USER and
# REGISTRY_PASSWORD.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  REGISTRY: ${{ vars.REGISTRY }}
jobs:
  build:
    strategy:
      matrix:
        include:
        - {architecture: amd64, runner: ubuntu-24.04}
        - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Check the tag and the registry
      run: |
        . hack/release.sh
        [ "$GITHUB_REF_NAME" = "v$VERSION" ] || die "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $VERSION"
        [ -n "$REGISTRY" ] || die "set the variable REGISTRY in the settings of the repository"
    - run: rustup toolchain install 1.95 --profile minimal --component llvm-tools && rustup default 1.95
    - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends etcd-client
    # Both runners have Helm.
    - run: make dist
    - run: sudo tests/release/archive.sh dist
    - uses: actions/upload-artifact@v6
      with:
        name: ${{ matrix.architecture }}
        path: dist
        if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # Each artifact gets a directory with its name.
    - uses: actions/download-artifact@v7
      with:
        path: built
    - name: Collect the files of both architectures
      run: |
        for architecture in amd64 arm64; do (cd built/$architecture && sha256sum --check SHA256SUMS); done
        mkdir dist
        # The chart and install.yaml are the same for both.
        mv built/amd64/* built/arm64/*-linux-arm64.* dist/
        cd dist
        sha256sum install.yaml raftery-* > SHA256SUMS
    - name: Push the images
      env:
        REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
        REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      run: |
        docker login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<< "$REGISTRY_PASSWORD"
        make push
    - name: Create the release
      env:
        GH_TOKEN: ${{ github.token }}
      run: |
        version=${GITHUB_REF_NAME#v}
        gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Raftery $version" --notes \
          "The images are \`$REGISTRY/raftery-node:$version\` and \`$REGISTRY/raftery-operator:$version\`, for amd64 and arm64.
        [CHANGELOG.md]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md) says what this version offers."
