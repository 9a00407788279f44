#!/bin/bash
# image.sh [pause|product|mongodb|variants]...: builds images as docker archives, by default all of
# them, and prints their directory. Needs neither root, a Docker engine nor a registry.
#
#   pause     localhost/raftery-pause:dev
#   product   localhost/raftery-node:dev, localhost/raftery-operator:dev
#   mongodb   localhost/raftery-mongodb:dev
#   mongodb-any-kernel  localhost/raftery-mongodb:any-kernel, only if it is named
#   mongodb-older       localhost/raftery-mongodb:older, only if it is named
#   variants  localhost/raftery-node:{next,crash,old}, localhost/raftery-operator:next
#
# hack/devcluster/README.md describes them.
#
# Archives are only rebuilt if their inputs have changed.
#
# image.sh push NAME REGISTRY TAG: pushes NAME's archive to REGISTRY/NAME:TAG.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/release.sh"
[ $# -gt 0 ] || set -- pause product mongodb variants

mkdir -p "$IMAGES_DIR"
exec 9> "$IMAGES_DIR/.lock"
flock 9
work=$(mktemp -d "$IMAGES_DIR/work.XXXXXX")
trap 'rm -rf "$work"' EXIT

unchanged() { # name inputs-hash: returns whether the archive was built from these inputs
  [ -e "$IMAGES_DIR/$1.tar" ] && [ "$(cat "$IMAGES_DIR/$1.inputs" 2> /dev/null)" = "$2" ]
}

build() { # name tag inputs-hash dockerfile stage [ARG=VALUE...]: the files are in $work/NAME
  local name=$1 tag=$2 inputs=$3 architecture
  architecture=$(architecture)
  rm -f "$IMAGES_DIR/$name.tar" "$IMAGES_DIR/$name.inputs"
  DOCKERFILE=$4 TMPDIR=$work "$ROOT/hack/scratch-image.sh" "$5" "$work/$name" "$tag" "$architecture" "$IMAGES_DIR/$name.tar" "${@:6}"
  echo "$inputs" > "$IMAGES_DIR/$name.inputs"
  say "built $tag: $IMAGES_DIR/$name.tar ($(du -h "$IMAGES_DIR/$name.tar" | cut -f1))" >&2
}

hash_of() { cat "$@" "$ROOT"/hack/{image,scratch-image}.sh | sha256sum | cut -c1-64; }

pause() {
  local source=$ROOT/hack/devcluster/pause inputs
  inputs=$(hash_of "$source".{c,Dockerfile})
  if unchanged pause "$inputs"; then return; fi
  mkdir -p "$work/pause"
  cc -static -Os -s -o "$work/pause/pause" "$source.c"
  build pause localhost/raftery-pause:dev "$inputs" "$source.Dockerfile" pause
}

programs=
build_programs() { programs=${programs:-$("$ROOT/hack/build.sh" --static raftery-node raftery-operator raftery)}; }

# package TARGET TAG VERSION BINARY [CLI]: builds a target of the Dockerfile, with BINARY in place of
# what the stage "build" would produce. A node also gets CLI, by default the program `raftery`.
package() {
  local target=$1 tag=$2 version=$3 binary=$4 name=raftery-$1-$2 revision inputs
  name=${name%-dev}
  revision=$(git -C "$ROOT" describe --always --dirty --abbrev=40 --exclude '*' 2> /dev/null || echo unknown)
  # Only the images of a release contain the licences of others. See hack/dist.sh.
  mkdir -p "$work/$name/out"/{data,licenses}
  cp "$ROOT/LICENSE" "$work/$name/out/"
  strip -o "$work/$name/out/raftery-$target" "$binary"
  if [ "$target" = node ]; then
    strip -o "$work/$name/out/raftery" "${5:-$programs/raftery}"
    [ -e "$work/public-cas" ] || "$ROOT/hack/public-cas.sh" "$work/public-cas"
    cp "$work/public-cas" "$work/$name/out/ca-certificates.crt"
  fi
  inputs=$(hash_of <(find "$work/$name/out" -type f | sort | xargs -d '\n' cat) "$ROOT/Dockerfile" <(echo "$version $revision"))
  if unchanged "$name" "$inputs"; then return; fi
  build "$name" "localhost/raftery-$target:$tag" "$inputs" "$ROOT/Dockerfile" "$target" "VERSION=$version" "REVISION=$revision"
}

product() {
  build_programs
  package node dev "$VERSION" "$programs/raftery-node"
  package operator dev "$VERSION" "$programs/raftery-operator"
}

failing_node() { # tag exit-code message
  cc -static -Os -DEXIT_CODE="$2" -DMESSAGE="\"$3\"" -o "$work/fail" "$ROOT/hack/devcluster/fail.c"
  package node "$1" "$1" "$work/fail" "$work/fail"
}

variants() {
  build_programs
  package node next next "$programs/raftery-node"
  failing_node crash 1 'error: this image always crashes'
  failing_node old 2 'raftery-node: --config-file=/etc/raftery/node.yaml: unknown field `quota-backend-bytes`'
  "$ROOT/hack/operator-next.sh" "$work/operator-next" >&2
  package operator next next "$work/operator-next"
}

mongodb() { mongodb_image mongodb dev 0; }
mongodb-any-kernel() { mongodb_image mongodb-any-kernel any-kernel 1; }
mongodb-older() {
  local bin
  bin=$("$ROOT/hack/tools/conda.sh" older-mongodb)
  RAFTERY_MONGOD=$bin/mongod mongodb_image mongodb-older older 0
}

mongodb_image() { # name tag rseq
  local source=$ROOT/hack/devcluster/mongodb root=$work/$1/root library tool inputs
  [ -x "$RAFTERY_MONGOD" ] || die "MongoDB is missing; run hack/tools/mongodb.sh first"
  inputs=$(hash_of "$source"/*.go "$source/Dockerfile" "$RAFTERY_MONGOD")
  if unchanged "$1" "$inputs"; then return; fi
  mkdir -p "$root/usr/local/bin" "$work/$1"/{tmp,data/db}
  provide go
  (cd "$source" && CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o "$root/usr/local/bin/docker-entrypoint.sh" .)
  ln -s docker-entrypoint.sh "$root/usr/local/bin/mongosh"
  # What the operator's setup script needs. The official image has them from Ubuntu.
  for tool in sh grep mkdir mv rm rmdir sync; do
    install -D "$(type -P $tool)" "$root/usr/bin/$tool"
    for library in $(ldd "$root/usr/bin/$tool" | grep -o '/[^ ]*'); do install -D "$library" "$root$library"; done
  done
  strip -o "$root/usr/local/bin/mongod" "$RAFTERY_MONGOD"
  # mongod searches ../lib first. The dynamic loader must stay at its path.
  for library in $(ldd "$RAFTERY_MONGOD" | grep -o '/[^ ]*'); do
    case $library in
      */ld-linux*) install -D "$library" "$root$library" ;;
      *) install -D "$library" "$root/usr/local/lib/${library##*/}" ;;
    esac
  done
  build "$1" "localhost/raftery-mongodb:$2" "$inputs" "$source/Dockerfile" mongodb "RSEQ=$3"
}

if [ "$1" = push ]; then
  [ $# = 4 ] || die "usage: image.sh push NAME REGISTRY TAG"
  [ -f "$IMAGES_DIR/$2.tar" ] || die "$IMAGES_DIR/$2.tar is missing; run hack/image.sh first"
  publish "$3/$2:$4" push "$IMAGES_DIR/$2.tar" "$3/$2:$4"
  exit
fi
for what in "$@"; do
  case $what in
    pause | product | mongodb | mongodb-any-kernel | mongodb-older | variants) "$what" ;;
    *) die "unknown image $what; expected pause, product, mongodb, mongodb-any-kernel, mongodb-older or variants" ;;
  esac
done
say "$IMAGES_DIR"
