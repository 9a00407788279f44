#!/bin/bash
# Builds the Dockerfile with buildah, and runs its images under the operator in a new development cluster. This
# machine's Rust and /usr stand in for the base image, so that no registry is needed. The programs are compiled without
# optimisation, which would take an hour. Needs root or sudo.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../release/lib.sh"
command -v buildah > /dev/null || die "buildah is missing; install your distribution's package of that name"
export RAFTERY_DEVCLUSTER_NAME=dockerfile
buildah=(as_root buildah --root "$WORK/storage" --runroot "$WORK/run" --storage-driver vfs)
build() { "${buildah[@]}" build --pull-never --isolation chroot "$@"; }
own() { as_root chown -R "$EUID" "$1"; }
clean_up() {
  own "$WORK"
  "$RAFTERY_DEVCLUSTER/down"
}

cd "$WORK"
mkdir -p base/root/{etc/alternatives,tmp} target dist
for name in bin lib lib64; do ln -s usr/$name base/root/$name; done
cp -a /etc/alternatives base/root/etc/ 2> /dev/null || true
printf '%s\n' 'FROM scratch' 'COPY root /' 'ENV PATH=/rust/bin:/usr/bin HOME=/root CARGO_HOME=/cargo CARGO_NET_OFFLINE=true' \
  "ENV ${UNOPTIMIZED[*]}" > base/Dockerfile
build --quiet --tag localhost/base base

copy_checkout "$WORK/context"
# As after a clone with umask 077.
chmod -R go= context
(cd context && cargo fetch --locked --target "$(host_triple)")
# The build has no network, so it finds cargo-auditable in the cache.
"$ROOT/hack/auditable.sh" --version
build --target build --from localhost/base --output "type=local,dest=$WORK/built" --volume /usr:/usr:ro \
  --volume "$(rustc --print sysroot):/rust:ro" --volume "${CARGO_HOME:-$HOME/.cargo}:/cargo:ro" \
  --volume "$RAFTERY_CACHE:/root/.cache/raftery:ro" --volume "$WORK/target:/src/target" context
own built

for stage in node operator; do
  image=localhost/raftery-$stage:$VERSION archive=dist/raftery-$stage-$VERSION-linux-$(architecture).image.tar
  build --target $stage --build-context "build=$WORK/built" --build-arg "VERSION=$VERSION" --tag "$image" context
  "${buildah[@]}" push --quiet "$image" "docker-archive:$archive:$image"
  own "$archive"
  open_to_all "$archive"
  # The builders differ in the parents that COPY creates. scratch-image.sh has BuildKit's rule.
  context/hack/scratch-image.sh $stage built "$image" "$(architecture)" buildkit.tar
  diff <(files_of "$archive") <(files_of buildkit.tar) || die "the files of $image differ between buildah (<) and BuildKit's rule (>)"
done

"$ROOT/hack/chart/package.sh" localhost dist
"$RAFTERY_DEVCLUSTER/down"
# With etcd, nothing else has to be compiled.
STORE=etcd "$RAFTERY_DEVCLUSTER/up"
"$RAFTERY_DEVCLUSTER/run" "$ROOT/tests/release/cluster.sh" "$WORK/dist"
