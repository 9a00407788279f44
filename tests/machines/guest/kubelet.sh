#!/bin/bash
# Starts one node of the development cluster on cgroup v2, with a member in a static pod. The control plane is left
# out, to spare the emulator.
set -euo pipefail
# shellcheck source=tests/machines/guest/checks.sh
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
export RAFTERY_CACHE=/mnt/cache
# shellcheck source=hack/devcluster/env.sh
. /mnt/hack/devcluster/env.sh
trap '[ $? = 0 ] || tail -n 30 "$STATE"/n1/log/*.log' EXIT

node() { "$RAFTERY_DEVCLUSTER/node" "$1" n1; }
request() { in_net n1 curl --silent --max-time 10 "http://$(cat "$STATE"/n1/var/lib/cni/networks/*/last_reserved_ip.0):2379/$1" "${@:2}"; }
log() { cat "$STATE"/n1/var/log/pods/*/member/*.log; }

config=$STATE/n1/config
mkdir -p "$RAFTERY_TOOLS" "$STATE"/{netns,users,n1/log} "$config"/{cni,pods}
ln /mnt/bin/kubelet "$RAFTERY_TOOLS/"
touch "$STATE"/{.devcluster,resolv.conf,netns/n1,n1/kube-proxy.held}
export dns_cache=0 snapshotter=overlayfs
for file in cni/10-bridge.conflist containerd.toml kubelet.yaml; do render n1 "${file#*/}" > "$config/$file"; done
printf 'staticPodPath: %s\nregisterNode: false\n' "$IN_STATE/n1/config/pods" >> "$config/kubelet.yaml"
cat > "$STATE/users/n1" << CONFIG
clusters: [{name: none, cluster: {server: "https://127.0.0.1:6443"}}]
contexts: [{name: none, context: {cluster: none}}]
current-context: none
CONFIG
unshare --net="$STATE/netns/n1" ip link set lo up
in_net n1 ip address add "$(node_ip n1)/32" dev lo

check "the scripts find cgroup v2" test "$CGROUP_VERSION" = 2
node start
check "containerd loads an image" soon in_node n1 ctr --namespace k8s.io images import /mnt/bin/pause.tar
cp /mnt/tests/machines/guest/pod.yaml "$config/pods/"
check "a member in a pod takes a put" soon put
check "its budget follows the pod's limit" soon has_budget_for_512_mib
check "it runs in the machine's cgroup" grep -q "^0::/$DC_ID/n1/kubepods/" "/proc/$(pgrep -x raftery-node)/cgroup"

node freeze
check "the machine freezes" soon grep -q 'frozen 1' "$PROCESS_TREE/$DC_ID/n1/cgroup.events"
check "its member is silent" not has_value
node thaw
check "it answers after the thaw" soon has_value

"$RAFTERY_DEVCLUSTER/down"
check "down leaves no process" not pgrep -lx 'raftery-node|kubelet|containerd.*|pause'
check "down leaves no cgroup" test ! -e "$PROCESS_TREE/$DC_ID"
check "down leaves no file" test ! -e "$STATE"
