#!/bin/bash
# Pushes the images of hack/dist.sh. If the directory has them for several architectures, each gets the tag
# VERSION-ARCHITECTURE, and the tag VERSION names them all. Uses the credentials of `docker login` or `podman login`.
#
#   REGISTRY  as given to hack/dist.sh, for example registry.example/team
#   DIST      the directory with the images (default: dist in the checkout)
set -euo pipefail
# shellcheck source=hack/release.sh
. "$(dirname "${BASH_SOURCE[0]}")/release.sh"
[ $# = 0 ] || die "usage: REGISTRY=registry.example/team [DIST=DIRECTORY] hack/push.sh"
registry=${REGISTRY:-} dist=${DIST:-$ROOT/dist}
[ -n "$registry" ] || die "REGISTRY is not set. Run: make dist push REGISTRY=registry.example/team"
check_registry "$registry"
again="Run: make dist REGISTRY=$registry${DIST:+ DIST=$(printf %q "$DIST")}"

# Check everything before anything is pushed.
for program in raftery-node raftery-operator; do
  for archive in "$dist/$program-$VERSION"-linux-*.image.tar; do
    [ -f "$archive" ] || die "$dist has no image of $program $VERSION. $again"
    grep -qxF "$(sha256sum < "$archive" | cut -c1-64)  ${archive##*/}" "$dist/SHA256SUMS" ||
      die "$archive doesn't match $dist/SHA256SUMS. $again"
    name=$(image_name "$archive")
    [ "$name" = "$registry/$program:$VERSION" ] ||
      die "$dist was built for REGISTRY=${name%/*}, and its chart and install.yaml name that registry. $again"
  done
done

for program in raftery-node raftery-operator; do
  image=$registry/$program:$VERSION
  archives=("$dist/$program-$VERSION"-linux-*.image.tar)
  if [ ${#archives[@]} = 1 ]; then
    publish "$image" push "${archives[0]}" "$image"
    continue
  fi
  parts=()
  for archive in "${archives[@]}"; do
    part=$image-$(basename "${archive##*-}" .image.tar)
    publish "$part" push "$archive" "$part"
    parts+=(--manifest "$part")
  done
  publish "$image" index append --docker-empty-base "${parts[@]}" --tag "$image"
done
