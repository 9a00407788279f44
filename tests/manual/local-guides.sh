#!/bin/bash
# Follows the parts of the guides that need no Kubernetes, with the programs of hack/build.sh and the real etcd.
# The guides use etcd's usual ports, so this script gives itself a network and processes of its own.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
# shellcheck source=tests/manual/follow.sh
. "$ROOT/tests/manual/follow.sh"

# The guides wait in loops without an end. All their processes end with process 1.
if [ $$ != 1 ]; then
  ((EUID == 0)) || mapped=1
  exec timeout --signal=KILL 10m unshare ${mapped:+--map-root-user} --net --pid --fork --kill-child --mount-proc "${BASH_SOURCE[0]}"
fi
ip link set lo up

finish() {
  local status=$?
  # A block may have failed while its output was redirected.
  exec >&3 2>&3
  if ((status != 0)); then
    say "FAILED: $place"
    cat "$work/output"
    # The guides redirect the logs of their servers to files.
    find . -maxdepth 1 -name '*.log' -exec tail --verbose --lines=5 {} +
  fi
  end_servers
  rm -rf "$work"
  exit "$status"
}

# execute LANGUAGE FILE
execute() {
  [ "$1" = sh ] || die "cannot run a block of '$1'; mark it with <!-- test: skip, because REASON -->"
  # shellcheck source=/dev/null
  . "$2"
}

end_servers() {
  local job
  for job in $(jobs -p); do kill "$job" 2> /dev/null || true; done
  wait
}

# The default timeouts are too short for a busy machine. Unlike environment variables, flags let a guide set its own.
etcdctl() { command etcdctl --dial-timeout=1m --command-timeout=1m "$@"; }

# A reader restores on hosts whose configuration is as without-kubernetes.md has left it. Nodes start only in the background.
raftery-node() {
  if [ "${1:-}" = check ]; then command raftery-node "$@"; return; fi
  [[ $* != *--wait-for-import* && $* != *--import-file* ]] || set -- --config-file="$work/installed.yaml" "$@"
  exec raftery-node "$@"
}

# start_member NAME: starts a member of the cluster in without-kubernetes.md.
start_member() {
  raftery-node --config-file="$1.yaml" 2>> "$1.log" &
  member_pids[$1]=$!
}

# stop_member NAME SIGNAL
stop_member() {
  kill "-$2" "${member_pids[$1]}"
  wait "${member_pids[$1]}" 2> /dev/null || [ "$2" = KILL ]
}

# configure_member NAME ADDRESS: adapts the guide's node.yaml. All members share one directory and one network interface,
# on which a connection has the address of its target as its source.
configure_member() {
  ip address add "$2/32" dev lo
  sed -e "s,^name: a,name: $1,; s,/etc/raftery/a-,$1-,; s,/etc/raftery/,,; s,/var/lib/raftery/data,$1," \
    -e "/^initial-cluster:/! s,10.0.0.1,$2," -e '$ a peer-skip-client-san-verification: true' node.yaml > "$1.yaml"
}

# The test's members are no services of systemd, and have no user of their own. The reader is on the host of `local_member`.
sudo() {
  case $* in
    "systemctl enable --now --no-block raftery-node")
      configure_member a 10.0.0.1 && configure_member b 10.0.0.2 && configure_member c 10.0.0.3
      start_member a && start_member b && start_member c
      ;;
    "systemctl start raftery-node")
      start_member "$local_member"
      until etcdctl endpoint health > /dev/null 2>&1; do sleep 0.1; done
      ;;
    "systemctl stop raftery-node") stop_member "$local_member" TERM ;;
    "-u raftery raftery-node "*) exec "${@:3}" ;;
    "kill "*) "$@" ;;
    *) die "the test doesn't know the command: sudo $*" ;;
  esac
}

# The commands must work with a list of endpoints, so the single member of these guides is listed three times.
endpoint=http://127.0.0.1:2379
prepare_following "one machine" "ETCDCTL_ENDPOINTS=$endpoint" "ETCDCTL_ENDPOINTS=$endpoint,$endpoint,$endpoint"
exec 3>&2
trap finish EXIT
unset "${!ETCDCTL_@}" "${!ETCD_@}" "${!KUBERNETES_@}" RAFTERY_ENDPOINT
# `raftery status` prefers a RaftCluster to the endpoints.
export PATH=$RAFTERY_BIN_DIR:$PATH KUBECONFIG=$work/no-kubeconfig
echo "initial-cluster-state: existing" > "$work/installed.yaml"
mkdir "$work/undo.md"
cd "$work/undo.md"
ETCDCTL_COMMAND_TIMEOUT=1m follow undo.md
end_servers
for page in backup.md snapshots.md move-from-etcd.md json.md users.md; do
  mkdir "$work/$page"
  cd "$work/$page"
  follow "$page"
  end_servers
done

place="the first commands of quick-start.md, which name no endpoint"
mkdir "$work/first"
cd "$work/first"
(
  unset "${!ETCDCTL_@}"
  [[ $(raftery status 2>&1) == *'no member is reachable'*KUBECONFIG*--endpoint* ]] || die "the error must name both ways to a cluster"
  raftery-node --data-dir=data 2> one.log &
  until raftery get greeting; do sleep 0.1; done
  raftery put greeting hello --command-timeout=1m
  for command in status members report; do raftery "$command"; done
  # A kubeconfig that is broken still means Kubernetes.
  ! KUBECONFIG=one.log raftery status || die "status has ignored the kubeconfig"
  end_servers
) > "$work/output" 2>&1

mkdir "$work/cluster"
cd "$work/cluster"
declare -A member_pids
local_member=c
ETCDCTL_COMMAND_TIMEOUT=1m follow without-kubernetes.md

place="the start of the replaced member"
rm -r c
tee --append a.yaml b.yaml < "$work/installed.yaml" >> c.yaml
start_member c
until [ "$(etcdctl member list 2> /dev/null | grep -c ', started, .*, false$')" = 3 ]; do sleep 0.1; done

place="the loss of the quorum"
# A linearizable read makes sure that the survivor has the key.
until ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 etcdctl get greeting > /dev/null; do sleep 0.1; done
stop_member b KILL
stop_member c KILL
until curl --silent --cacert client-ca.crt --cert client.crt --key client.key https://10.0.0.1:2379/metrics |
  grep '^etcd_server_has_leader 0' > /dev/null; do sleep 0.1; done
local_member=a example=/etc/raftery/node.yaml replacement=a.yaml
follow recover.md
say "$blocks code blocks of the guides work ($SECONDS s)"
