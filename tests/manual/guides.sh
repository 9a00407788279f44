#!/bin/bash
# guides.sh DIST: follows the README's steps on Kubernetes. Their cluster then serves docs/guides/install.md and the guides
# that it names. DIST has the release, which readme-build.sh builds.
# Needs a running development cluster without an operator, and leaves it so.
#
# Code blocks run in the order of the page: those of `sh` in one shell, `go`, `python` and `rust` as programs, and
# `yaml` as a dry run of the API server. follow.sh describes how a page directs the test.
set -euo pipefail
# shellcheck source=hack/devcluster/env.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/devcluster/env.sh"
# shellcheck source=tests/manual/follow.sh
. "$ROOT/tests/manual/follow.sh"
{ [ $# = 1 ] && [ -f "$1/SHA256SUMS" ]; } || die "usage: guides.sh DIST, with the directory that 'make dist' has written"
release=$(realpath "$1")

# The guides delete the CRD, so they must reach no other cluster.
if ! [ /proc/self/ns/net -ef "$STATE/netns/cp" ] || [ "${KUBECONFIG:-}" != "$STATE/kubeconfig" ]; then
  "$ROOT/hack/tools/python-client.sh" > /dev/null
  exec "$RAFTERY_DEVCLUSTER/run" "${BASH_SOURCE[0]}" "$release"
fi
[ -x "$RAFTERY_PYTHON" ] || die "the Python client is missing; install it with hack/tools/python-client.sh"

# Prints all that an installation or its RaftClusters have left in the cluster.
leftovers() {
  kubectl get crds,namespaces,clusterroles,clusterrolebindings --output name | grep raftery || true
  kubectl get pods,persistentvolumeclaims --selector raftery.dev/cluster=demo --output name
}

finish() {
  local status=$? job
  # A block may have failed while its output was redirected.
  exec >&3 2>&3
  set +e
  for job in $(jobs -p); do kill "$job" 2> /dev/null; done
  if ((status != 0)); then
    say "FAILED: $place"
    cat "$work/output"
    kubectl get pods --all-namespaces
    helm uninstall raftery --namespace raftery-system --ignore-not-found
    kubectl delete --ignore-not-found --timeout=2m crd/{raftclusters,raftusers}.raftery.dev namespace/{raftery-system,shop}
    kubectl delete persistentvolumeclaims --selector 'raftery.dev/cluster in (demo,restored)' --timeout=2m
  fi
  rm -rf "$work"
  exit "$status"
}

# execute LANGUAGE FILE
execute() {
  local source=$ROOT/tests/e2e/src/bin/connect.rs
  # shellcheck source=/dev/null
  case $1 in
    sh) . "$2" ;;
    yaml) kubectl apply --dry-run=server --validate=strict --filename "$2" ;;
    python) "$RAFTERY_PYTHON" "$2" ;;
    go)
      # With the module and the flags of hack/tools, etcd's client is in the build cache.
      HOME=$home CGO_ENABLED=0 go -C "$ROOT/hack/tools" run -trimpath "$2"
      ;;
    rust)
      diff "$source" "$2" || die "the page (>) must show $source (<)"
      [ "$RAFTERY_BIN_DIR/connect" -nt "$source" ] || HOME=$home "$ROOT/hack/build.sh" connect
      "$RAFTERY_BIN_DIR/connect"
      ;;
    *) die "cannot run a block of '$1'; mark it with <!-- test: skip, because REASON -->" ;;
  esac
}

# The nodes cannot reach Docker Hub, so the development cluster's image stands in for MongoDB's.
helm() {
  [ "$1" != install ] || set -- "$@" --set mongodb.image.repository=localhost/raftery-mongodb,mongodb.image.tag=dev
  command helm "$@"
}

kubectl get --raw /readyz > /dev/null
found=$(leftovers)
[ -z "$found" ] || die "the development cluster must have no installation of Raftery, but has:"$'\n'"$found"

home=$HOME platform=linux-$(go env GOHOSTARCH)
# The guides name the files of a release for amd64.
prepare_following Kubernetes linux-amd64 "$platform"
exec 3>&2
trap finish EXIT
"$RAFTERY_DEVCLUSTER/images-load" "$release"/*"-$platform.image.tar" "$IMAGES_DIR/mongodb.tar"
# For the section "Another namespace". An earlier run may have only just deleted it.
kubectl wait --for=delete namespace/shop --timeout=1m > /dev/null
kubectl create namespace shop > /dev/null

# A reader has neither this checkout's programs nor the certificate for the store of Kubernetes.
unset "${!ETCDCTL_@}"
export HOME=$work PATH=${PATH//"$RAFTERY_BIN_DIR:"/}
# A reader also types more slowly than a port is forwarded.
export ETCDCTL_DIAL_TIMEOUT=1m ETCDCTL_COMMAND_TIMEOUT=1m TMPDIR=$work
ln -s "$release" "$work/dist"
cd "$work"
follow ../../README.md
follow install.md

place="the removal"
kubectl delete namespace shop --wait=false > /dev/null
found=$(leftovers)
[ -z "$found" ] || die "the guide has not removed:"$'\n'"$found"
say "$blocks code blocks of the guides work ($SECONDS s)"
