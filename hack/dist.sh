#!/bin/bash
# Builds the files of a release for this machine's architecture: the archive, the images, the chart, install.yaml, the
# SBOM, the node's debug symbols and optimisation profile, and their checksums. Needs neither root nor credentials. Equal
# programs give equal archives and images.
#
#   REGISTRY  where the images will be, as in registry.example/team (default: localhost)
#   DIST      the directory for the files (default: dist in the checkout); its other files stay
#   PROGRAMS  a directory with static raftery-node, raftery-operator and raftery, linked on this machine and not stripped
#             (default: build them). The release then has no optimisation profile
#   PGO       0 builds the node in half the time, and a little slower; see hack/optimized-node.sh
#   PROFDATA  the optimisation profile of an earlier build of this version, which replaces the recording
set -euo pipefail
# shellcheck source=hack/release.sh
. "$(dirname "${BASH_SOURCE[0]}")/release.sh"
[ $# = 0 ] || die "usage: [REGISTRY=registry.example/team] [DIST=DIRECTORY] [PROGRAMS=DIRECTORY | PROFDATA=FILE] hack/dist.sh"
registry=${REGISTRY:-localhost} dist=${DIST:-$ROOT/dist} programs=${PROGRAMS:-}
[[ -z $programs || -z ${PROFDATA:-} ]] || die "PROFDATA has no effect on the finished programs in $programs; unset one of them"
check_registry "$registry"
architecture=$(architecture)
suffix=$VERSION-linux-$architecture
for tool in cargo cc strip readelf tar gzip; do
  command -v $tool > /dev/null || die "$tool is missing; a release needs Rust, a C compiler with binutils, tar and gzip"
done
for field in version appVersion; do
  grep -qxF "$field: $VERSION" "$ROOT/charts/raftery/Chart.yaml" ||
    die "$field in charts/raftery/Chart.yaml must be $VERSION, as in Cargo.toml"
done
helm=$(command -v helm) || helm=$("$ROOT/hack/tools/conda.sh" helm)/helm
provide python
{ mkdir -p "$dist" && [ -w "$dist" ]; } || die "cannot write to $dist; choose another directory with DIST=..."

umask 022
work=$(mktemp -d)
trap 'wait; rm -rf "$work"' EXIT
# `out` is what the Dockerfile's stage "build" would produce.
out=$work/build/out files=$work/files
mkdir -p "$out/data" "$files"
# Before the long build, because a dead link fails it.
say "building the manual"
"$ROOT/hack/docs.sh" "$work/manual" > /dev/null
if [ -z "$programs" ]; then
  node=$("$ROOT/hack/optimized-node.sh")
  others=$(PROFILE=release "$ROOT/hack/build.sh" --static raftery-operator raftery)
  programs=$work/programs
  mkdir "$programs"
  ln -s "$node" "$others"/{raftery-operator,raftery} "$programs/"
  profile=${node%/*}/node.profdata
  if [ -f "$profile" ]; then cp "$profile" "$files/raftery-node-$suffix.profdata"; fi
fi

strip_programs() {
  local name
  for name in raftery-node raftery-operator raftery; do
    [ -x "$programs/$name" ] || die "$programs/$name is missing"
    strip -o "$out/$name" "$programs/$name"
    [[ $(readelf --program-headers "$out/$name") != *INTERP* ]] ||
      die "$programs/$name is linked dynamically, and can't run in an image. Link it with: hack/build.sh --static $name"
    [[ $("$out/$name" --version) == *" $VERSION" ]] || die "$programs/$name is not version $VERSION; build it again"
  done
}

# perf and gdb look for the symbols of a program in /usr/lib/debug/.build-id, by its build ID. The file is the whole
# program: with the output of `objcopy --only-keep-debug`, perf can show wrong names for a static program.
symbols() {
  local id file
  id=$(readelf --notes "$out/raftery-node" | sed -n 's/^ *Build ID: //p')
  [[ -n $id && $(readelf --section-headers "$programs/raftery-node") == *.symtab* ]] ||
    die "$programs/raftery-node has no symbols or no build ID. Link it with -Wl,--build-id, and don't strip it"
  file=$work/.build-id/${id:0:2}/${id:2}.debug
  install -D --mode=0644 "$programs/raftery-node" "$file"
  pack_archive "$work" .build-id > "$files/raftery-node-$suffix.debug.tar.gz"
}

archive() {
  local top=$work/raftery-$suffix
  mkdir -p "$top"/{bin,completions,systemd}
  cp "$out"/{raftery-node,raftery} "$top/bin/"
  ln -s raftery "$top/bin/kubectl-raftery"
  ln -s raftery "$top/bin/kubectl_complete-raftery"
  "$out/raftery" completion bash > "$top/completions/raftery.bash"
  "$out/raftery" completion fish > "$top/completions/raftery.fish"
  "$out/raftery" completion zsh > "$top/completions/_raftery"
  cp "$ROOT/packaging/raftery-node.service" "$top/systemd/"
  cp -r "$out"/{LICENSE,licenses} "$top/"
  mv "$work/manual" "$top/"
  pack_archive "$work" "raftery-$suffix" > "$files/raftery-$suffix.tar.gz"
}

images() {
  local stage image
  for stage in $RELEASE_STAGES; do
    image=$(release_image "$registry" "$stage")
    say "writing the image $image"
    "$ROOT/hack/scratch-image.sh" "$stage" "$work/build" "$image" "$architecture" \
      "$files/raftery-$stage-$suffix.image.tar" "VERSION=$VERSION" "REVISION=$revision"
  done
}

revision=$(git -C "$ROOT" describe --always --dirty --abbrev=40 --exclude '*' 2> /dev/null || echo unknown)
say "stripping the programs"
strip_programs
say "collecting licences"
cp "$ROOT/LICENSE" "$out/"
"$ROOT/hack/licenses.sh" "$out/licenses"
"$ROOT/hack/public-cas.sh" "$out/ca-certificates.crt"
say "packing the archive"
# Compressing it takes about as long as all the rest.
archive &
packing=$!
say "writing the SBOM and the debug symbols"
"$ROOT/hack/sbom.py" "$out" > "$files/raftery-$suffix.cdx.json"
symbols
images
wait $packing
say "packaging the chart and install.yaml"
HELM=$helm "$ROOT/hack/chart/package.sh" "$registry" "$files"
(cd "$files" && sha256sum -- * > "$work/SHA256SUMS")
mv -f "$files"/* "$work/SHA256SUMS" "$dist/"
say "Raftery $VERSION is in $dist:"
(cd "$dist" && cut -c67- SHA256SUMS | xargs du -h --apparent-size SHA256SUMS)
