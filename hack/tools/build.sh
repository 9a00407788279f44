#!/bin/bash
# Provides the pinned programs of others that tests and demo run, in one directory of the cache, and prints that
# directory. Does nothing if it is complete. Kubernetes and Helm come from conda-forge within seconds; Go builds
# the rest in a few minutes. With KUBERNETES=newest, Go also builds a newer Kubernetes, in about ten minutes.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

packaged=1.34.3
newest=1.37.2
kubernetes="kubectl kube-apiserver kube-controller-manager kube-proxy kube-scheduler kubelet"

install_kubernetes() {
  local prefix=$RAFTERY_TOOLS/packages name
  say "installing Kubernetes $packaged" >&2
  rm -rf "$prefix"
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$prefix" \
    kubernetes-{server,node,client}="$packaged" >&2
  for name in $kubernetes; do rm -f "$name" && mv "$prefix/bin/$name" .; done
  rm -rf "$prefix"
}

build_kubernetes() {
  local version="-X k8s.io/component-base/version.gitVersion=v$newest" name
  version+=" -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=37"
  version+=" -X k8s.io/client-go/pkg/version.gitVersion=v$newest"
  say "building Kubernetes $newest: about 10 minutes the first time" >&2
  (cd "$ROOT/hack/tools/kubernetes" && go build -trimpath -ldflags "-s -w $version" -o "$RAFTERY_TOOLS/kubernetes" .)
  for name in $kubernetes; do ln -sfn kubernetes "$name"; done
}

if [ ! -e "$RAFTERY_TOOLS/.complete" ]; then
  mkdir -p "$RAFTERY_TOOLS"
  cd "$RAFTERY_TOOLS"
  # The compiler is faster if it collects garbage less often.
  export CGO_ENABLED=0 GOGC=300
  if [ "${KUBERNETES:-}" = newest ]; then build_kubernetes; else install_kubernetes; fi
  cd "$ROOT/hack/tools"
  say "building etcd and CoreDNS" >&2
  go build -trimpath -ldflags "-s -w" -o "$RAFTERY_TOOLS/devtools" .
  helm=$("$ROOT/hack/tools/conda.sh" helm)
  ln -sfn "$helm/helm" "$RAFTERY_TOOLS/helm"
  for name in coredns etcd etcdctl etcdutl etcd-concurrency etcd-observer; do ln -sfn devtools "$RAFTERY_TOOLS/$name"; done
  touch "$RAFTERY_TOOLS/.complete"
fi
# For people and shells: a path that does not change with the pins.
ln -sfn "$TOOLS_HASH/bin" "$RAFTERY_CACHE/tools/current"
say "$RAFTERY_TOOLS"
