#!/bin/bash
# released-operator.sh COMMIT: provides an earlier release in a directory of the cache, and prints that directory. It
# contains charts/, examples/, and images/ with the docker archives of localhost/raftery-{node,operator}:VERSION. The
# programs come from released-node.sh.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# = 1 ] || die "usage: released-operator.sh COMMIT"
git -C "$ROOT" cat-file -e "$1^{commit}" || die "this checkout lacks commit $1; run 'git fetch --unshallow'"
release=$RAFTERY_CACHE/releases/$1
mkdir -p "$release/images"
work=$(mktemp -d "$release/work.XXXXXX")
trap 'rm -rf "$work"' EXIT

names=(raftery-node raftery-operator)
# A release with backups has the command line in the node's image.
if git -C "$ROOT" cat-file -e "$1:backup" 2> /dev/null; then names+=(raftery); fi

paths=$(RAFTERY_RELEASED_NODE='' "$ROOT/hack/released-node.sh" "$1" "${names[@]}")
programs=${RAFTERY_RELEASED_PROGRAMS:-$(dirname "${paths%%$'\n'*}")}

git -C "$ROOT" archive "$1" charts examples | tar --extract --directory="$release"
version=$(git -C "$ROOT" show "$1:Cargo.toml" | sed -n 's/^version = "\(.*\)"/\1/p')
mkdir -p "$work"/files/out/{data,licenses}
cp "$ROOT/LICENSE" "$work/files/out"
# The Dockerfile asks for both files. The tests with a release need no public CA.
touch "$work"/files/out/{raftery,ca-certificates.crt}
if [ "${names[-1]}" = raftery ]; then
  rm "$work/files/out/raftery"
  strip -o "$work/files/out/raftery" "$programs/raftery"
fi
# Cargo links the programs of later releases dynamically. Their images then also get this host's loader and libraries.
mkdir "$work/files/libraries"
for library in $(ldd "${names[@]/#/$programs/}" 2> /dev/null | grep -oP '/\S+(?= \(0x)' | sort -u); do
  # The loader must stay at its path. Without this host's cache, it finds libraries only by LD_LIBRARY_PATH.
  case $library in
    */ld-linux*) install -D "$library" "$work/files/libraries$library" ;;
    *) install -D "$library" "$work/files/libraries/libraries/${library##*/}" ;;
  esac
done
export DOCKERFILE=$work/Dockerfile
sed '/^FROM scratch AS /a COPY /libraries /\nENV LD_LIBRARY_PATH=/libraries' "$ROOT/Dockerfile" > "$DOCKERFILE"
for stage in node operator; do
  found=$("$programs/raftery-$stage" --version)
  [[ $found == *"$version"* ]] || die "$programs/raftery-$stage is not of version $version: $found"
  strip -o "$work/files/out/raftery-$stage" "$programs/raftery-$stage"
  "$ROOT/hack/scratch-image.sh" $stage "$work/files" "localhost/raftery-$stage:$version" "$(go env GOARCH)" \
    "$release/images/$stage.tar" VERSION="$version" REVISION="$1"
done
realpath "$release"
