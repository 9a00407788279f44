#!/bin/bash
# conda.sh NAME: installs the pinned programs of this name from conda-forge into the cache, once, and prints their
# directory.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

home=
case ${1:-} in
  crane) packages=(crane=0.21.6) ;;
  etcd3.4) packages=(etcd=3.4.16) ;;
  go) packages=(go-nocgo=1.26.3) ;;
  helm) packages=(kubernetes-helm=4.2.0) ;;
  helm3) packages=(kubernetes-helm=3.19.0) ;;
  kubernetes) packages=(kubernetes-{server,node,client}"=1.34.3") ;;
  linters) packages=(actionlint=1.7.12 cargo-deny=0.19.0 mypy=2.3.0 ruff=0.16.9 shellcheck=0.11.0) ;;
  mdbook) packages=(mdbook=0.5.2) ;;
  minio) packages=(minio-server=2025.01.20.14.49.07) ;;
  mongodb) packages=("mongodb=$MONGODB_VERSION") home=$MONGODB_HOME ;;
  nextest) packages=(cargo-nextest=0.9.132) ;;
  older-mongodb) packages=(mongodb=7.0.34) ;;
  openssl) packages=(openssl=3.5.9) ;;
  postgresql) packages=(postgresql=17.10 python=3.15 pip) ;;
  procps) packages=(procps-ng=4.0.4) ;;
  prometheus) packages=(prometheus=2.34.0) ;;
  protoc) packages=(libprotobuf=6.33.5) ;;
  python) packages=(python=3.15) ;;
  seaweedfs) packages=(seaweedfs=4.18) ;;
  syft) packages=(syft=1.44.0) ;;
  web-linters) packages=(biome=2.4.10 typescript=5.9.3) ;;
  zig) packages=(zig=0.15.2) ;;
  *) die "usage: conda.sh $(sed -n 's/^  \([a-z0-9.-]*\)) packages=.*/\1/p' "$0" | paste -sd '|')" ;;
esac
home=${home:-$RAFTERY_CACHE/$1-$(sha256sum <<< "${packages[*]}" | cut -c1-16)}

# Programs of conda-forge contain their directory. So they are installed in place, and again if the cache has moved.
is_installed() { [ "$(cat "$home/.prefix" 2> /dev/null)" -ef "$home" ]; }

if ! is_installed; then
  mkdir -p "$RAFTERY_CACHE/conda"
  # One lock for all names, because they share their downloads.
  exec 9> "$RAFTERY_CACHE/conda.lock"
  flock 9
fi
if ! is_installed; then
  micromamba=$("$ROOT/hack/tools/micromamba.sh")
  say "installing ${packages[*]}" >&2
  rm -rf "$home"
  # micromamba writes to its home directory in spite of --root-prefix. It still reads the user's mirrors and proxies.
  for file in .condarc .mambarc .netrc; do ln -sfn "$HOME/$file" "$RAFTERY_CACHE/conda/$file"; done
  HOME=$RAFTERY_CACHE/conda "$micromamba" create --yes --quiet --no-pyc --override-channels --channel conda-forge \
    --root-prefix "$RAFTERY_CACHE/conda" --prefix "$home" "${packages[@]}" >&2 ||
    die "$micromamba cannot install ${packages[*]} from conda-forge into $home. Check the network and the free space, and try again"
  say "$home" > "$home/.prefix"
fi
say "$home/bin"
