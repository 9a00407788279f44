#!/bin/bash
# A benchmark: runs the scenarios that measure a promised time or size, one at a time, and fails if a promise is missed.
# The targets are for a quiet AMD EPYC with two cores. LONG=1 runs the long forms, with more samples.
#
# The tests with processes run the node of a release (hack/optimized-node.sh), for which the targets are promised.
# RAFTERY_NODE=PROGRAM names another one. The tests on Kubernetes run the images of the development build.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log promises
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=promises RAFTERY_SOAK=${LONG:-}
trap 'stop_step; "$RAFTERY_DEVCLUSTER/down"' EXIT
measure=(hack/nextest.sh --profile promises --run-ignored all)

prepare_host
step "installing Kubernetes and Helm, building etcd" hack/tools/build.sh
step "installing MongoDB" hack/tools/mongodb.sh
step "building node and operator" hack/build.sh
step "building the scenarios" hack/nextest.sh --no-run --test processes --test kubernetes
step "building images" hack/image.sh
if [ -z "${RAFTERY_NODE:-}" ]; then
  step "building the node as for a release" hack/optimized-node.sh
  RAFTERY_NODE=$(hack/optimized-node.sh)
fi
RAFTERY_NODE=$RAFTERY_NODE step "measuring processes" "${measure[@]}" --test processes
step "starting a cluster" "$RAFTERY_DEVCLUSTER/up" "${TEST_IMAGES[@]}"
CARGO_NET_OFFLINE=true step "measuring on Kubernetes" "$RAFTERY_DEVCLUSTER/run" "${measure[@]}" --test kubernetes

say
verdicts=$(grep -ohE '\b(kept|missed): .*\(promised .*' "$LOG_DIR"/*-measuring-*.log) || die "nothing was measured; see $LOG_DIR"
say "$verdicts"
if grep -q '^missed' <<< "$verdicts"; then die "a promise was missed"; fi
