#!/bin/bash
# Checks the archives and the manifest of hack/krew.sh, with scripts in place of the programs. With RAFTERY_SOAK=1, krew
# itself is built, and installs each of them from a server on loopback.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$WORK"
server=http://$ADDRESS:19390 dist=team/raftery/releases/download/v$VERSION platforms=({linux,darwin}-{amd64,arm64})
mkdir -p "$dist"
for platform in "${platforms[@]}"; do printf '#!/bin/sh\necho %s\n' "$platform" > "$platform"; done

refuses() { # reason arguments...
  local said
  if said=$("$ROOT/hack/krew.sh" "${@:2}" 2>&1); then die "krew.sh accepts: ${*:2}"; fi
  [[ $said == *"$1"* && ! -e $dist/krew.yaml ]] || die "krew.sh must say \"$1\" and write no manifest, but says: $said"
}

refuses "has no archive" "$server" "$dist"
for platform in linux-{amd64,arm64}; do
  top=raftery-$VERSION-$platform
  install -D "$platform" "$top/bin/raftery"
  install -D "$ROOT/LICENSE" "$top/licenses/README.txt"
  ln -s raftery "$top/bin/kubectl-raftery"
  pack_archive . "$top" > "$dist/$top.tar.gz"
done
refuses usage team/raftery "$dist"
refuses "expected aarch64-apple-darwin" "$server" "$dist" windows=darwin-amd64
refuses absent "$server" "$dist" x86_64-apple-darwin=absent
"$ROOT/hack/krew.sh" "$server/team/raftery" "$dist" x86_64-apple-darwin=darwin-amd64 aarch64-apple-darwin=darwin-arm64 > krew.log

field() { grep -A 3 -F "os: ${platform%-*}, arch: ${platform#*-}" "$dist/krew.yaml" | sed -n "s/^ *$1: //p" | tr -d '"'; }
for platform in "${platforms[@]}"; do
  uri=$(field uri) files=files/$platform
  sha256sum --check --quiet <<< "$(field sha256)  ${uri#"$server/"}"
  mkdir -p "$files"
  tar --extract --file="${uri#"$server/"}" --directory="$files"
  [ "$("$files/$(field bin)")" = "$platform" ] || die "the manifest names the wrong program for $platform"
  [[ -s $files/LICENSE && -s $files/licenses/README.txt ]] || die "the archive for $platform lacks licences"
done
[ -z "$(find files -type l -o -type f -links +1)" ] || die "an archive has a link, which krew refuses"
licences=$(< files/darwin-arm64/licenses/README.txt)
[[ $licences == *core-foundation* && $licences != *glibc* ]] || die "the archive for macOS has the licences for Linux"
say "the manifest names the right archive for each of: ${platforms[*]}"
[ "${RAFTERY_SOAK:-}" = 1 ] || exit 0

provide go python
GOBIN=$WORK CGO_ENABLED=0 go install -trimpath sigs.k8s.io/krew/cmd/krew@v0.4.3
python3 -m http.server --bind "$ADDRESS" "${server##*:}" > server.log 2>&1 &
PROCESSES+=($!)
eventually "the server listens" curl --fail --noproxy '*' "$server"
for platform in "${platforms[@]}"; do
  export KREW_ROOT=$WORK/root-$platform KREW_OS=${platform%-*} KREW_ARCH=${platform#*-} KREW_NO_UPGRADE_CHECK=1
  ./krew install --no-update-index --manifest-url="$server/$dist/krew.yaml" > krew.log 2>&1
  [ "$("$KREW_ROOT/bin/kubectl-raftery")" = "$platform" ] || die "krew installs the wrong program for $platform"
done
say "krew installs each of them"
