#!/bin/bash
# Provides kubectl, helm and etcdctl for an existing cluster. Uses the programs in PATH, and installs the pinned
# helm and builds etcdctl if they are missing. Links them in one directory and prints it.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
mkdir -p "$RAFTERY_CLIENTS"
cd "$ROOT/hack/tools"
for name in kubectl helm etcdctl; do
  [ ! -x "$RAFTERY_CLIENTS/$name" ] || continue
  # If the pinned programs were provided before, they come first in PATH.
  if found=$(command -v "$name"); then
    ln -sfn "$found" "$RAFTERY_CLIENTS/$name"
    continue
  fi
  case $name in
    kubectl) die "kubectl is missing: install the version of your cluster" ;;
    helm)
      helm=$("$ROOT/hack/tools/conda.sh" helm) || die "helm is missing: install Helm 3 or 4"
      ln -sfn "$helm/helm" "$RAFTERY_CLIENTS/helm"
      ;;
    etcdctl)
      provide go
      say "building etcdctl" >&2
      CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o "$RAFTERY_CLIENTS/etcdctl" go.etcd.io/etcd/etcdctl/v3
      ;;
  esac
done
say "$RAFTERY_CLIENTS"
