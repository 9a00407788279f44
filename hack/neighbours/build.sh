#!/bin/bash
# Builds what hack/devcluster/add needs of kube-router, cert-manager and the Prometheus Operator.
set -euo pipefail
# shellcheck source=hack/release.sh
. "$(dirname "${BASH_SOURCE[0]}")/../release.sh"
cd "$ROOT/hack/neighbours"
provide go
mkdir -p "$NEIGHBOURS"

# These programs are nearly idle, and compile faster without optimisation. The client of Kubernetes and all that it
# imports have the versions and flags of CoreDNS in hack/tools, so Go's cache already has them.
plain=(k8s.io/{api,client-go,kube-openapi,component-base} sigs.k8s.io/{controller-runtime,gateway-api} google.golang.org/grpc
  github.com/{google/{gnostic,cel-go},antlr4-go,aws,cert-manager,cloudnativelabs,felixge,hashicorp,klauspost,miekg,prometheus,twmb,vishvananda})
flags=()
for prefix in "${plain[@]}"; do flags+=("-gcflags=$prefix...=-N -l -dwarf=false"); done
CGO_ENABLED=0 GOGC=300 go build -trimpath -buildvcs=false -ldflags '-s -w' "${flags[@]}" -o "$NEIGHBOURS/" ./controllers tool

source_of() { go list -m -f '{{.Dir}}' "github.com/$1/$1"; }
install -D --mode=644 --target-directory="$NEIGHBOURS/cert-manager-crds" "$(source_of cert-manager)"/deploy/crds/cert-manager.io_*.yaml
install -D --mode=644 --target-directory="$NEIGHBOURS/prometheus-crds" \
  "$(source_of prometheus-operator)"/example/prometheus-operator-crd/*_{podmonitors,probes,prometheuses,prometheusrules,servicemonitors}.yaml

install "$("$ROOT/hack/tools/conda.sh" prometheus)/prometheus" "$NEIGHBOURS"
DOCKERFILE=prometheus.Dockerfile "$ROOT/hack/scratch-image.sh" prometheus "$NEIGHBOURS" localhost/raftery-prometheus:dev \
  "$(architecture)" "$NEIGHBOURS/prometheus.tar"
