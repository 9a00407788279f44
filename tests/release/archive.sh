#!/bin/bash
# archive.sh DIST: checks the checksums of a release, and the content and programs of its archive.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = 1 && -f $1/SHA256SUMS ]] || die "usage: archive.sh DIST, a directory that hack/dist.sh wrote"
suffix=$VERSION-linux-$(architecture)

dist=$(realpath "$1")
cd "$dist"
sha256sum --check --strict --quiet SHA256SUMS
for file in "raftery-$suffix.tar.gz" raftery-{node,operator,kubeadm}-"$suffix.image.tar" "raftery-$VERSION.tgz" install.yaml \
  "raftery-$suffix.cdx.json" "raftery-node-$suffix.debug.tar.gz"; do
  cut -c67- SHA256SUMS | grep -xF "$file" > /dev/null || die "SHA256SUMS doesn't list $file"
done

# has_setting STAGE TEXT: fails unless the configuration of this image contains TEXT.
has_setting() {
  tar -xOf "raftery-$1-$suffix.image.tar" --wildcards '*.json' | grep -F "$2" > /dev/null || die "the image $1 lacks $2"
}
for stage in node operator; do has_setting $stage '"User":"65532:65532"'; done
for setting in '"User":"0:0"' '"PATH=/usr/local/bin"' '"ETCD_IMPORT_IN_PLACE=false"'; do has_setting kubeadm "$setting"; done
open_to_all "raftery-kubeadm-$suffix.image.tar"
tar -xOf "raftery-kubeadm-$suffix.image.tar" --wildcards '*.tar' | tar --ignore-zeros --extract --directory="$WORK" usr/local/bin
[ "$(awk '$1 == "FROM" { stage = $NF } END { print stage }' "$ROOT/Dockerfile")" = node ] ||
  die "the last stage of the Dockerfile, which Docker builds by default, must be the node"

mkdir "$WORK/unpacked"
tar --extract --file="raftery-$suffix.tar.gz" --directory="$WORK/unpacked"
[ "$(ls -A "$WORK/unpacked")" = "raftery-$suffix" ] || die "the archive must hold the one directory raftery-$suffix"
cd "$WORK/unpacked/raftery-$suffix"
for file in completions/{raftery.bash,raftery.fish,_raftery} systemd/raftery-node.service manual/index.html LICENSE \
  licenses/{README.txt,glibc/LGPL-2.1.txt,rust/LICENSE-APACHE}; do
  [ -s "$file" ] || die "the archive lacks $file"
done

for program in raftery-node raftery kubectl-raftery; do
  [[ $("bin/$program" --version) == *" $VERSION" ]] || die "bin/$program is not version $VERSION"
  headers=$(readelf --program-headers --section-headers --wide "bin/$program")
  [[ $headers != *INTERP* ]] || die "bin/$program is linked dynamically"
  [[ $headers != *.symtab* && $headers != *.debug_info* ]] || die "bin/$program is not stripped"
done

{ cmp bin/raftery-node "$WORK/usr/local/bin/etcd" && cmp bin/raftery "$WORK/usr/local/bin/raftery"; } ||
  die "the image for kubeadm has other programs than the archive"

id=$(readelf --notes bin/raftery-node | sed -n 's/^ *Build ID: //p')
tar --list --file="$dist/raftery-node-$suffix.debug.tar.gz" ".build-id/${id:0:2}/${id:2}.debug" > /dev/null ||
  die "the debug symbols don't have the node's build ID $id"
sbom=$dist/raftery-$suffix.cdx.json
for program in raftery-node raftery; do
  grep -qF "$(sha256sum < bin/$program | cut -c1-64)" "$sbom" || die "the SBOM lacks the checksum of bin/$program"
done
for name in aws-lc glibc libgcc mimalloc rust-std zstd; do
  grep -qF "\"name\": \"$name\"" "$sbom" || die "the SBOM lacks $name"
done

# Messages of panics name the sources of crates, which shows them to be linked without asking Cargo.
crates=$(grep -aohP '/registry/src/[^/]+/\K[\w.+-]+(?=/src/)' bin/raftery-node bin/raftery | sort -u) ||
  die "the programs name no sources of crates"
for crate in $crates; do
  [ -n "$(find "licenses/crates/$crate" -type f -size +0)" ] || die "the archive lacks the licence of $crate"
  grep -qF "\"pkg:cargo/$(sed -E 's/-([0-9]+\.[0-9]+\.[0-9])/@\1/; s/\+/%2B/' <<< "$crate")\"" "$sbom" || die "the SBOM lacks $crate"
done

# shellcheck disable=SC2016 # The inner shell expands the variables.
completed=$(bash -c '. completions/raftery.bash
  [[ $(complete -p raftery) =~ -F\ ([^ ]+) ]]
  COMP_WORDS=(raftery ledger sc) COMP_CWORD=2
  "${BASH_REMATCH[1]}" raftery sc ledger
  echo "${COMPREPLY[*]}"')
[ "$completed" = scores ] || die "bash completes \"raftery ledger sc\" to \"$completed\""
[ "$(bin/kubectl_complete-raftery ledger sc)" = scores ] || die "kubectl cannot complete \"raftery ledger sc\""
say "the checksums match, and the archive is complete"

three_members_serve "$PWD/bin"
playground_serves "$PWD/bin"
