#!/bin/bash
# guides.sh DIST: follows docs/guides/install.md and connect.md with the files of `make dist` in DIST. Needs a running
# development cluster without an operator, and leaves it so.
#
# Code blocks run in the order of the page: those of `sh` in one shell, `go`, `python` and `rust` as programs, and
# `yaml` as a dry run of the API server. Comments in a page direct the test:
#
#   <!-- test: prints REGEX -->          a line of the next block's output matches
#   <!-- test: skip, because REASON -->  the next block doesn't run
#   <!-- test: run PAGE -->              continues with another guide, and returns
set -euo pipefail
# shellcheck source=hack/devcluster/env.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/devcluster/env.sh"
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
    kubectl delete --ignore-not-found --timeout=2m crd/raftclusters.raftery.dev namespace/{raftery-system,shop}
    kubectl delete persistentvolumeclaims --selector raftery.dev/cluster=demo --timeout=2m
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

# block LANGUAGE CODE DIRECTIVE
block() {
  if [ "$1" = text ] || [[ $3 == "skip, because "* ]]; then return; fi
  [[ -z $3 || $3 == "prints "* ]] || die "unknown directive '$3'"
  printf '[%3ds] %s: %s\n' "$SECONDS" "$place" "$1"
  # The guides name the files of a release for amd64.
  printf %s "${2//linux-amd64/$platform}" > "$work/block.$1"
  # A new file, because a background command of an earlier block may still write to the old one.
  rm "$work/output"
  execute "$1" "$work/block.$1" > "$work/output" 2>&1 < /dev/null
  [ -z "$3" ] || grep -qE -- "${3#prints }" "$work/output" || die "no line of the output matches '${3#prints }'"
  blocks=$((blocks + 1))
}

# follow PAGE
follow() {
  local lines line number=0 directive='' language='' code=''
  mapfile -t lines < "$ROOT/docs/guides/$1"
  for line in "${lines[@]}"; do
    number=$((number + 1))
    if [ -n "$language" ] && [ "$line" = '```' ]; then
      block "$language" "$code" "$directive"
      directive='' language='' code=''
    elif [ -n "$language" ]; then
      code+=$line$'\n'
    elif [[ $line == *'```'* ]]; then
      place=docs/guides/$1:$number
      [[ $line =~ ^\`\`\`([a-z]+)$ ]] || die "a code block must not be indented, and must name its language"
      language=${BASH_REMATCH[1]}
    elif [[ $line =~ ^'<!-- test: run '(.+)' -->'$ ]]; then
      follow "${BASH_REMATCH[1]}"
    elif [[ $line =~ ^'<!-- test: '(.+)' -->'$ ]]; then
      directive=${BASH_REMATCH[1]}
    fi
  done
}

kubectl get --raw /readyz > /dev/null
found=$(leftovers)
[ -z "$found" ] || die "the development cluster must have no installation of Raftery, but has:"$'\n'"$found"

work=$(mktemp -d) home=$HOME place="the preparation" blocks=0
platform=linux-$(go env GOHOSTARCH)
touch "$work/output"
exec 3>&2
trap finish EXIT
"$RAFTERY_DEVCLUSTER/images-load" "$release"/*"-$platform.image.tar"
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
follow install.md

place="the removal"
kubectl delete namespace shop --wait=false > /dev/null
found=$(leftovers)
[ -z "$found" ] || die "the guide has not removed:"$'\n'"$found"
say "$blocks code blocks of the guides work ($SECONDS s)"
