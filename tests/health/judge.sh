#!/bin/bash
# Runs main.go with the health checks of the manual. The operator's status/health_test.rs supplies the RaftClusters.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
provide go >&2 < /dev/null
# With the versions and flags of CoreDNS in hack/tools, the types of Kubernetes are in the build cache.
CGO_ENABLED=0 GOGC=300 exec go -C "$ROOT/tests/health" run -trimpath \
  -gcflags={k8s.io/{api,client-go,kube-openapi},cel.dev,github.com/{antlr4-go,google/cel-go,yuin}}'...=-N -l -dwarf=false' \
  . "$ROOT/docs/guides/many-clusters.md"
