#!/bin/bash
# cluster.sh DIST: checks that install.yaml and the images of a release give a RaftCluster that serves, and removes
# them again. Run it with hack/devcluster/run, in a development cluster without an operator.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = 1 && -f $1/install.yaml ]] || die "usage: hack/devcluster/run cluster.sh DIST, a directory that hack/dist.sh wrote"
dist=$1 namespace=release-test
# The test deletes the CRD, so it must never meet a cluster that somebody uses.
[ "${KUBECONFIG:-none}" = "$("$RAFTERY_DEVCLUSTER/run" printenv KUBECONFIG)" ] || die "run this test with hack/devcluster/run"
existing=$(kubectl get --ignore-not-found --output=name crd/raftclusters.raftery.dev namespace/raftery-system)
[ -z "$existing" ] || die "this cluster already has ${existing//$'\n'/ and }; the test needs one without an operator"

clean_up() {
  if [ "$1" != 0 ]; then
    kubectl get pods,raftclusters --all-namespaces --output=wide
    kubectl events --namespace=$namespace | tail -n 20
    kubectl logs --namespace=raftery-system --selector=app.kubernetes.io/name=raftery-operator --tail=20
  fi >&2
  # A namespace takes long to go while it has pods. Without the CRD, nothing would delete what a RaftCluster owns.
  kubectl delete deployments --all --namespace=raftery-system --cascade=foreground --timeout=120s
  kubectl delete raftclusters --all --namespace=$namespace --cascade=foreground --timeout=120s
  kubectl delete namespace $namespace --ignore-not-found --wait=false
  kubectl delete --filename="$dist/install.yaml" --ignore-not-found --timeout=120s > /dev/null &&
    kubectl delete namespace $namespace --ignore-not-found --timeout=120s
}

"$RAFTERY_DEVCLUSTER/images-load" "$dist"/raftery-{node,operator}-"$VERSION-linux-$(architecture).image.tar"
kubectl apply --filename="$dist/install.yaml" --warnings-as-errors
# As in an upgrade.
kubectl apply --filename="$dist/install.yaml" --warnings-as-errors > /dev/null
kubectl create namespace $namespace
cat > "$WORK/cluster.yaml" << END
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata: {name: release, namespace: $namespace}
spec: {replicas: 3}
END
eventually "the API server accepts a RaftCluster" kubectl apply --filename="$WORK/cluster.yaml"
kubectl wait --filename="$WORK/cluster.yaml" --for=condition=Ready --timeout=300s

node=$dist/raftery-node-$VERSION-linux-$(architecture).image.tar
expected=$(image_name "$node")
running=$(kubectl get pods --namespace=$namespace --output='jsonpath={.items[*].spec.containers[*].image}')
[ "$running" = "$expected $expected $expected" ] || die "the members must run $expected, but run: $running"

# With the command line of the node's image.
layer=$(tar -xOf "$node" manifest.json | grep -oE '[0-9a-f]{64}\.tar')
tar -xOf "$node" "$layer" | tar --ignore-zeros --extract --directory="$WORK" raftery
settings=$("$WORK/raftery" env release --namespace=$namespace --dir="$WORK/client")
eval "$settings"
eventually "the cluster accepts a put" etcdctl put greeting hello
eventually "the cluster answers a get" etcdctl get greeting --print-value-only
grep -qx hello "$WORK/attempt" || die "the cluster doesn't return the value of the put"
say "a RaftCluster with the images of the release is Ready and serves after $SECONDS s"
