#!/bin/bash
# conda.sh crane|helm|helm3|linters|llvm|minio|nextest|prometheus|seaweedfs|web-linters: installs these pinned programs from conda-forge into the
# cache, once, and prints their directory.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

case ${1:-} in
  crane) packages=(crane=0.21.6) ;;
  helm) packages=(kubernetes-helm=4.2.0) ;;
  helm3) packages=(kubernetes-helm=3.19.0) ;;
  linters) packages=(actionlint=1.7.12 cargo-deny=0.19.0 mypy=2.3.0 ruff=0.16.9 shellcheck=0.11.0) ;;
  llvm) packages=(llvm-tools=22.1.2) ;;
  minio) packages=(minio-server=2025.01.20.14.49.07) ;;
  nextest) packages=(cargo-nextest=0.9.132) ;;
  prometheus) packages=(prometheus=2.34.0) ;;
  seaweedfs) packages=(seaweedfs=4.18) ;;
  web-linters) packages=(biome=2.4.10 typescript=5.9.3) ;;
  *) die "usage: conda.sh crane|helm|helm3|linters|llvm|minio|nextest|prometheus|seaweedfs|web-linters" ;;
esac
home=$RAFTERY_CACHE/$1-$(sha256sum <<< "${packages[*]}" | cut -c1-16)

mkdir -p "$RAFTERY_CACHE"
exec 9> "$home.lock"
flock 9
if [ ! -d "$home" ]; then
  command -v micromamba > /dev/null || die "micromamba is missing, which installs ${packages[*]}. To get it: $MICROMAMBA_HINT"
  say "installing ${packages[*]}" >&2
  rm -rf "$home.new"
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$home.new" "${packages[@]}" >&2
  mv "$home.new" "$home"
fi
say "$home/bin"
