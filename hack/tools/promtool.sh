#!/bin/bash
# Prints the path of promtool: the one in PATH, or else that of the distribution, which is unpacked into the cache.
# conda-forge's package of Prometheus lacks it.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if command -v promtool; then exit; fi
home=$RAFTERY_CACHE/promtool
if [ ! -x "$home/promtool" ]; then
  command -v apt-get > /dev/null || die "promtool is missing. It comes with Prometheus; put it into PATH"
  mkdir -p "$home"
  work=$(mktemp -d "$home/new.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  cd "$work"
  # With package lists of its own, apt needs no root and changes nothing outside the cache.
  mkdir -p lists/partial cache
  apt=(-qq -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update > log 2>&1 || true
  # Debian 12 has it in the package of Prometheus.
  apt-get "${apt[@]}" download promtool >> log 2>&1 || apt-get "${apt[@]}" download prometheus >> log 2>&1 ||
    die "promtool is missing, and apt-get can't download it ($(head -n 1 log)). It comes with Prometheus; put it into PATH"
  dpkg-deb --extract ./*.deb files
  mv files/usr/bin/promtool "$home/promtool"
fi
say "$home/promtool"
