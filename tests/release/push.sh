#!/bin/bash
# Checks hack/push.sh against a registry on loopback, with images that hold text in place of programs.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export DIST=$WORK/dist DOCKER_CONFIG=$WORK/docker

serve_registry
registry=$REGISTRY_HOST/team

add_images() { # architecture
  local stage
  mkdir -p "$DIST" "$WORK"/files/out/{data,licenses}
  touch "$WORK"/files/out/{LICENSE,raftery,ca-certificates.crt}
  for stage in node operator; do say "$stage for $1" > "$WORK/files/out/raftery-$stage"; done
  for stage in $RELEASE_STAGES; do
    "$ROOT/hack/scratch-image.sh" "$stage" "$WORK/files" "$(release_image "$registry" "$stage")" "$1" \
      "$DIST/raftery-$stage-$VERSION-linux-$1.image.tar"
  done
}
add_checksums() { (cd "$DIST" && sha256sum -- *.tar > SHA256SUMS); }

refuses() { # registry reason
  local said
  if said=$(REGISTRY=$1 "$ROOT/hack/push.sh" 2>&1); then die "push.sh accepts REGISTRY=$1"; fi
  [[ $said == *"$2"* ]] || die "with REGISTRY=$1, push.sh must say \"$2\", but says: $said"
}

serves() { # architecture
  local stage content tag image
  for stage in node operator; do
    content=$("$CRANE" export --platform="linux/$1" "$registry/raftery-$stage:$VERSION" - | tar --extract --to-stdout raftery-$stage)
    [ "$content" = "$stage for $1" ] || die "the image of the $stage for $1 holds: $content"
  done
  tag=$("$CRANE" ls "$registry/raftery-kubeadm/etcd" | grep -xE "3\.[0-9]+\.[0-9]+-raftery\.$VERSION") ||
    die "the image for kubeadm has no tag that begins with a version of etcd"
  content=$("$CRANE" export --platform="linux/$1" "$registry/raftery-kubeadm/etcd:$tag" - | tar --extract --to-stdout usr/local/bin/etcd)
  [ "$content" = "node for $1" ] || die "the image for kubeadm on $1 holds: $content"
  for stage in $RELEASE_STAGES; do
    image=$(release_image "$registry" "$stage")
    grep -qxF "${image%:*}@$("$CRANE" digest "$image")" "$WORK/push.log" || die "push.sh doesn't print the digest of $image"
  done
}

refuses "$registry" "has no image"
add_images amd64
add_checksums
mv "$DIST"/raftery-kubeadm-* "$WORK/"
refuses "$registry" "has no image of raftery-kubeadm"
mv "$WORK"/raftery-kubeadm-* "$DIST/"
refuses "" "REGISTRY is not set"
refuses "http://$registry" "is not HOST[:PORT][/PATH]"
refuses "$REGISTRY_HOST/other" "was built for REGISTRY=$registry"
[ -z "$("$CRANE" catalog "$REGISTRY_HOST")" ] || die "push.sh pushed although it refused"
REGISTRY=$registry "$ROOT/hack/push.sh" > "$WORK/push.log" 2>&1
serves amd64

add_images arm64
refuses "$registry" "doesn't match"
add_checksums
REGISTRY=$registry "$ROOT/hack/push.sh" > "$WORK/push.log" 2>&1
serves amd64
serves arm64

# As the demo does for the cluster of a kubeconfig.
export RAFTERY_CACHE=$WORK/cache PATH=${CRANE%/*}:$PATH
install -D "$DIST/raftery-node-$VERSION-linux-amd64.image.tar" "$RAFTERY_CACHE/checkouts/$CHECKOUT_ID/images/raftery-node.tar"
"$ROOT/hack/image.sh" push raftery-node "$registry" demo > "$WORK/push.log" 2>&1
[ "$("$CRANE" export "$registry/raftery-node:demo" - | tar --extract --to-stdout raftery-node)" = "node for amd64" ] ||
  die "image.sh pushes another image than its archive"
say "push.sh pushes one architecture or two, and refuses wrong settings"
