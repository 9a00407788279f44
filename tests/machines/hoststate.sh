#!/bin/bash
# Tests that hack/devcluster/hoststate ignores the changes of others, and shows what a cluster may leave behind. New
# namespaces stand in for the host. Needs what the development cluster needs.
set -euo pipefail
# shellcheck source=hack/devcluster/env.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/devcluster/env.sh"
if [ "${1:-}" != inside ]; then
  work=$(mktemp -d)
  trap 'rmdir "$work"' EXIT
  as_root RAFTERY_DEVCLUSTER_NAME=hoststate RAFTERY_DEVCLUSTER_STATE="$work/state" unshare --net --mount "$0" inside "$work"
  exit
fi
state=$("$RAFTERY_DEVCLUSTER/hoststate")

mount -t tmpfs tmpfs "$2"
ip link add docker0 up type bridge
ip link add veth1 type veth peer name veth2
ip address add 172.17.0.1/16 dev docker0
ip route add 110.78.0.0/16 dev docker0
iptables -t nat -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE
sysctl -qw net.ipv4.ip_forward=1
"$RAFTERY_DEVCLUSTER/hoststate" | diff <(say "$state") - || die "the changes of a container engine count as the cluster's"

is_noticed() {
  local before=$state
  "$@"
  state=$("$RAFTERY_DEVCLUSTER/hoststate")
  [ "$state" != "$before" ] || die "hoststate doesn't notice: $*"
}

is_noticed ip link add n1 type veth peer name eth0
is_noticed ip link add br0 address 02:77:00:00:00:10 type bridge
is_noticed ip address add "$CP_IP/24" dev br0
is_noticed ip route add "$SERVICE_NET" dev docker0
is_noticed iptables -t nat -N KUBE-SERVICES
is_noticed iptables -t nat -A POSTROUTING -s "$POD_NET.1.2" -j MASQUERADE
is_noticed install -D /dev/null "$STATE/netns/cp"
is_noticed unshare --net="$STATE/netns/cp" true
is_noticed mount -t tmpfs tmpfs /var/log
say "hoststate shows the cluster's changes, and no others"
