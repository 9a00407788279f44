#!/bin/bash
# Runs the demo: builds everything it needs, starts a real Kubernetes cluster and runs the demo
# there. The cluster stays up afterwards. With RAFTERY_USE_KUBECONFIG=1 the demo runs on the cluster
# of KUBECONFIG instead. Then it needs neither root nor a build of Kubernetes.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log demo
trap stop_step EXIT

# Makes the images available to the nodes of KUBECONFIG's cluster.
images_for_kubeconfig() {
  local context provider image
  context=$(kubectl config current-context)
  provider=$(kubectl config view --minify \
    --output 'jsonpath={.clusters[0].cluster.extensions[*].extension.provider}')
  for image in raftery-node raftery-operator; do
    if [ -n "${RAFTERY_REGISTRY:-}" ]; then
      hack/image.sh push "$image" "$RAFTERY_REGISTRY" "$tag"
    elif [[ $context == kind-* ]]; then
      kind load image-archive "$IMAGES_DIR/$image.tar" --name "${context#kind-}"
    elif [[ $provider == minikube* ]]; then
      minikube --profile "$context" image load "$IMAGES_DIR/$image.tar"
    else
      say "Using localhost/$image:dev, which must already exist on the nodes."
      say "To use a registry instead: RAFTERY_REGISTRY=registry.example/team make demo"
    fi
  done
}

# Downloads and linkers leave cores idle, so the programs of others are prepared while Cargo builds.
build_all() {
  local others
  { hack/tools/build.sh coredns && hack/tools/mongodb.sh && hack/image.sh pause mongodb; } > "$LOG_DIR/tools.log" 2>&1 &
  others=$!
  hack/build.sh raftery-node raftery-operator raftery demo || { wait; return 1; }
  say "waiting for the tools; see $LOG_DIR/tools.log"
  wait $others || { cat "$LOG_DIR/tools.log"; return 1; }
}

if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then
  unset RAFTERY_DEVCLUSTER
  say "Raftery demo on the cluster of your kubeconfig. The first run builds the images; later runs reuse them."
  say "Logs: $LOG_DIR"
  say
  prepare_host cluster
  step "finding or installing protoc" provide protoc
  step "finding or building kubectl, helm and etcdctl" hack/tools/clients.sh
  export RAFTERY_TOOLS=$RAFTERY_CLIENTS PATH=$RAFTERY_CLIENTS:$PATH
  step "building node, operator and demo" hack/build.sh raftery-node raftery-operator raftery demo
  step "building images" hack/image.sh product
  # Nodes don't pull a tag again, so every pushed state needs a tag of its own.
  tag=dev
  if [ -n "${RAFTERY_REGISTRY:-}" ]; then
    tag=dev-$(cat "$IMAGES_DIR"/raftery-{node,operator}.inputs | sha256sum | cut -c1-12)
  fi
  step "loading images into the cluster" images_for_kubeconfig
  # Without a value for MongoDB's image, the cluster pulls the official one.
  images=${RAFTERY_REGISTRY:-localhost}
  values=image.repository=$images/raftery-operator,image.tag=$tag
  values+=,nodeImage.repository=$images/raftery-node,nodeImage.tag=$tag
  export RAFTERY_CHART_VALUES=${RAFTERY_CHART_VALUES:-$values}
  run=() enter= raftery=$RAFTERY_BIN_DIR/raftery console="$RAFTERY_BIN_DIR/raftery console"
  remove="kubectl --namespace default delete raftcluster demo; $RAFTERY_CLIENTS/helm uninstall raftery --namespace raftery-system"
else
  say "Raftery demo. The first run builds everything, which takes a while; later runs reuse it."
  say "Logs: $LOG_DIR"
  say "(To use your own cluster instead: RAFTERY_USE_KUBECONFIG=1 make demo)"
  say
  prepare_host cluster
  say
  step "finding or installing Go, OpenSSL and protoc" provide go openssl protoc
  step "installing Kubernetes and MongoDB, building node, operator and tools" build_all
  step "building images" hack/image.sh product
  # sudo asks again if the machine has slept during the build.
  as_root true
  step "starting the development cluster with three nodes" \
    hack/devcluster/up "$IMAGES_DIR"/{raftery-node,raftery-operator,mongodb}.tar
  run=(hack/devcluster/run) enter="hack/devcluster/run " raftery="kubectl raftery" remove="make demo-down"
  console=hack/devcluster/console
fi

say
status=0
"${run[@]}" "$RAFTERY_BIN_DIR/demo" < /dev/null 2>&1 | tee "$LOG_DIR/demo.log" || status=${PIPESTATUS[0]}
say
if ((status != 0)); then
  say "The demo FAILED (exit status $status). Its output: $LOG_DIR/demo.log"
  say "The cluster is still up for inspection. Run the demo again with: make demo"
else
  say "Done after $(((SECONDS - STEPS_BEGAN) / 60)) min $(((SECONDS - STEPS_BEGAN) % 60)) s. The cluster stays up."
fi
say "Next steps:"
say "  ${enter}kubectl --namespace default get raftclusters,pods"
say "  $enter$raftery status demo -n default"
say "  ${enter}kubectl --namespace default describe raftcluster demo"
say "  ${enter}kubectl --namespace default scale raftcluster demo --replicas=5"
if [ -n "$enter" ]; then
  say "  eval \"\$($enter$raftery env demo -n default)\"; ${enter}etcdctl get greeting"
fi
say "Remove everything: $remove"
say "See it in a browser: $console demo -n default"
exit $status
