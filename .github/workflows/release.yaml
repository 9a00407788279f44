# Publishes the tag vVERSION: images for amd64 and arm64 under one name, and a release with the files of `make dist`,
# the kubectl plugin for Linux and macOS, and its manifest for krew. Attests the files and the images; see SECURITY.md.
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
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
    - name: Check the tag and the registry
      run: |
        . hack/release.sh
        [ "$GITHUB_REF_NAME" = "v$VERSION" ] || die "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $VERSION"
        [ -n "$REGISTRY" ] || die "set the variable REGISTRY in the settings of the repository"
    - run: rustup toolchain install 1.100 --profile minimal --component llvm-tools && rustup default 1.100
    - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends etcd-client
    # Both runners have Helm.
    - run: make dist
    - run: tests/release/archive.sh dist
    # Ubuntu gives user namespaces only to root.
    - run: tar -xf dist/raftery-[0-9]*.tar.gz -C "$RUNNER_TEMP" && sudo tests/release/name-lookup.sh "$RUNNER_TEMP"/raftery-*/bin
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: ${{ matrix.architecture }}
        path: dist
        if-no-files-found: error

  # Most scripts in hack/ need GNU's tools, so the job "publish" packs these programs.
  macos:
    strategy:
      matrix:
        include:
        - {target: aarch64-apple-darwin, runner: macos-15}
        - {target: x86_64-apple-darwin, runner: macos-15-intel}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      TRIPLE: ${{ matrix.target }}
      CARGO_PROFILE_RELEASE_STRIP: symbols
    steps:
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
    - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
    - run: hack/auditable.sh build --locked --release --target "$TRIPLE" --package raftery-cli
    - name: Check the version, and that the playground says why it can't run
      run: |
        cd "target/$TRIPLE/release"
        ./raftery --version | grep -F " ${GITHUB_REF_NAME#v}"
        if ./raftery playground 2> said; then exit 1; fi
        grep 'only on Linux' said
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: ${{ matrix.target }}
        path: target/${{ matrix.target }}/release/raftery
        if-no-files-found: error

  publish:
    needs: [build, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
    - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
      with:
        persist-credentials: false
    # Cargo finds the licences of the programs for macOS.
    - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
    # Each artifact gets a directory with its name.
    - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
      with:
        path: built
    - name: Collect the files of all platforms
      run: |
        for architecture in amd64 arm64; do (cd built/$architecture && sha256sum --check SHA256SUMS); done
        mkdir dist
        # The chart and install.yaml are the same for both.
        mv built/amd64/* built/arm64/*-linux-arm64.* dist/
        hack/krew.sh "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" dist \
          aarch64-apple-darwin=built/aarch64-apple-darwin/raftery x86_64-apple-darwin=built/x86_64-apple-darwin/raftery
        cd dist
        sha256sum install.yaml krew.yaml kubectl-raftery-* raftery-* > SHA256SUMS
    - name: Push the images
      env:
        REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
        REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      run: |
        docker login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<< "$REGISTRY_PASSWORD"
        make push | tee "$RUNNER_TEMP/pushed"
        sed -nE 's/^(.*)@sha256:([0-9a-f]{64})$/\2  \1/p' "$RUNNER_TEMP/pushed" > image-digests
    - name: Attest the images
      uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
      with:
        subject-checksums: image-digests
    - name: Attest the files
      uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
      with:
        subject-path: dist/*
    - name: Create the release
      env:
        GH_TOKEN: ${{ github.token }}
      run: |
        version=${GITHUB_REF_NAME#v}
        gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Raftery $version" --notes \
          "The images are \`$REGISTRY/raftery-node:$version\`, \`$REGISTRY/raftery-operator:$version\` and
        \`$(. hack/release.sh && release_image "$REGISTRY" kubeadm)\`, for amd64 and arm64.
        [CHANGELOG.md]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md) says what this version offers."
