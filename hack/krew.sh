#!/bin/bash
# krew.sh REPOSITORY DIST [TRIPLE=PROGRAM...]: adds the kubectl plugin to the files of a release in DIST: an archive for
# each platform, and krew.yaml, their manifest for krew. REPOSITORY is the URL of the repository on GitHub. The programs
# for Linux come from the archives of hack/dist.sh; the arguments name those for macOS.
#
# krew can't use the archives of hack/dist.sh themselves, because it refuses symbolic links.
set -euo pipefail
# shellcheck source=hack/release.sh
. "$(dirname "${BASH_SOURCE[0]}")/release.sh"
[[ $# -ge 2 && $1 =~ ^https?://[[:alnum:].:/_-]+$ ]] || die "usage: krew.sh https://HOST/OWNER/NAME DIST [TRIPLE=PROGRAM...]"
repository=${1%/} dist=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Each platform gets a directory OS-ARCHITECTURE with the files of its archive.
for archive in "$dist/raftery-$VERSION"-linux-*.tar.gz; do
  [ -f "$archive" ] || die "$dist has no archive of Raftery $VERSION. Run: make dist"
  top=$(basename "$archive" .tar.gz) files=$work/linux-${top##*-}
  mkdir "$files"
  tar --extract --gzip --directory="$files" --strip-components=1 "$top"/{bin/raftery,licenses} < "$archive"
  mv "$files/bin/raftery" "$files/"
done
for pair in "${@:3}"; do
  case $pair in
    aarch64-apple-darwin=*) files=$work/darwin-arm64 ;;
    x86_64-apple-darwin=*) files=$work/darwin-amd64 ;;
    *) die "$pair: expected aarch64-apple-darwin=PROGRAM or x86_64-apple-darwin=PROGRAM" ;;
  esac
  install -D "${pair#*=}" "$files/raftery"
  "$ROOT/hack/licenses.sh" "$files/licenses" "${pair%%=*}"
done

cat > "$work/krew.yaml" << END
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: raftery
spec:
  version: v$VERSION
  homepage: $repository
  shortDescription: Inspect and operate RaftClusters
  description: The command line of Raftery, an etcd-compatible Raft cluster that judges its own members.
  platforms:
END
for files in "$work"/*-*; do
  platform=${files##*/} name=kubectl-raftery-$VERSION-${files##*/}.tar.gz
  cp "$ROOT/LICENSE" "$files/"
  pack_archive "$files" raftery LICENSE licenses > "$dist/$name"
  cat >> "$work/krew.yaml" << END
  - selector: {matchLabels: {os: ${platform%-*}, arch: ${platform#*-}}}
    uri: $repository/releases/download/v$VERSION/$name
    sha256: "$(sha256sum < "$dist/$name" | cut -c1-64)"
    bin: raftery
END
  say "wrote $dist/$name"
done
mv "$work/krew.yaml" "$dist/"
say "wrote $dist/krew.yaml"
