#!/bin/bash
# Provides the pinned programs of others that tests and demo run, in one directory of the cache, and prints that
# directory. Does nothing if it is complete. Kubernetes and Helm come from conda-forge within seconds; Go builds
# the rest in a few minutes. With KUBERNETES=newest, Go also builds a newer Kubernetes, in about ten minutes.
# `build.sh coredns` adds CoreDNS, which only the development cluster needs. `build.sh etcd` leaves out Kubernetes and Helm.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

newest=1.37.2
kubernetes="kubectl kube-apiserver kube-controller-manager kube-proxy kube-scheduler kubelet"

# take PACKAGE PROGRAM...: makes hard links, because the cluster's machines may see nothing else of the cache.
take() {
  local installed name
  installed=$("$ROOT/hack/tools/conda.sh" "$1")
  for name in "${@:2}"; do ln -fL "$installed/$name" . 2> /dev/null || cp -f "$installed/$name" .; done
}

build_kubernetes() {
  local version="-X k8s.io/component-base/version.gitVersion=v$newest" name
  version+=" -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=37"
  version+=" -X k8s.io/client-go/pkg/version.gitVersion=v$newest"
  say "building Kubernetes $newest: about 10 minutes the first time" >&2
  (cd "$ROOT/hack/tools/kubernetes" && go build -trimpath -ldflags "-s -w $version" -o "$RAFTERY_TOOLS/kubernetes" .)
  for name in $kubernetes; do ln -sfn kubernetes "$name"; done
}

mkdir -p "$RAFTERY_TOOLS"
cd "$RAFTERY_TOOLS"
exec 9< .
flock 9
# The compiler is faster if it collects garbage less often.
export CGO_ENABLED=0 GOGC=300
if [ ! -e .etcd ]; then
  provide go
  say "building etcd" >&2
  go -C "$ROOT/hack/tools" build -trimpath -ldflags "-s -w" -o "$PWD/devtools" .
  for name in etcd etcdctl etcdutl etcd-concurrency etcd-holder etcd-observer etcd-writer; do ln -sfn devtools $name; done
  touch .etcd
fi
if [ "${1:-}" != etcd ] && [ ! -e .complete ]; then
  if [ "${KUBERNETES:-}" = newest ]; then provide go && build_kubernetes; else take kubernetes $kubernetes; fi
  take helm helm
  touch .complete
fi
if [ "${1:-}" = coredns ] && [ ! -e coredns ]; then
  provide go
  say "building CoreDNS" >&2
  # Most of the code is the client of Kubernetes, which is nearly idle here. It compiles faster without optimisation.
  go -C "$ROOT/hack/tools" build -trimpath -ldflags "-s -w" -o "$PWD/coredns.new" \
    -gcflags={k8s.io/{api,client-go,kube-openapi},github.com/{coredns,google/gnostic,quic-go}}'...=-N -l -dwarf=false' ./coredns
  mv coredns.new coredns
fi
# For people and shells: a path that does not change with the pins.
ln -sfn "$TOOLS_HASH/bin" "$RAFTERY_CACHE/tools/current"
say "$RAFTERY_TOOLS"
