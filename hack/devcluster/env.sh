# Sourced by every script of the development cluster. Defines names, addresses and helpers.
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

# Several clusters may run at the same time: one for each checkout and name. They may use the same
# addresses, because each has its own network namespaces. Only these two variables differ.
DC_ID=rf$(printf %s "$ROOT:${RAFTERY_DEVCLUSTER_NAME:-}" | sha256sum | cut -c1-6)
# Its files belong to root, so they stay out of the cache. Only releases before 0.10.0 started a cluster there.
STATES=/var/lib/raftery-devcluster
if [ -d "$RAFTERY_CACHE/devcluster/$DC_ID" ]; then STATES=$RAFTERY_CACHE/devcluster; fi
STATE=${RAFTERY_DEVCLUSTER_STATE:-$STATES/$DC_ID}

NODES="n1 n2 n3"
MACHINES="cp $NODES"
CP_IP=10.77.0.10           # bridge, control plane, DNS
NODE_NET=10.77.0           # node i: 10.77.0.(10+i)
POD_NET=10.78              # pods of node i: 10.78.i.0/24
SERVICE_NET=10.79.0.0/16
CP_IP6=fd77::10
NODE_NET6=fd77:            # node i: fd77::(10+i)
POD_NET6=fd78              # pods of node i: fd78:i::/64
SERVICE_NET6=fd79::/112

# use_ip_family ipv4|ipv6|dual: sets the addresses that Kubernetes uses. The machines always have
# IPv4 addresses too, for the kubeconfigs.
use_ip_family() {
  FAMILY=$1
  PODS=$(of_family $POD_NET.0.0/16 $POD_NET6::/16)
  SERVICES=$(of_family $SERVICE_NET $SERVICE_NET6)
  # The API server and DNS, as pods reach them.
  if [ "$FAMILY" = ipv6 ]; then
    ADVERTISED_IP=$CP_IP6 API_SERVICE_IP=fd79::1
  else
    ADVERTISED_IP=$CP_IP API_SERVICE_IP=10.79.0.1
  fi
}

# of_family IPV4 IPV6: prints the one that the cluster uses, or both with a comma.
of_family() {
  case $FAMILY in
    ipv4) echo "$1" ;;
    ipv6) echo "$2" ;;
    dual) echo "$1,$2" ;;
  esac
}

use_ip_family "$(cat "$STATE/ip-family" 2> /dev/null || echo ipv4)"

# Paths of the state directory and the programs inside the machines.
IN_STATE=/run/devcluster/state
IN_TOOLS=/run/devcluster/tools

# Mount points of all cgroup hierarchies: one with v2, one for each controller with v1.
if [ "$(stat -fc %T /sys/fs/cgroup 2> /dev/null)" = cgroup2fs ]; then
  CGROUP_VERSION=2
  HIERARCHIES=/sys/fs/cgroup
else
  CGROUP_VERSION=1
  HIERARCHIES=
  for h in /sys/fs/cgroup/*; do
    # Skip links such as cpu -> cpu,cpuacct, which would list a hierarchy twice.
    if [ ! -L "$h" ] && [ -e "$h/cgroup.procs" ]; then HIERARCHIES+=" $h"; fi
  done
fi
# The hierarchy that contains every process of the cluster.
if [ $CGROUP_VERSION = 2 ]; then PROCESS_TREE=/sys/fs/cgroup; else PROCESS_TREE=/sys/fs/cgroup/pids; fi

require_cluster() { [ -e "$STATE/netns" ] || die "the development cluster is not running; start it with: make devcluster-up"; }

# become_root ARGUMENT...: continues this script as root, by starting it again with the variables that find the cluster.
become_root() {
  if ((EUID == 0)); then
    # The users of containers must be able to read what the machines create.
    umask 022
    return
  fi
  find_root
  exec "${AS_ROOT[@]}" env -i HOME=~root PATH="$PATH" GOFLAGS="$GOFLAGS" KUBERNETES="${KUBERNETES:-}" LOCKED="${LOCKED:-}" \
    RAFTERY_CACHE="$RAFTERY_CACHE" RAFTERY_DEVCLUSTER_NAME="${RAFTERY_DEVCLUSTER_NAME:-}" RAFTERY_DEVCLUSTER_STATE="$STATE" \
    "$RAFTERY_DEVCLUSTER/${0##*/}" "$@"
}

# Sets the arrays AS_ROOT and AS_CALLER. Commands between them run as root. What follows AS_CALLER runs as the current
# user again, with the current environment.
find_root_and_back() {
  local environment
  find_root
  AS_CALLER=()
  ((EUID != 0)) || return 0
  as_root true
  # sudo would filter the variables, and log them if they were arguments.
  environment=$(mktemp)
  { export -p && umask -p; } > "$environment"
  AS_ROOT+=(env PATH="$PATH")
  AS_CALLER=("$RAFTERY_DEVCLUSTER/as-caller" $EUID "$(id -g)" "$(id -G | tr ' ' ,)" "$environment")
}

# Prints the directory of the CNI plugins, which differs between distributions.
cni_directory() {
  local directory
  for directory in /usr/lib/cni /usr/libexec/cni /opt/cni/bin; do
    if [ -x $directory/bridge ]; then echo $directory && return; fi
  done
  return 1
}

node_ip() { echo "$NODE_NET.$((10 + ${1#n}))"; }
node_ip6() { echo "$NODE_NET6:$((10 + ${1#n}))"; }

# in_net MACHINE COMMAND...: runs a command in the machine's network namespace. `ip netns exec`
# doesn't work here, because it mounts another /sys without the cgroups.
in_net() { nsenter --net="$STATE/netns/$1" "${@:2}"; }

# started PID: prints the start time of a process in clock ticks since boot. It distinguishes a
# recorded process from a later one with the same PID. Fails for zombies.
started() {
  local stat
  stat=$(cat "/proc/$1/stat" 2> /dev/null) || return 1
  set -- ${stat##*) }
  [ "$1" != Z ] && [ "$1" != X ] && echo "${20}"
}

# machine_pid MACHINE: prints the PID of the process that holds the machine's namespaces, if it is
# running.
machine_pid() {
  local pid since
  read -r pid since 2> /dev/null < "$STATE/$1/pid" || return 1
  [ "$(started "$pid")" = "$since" ] && echo "$pid"
}

# machine_init MACHINE: prints the host's PID of the machine's process 1.
machine_init() {
  local pid
  pid=$(machine_pid "$1") || return 1
  pgrep -P "$pid" | head -n 1
}

# in_node NODE COMMAND...: runs a command in the node's mount namespace, which contains containerd's
# socket.
in_node() {
  local init
  init=$(machine_init "$1") && [ -n "$init" ] || { say "machine $1 is not running" >&2; return 1; }
  nsenter --target "$init" --mount "${@:2}"
}

# set_frozen MACHINE 0|1: stops or continues every process of a machine at once.
set_frozen() {
  if [ $CGROUP_VERSION = 2 ]; then
    echo "$2" > "/sys/fs/cgroup/$DC_ID/$1/cgroup.freeze"
  elif [ "$2" = 1 ]; then
    echo FROZEN > "/sys/fs/cgroup/freezer/$DC_ID/$1/freezer.state"
  else
    echo THAWED > "/sys/fs/cgroup/freezer/$DC_ID/$1/freezer.state"
  fi
}

# cluster_processes [MACHINE]: prints the PIDs of all processes in the cluster's cgroups.
cluster_processes() {
  find "$PROCESS_TREE/$DC_ID${1:+/$1}" -name cgroup.procs -exec cat {} + 2> /dev/null || true
}

# remove_cgroups [MACHINE]: removes the cgroups, which must contain no processes any more.
remove_cgroups() {
  local h
  for h in $HIERARCHIES; do
    [ -d "$h/$DC_ID${1:+/$1}" ] || continue
    # A cgroup stays busy for a moment, until its last task is reaped.
    for _ in $(seq 50); do
      find "$h/$DC_ID${1:+/$1}" -depth -type d -exec rmdir {} + 2> /dev/null && break
      sleep 0.05
    done
  done
}

# kill_machine MACHINE: kills all processes of a machine at once, like a power failure, and waits
# until they are gone. Also removes their cgroups, as a power failure would. Otherwise kubelet would
# spend 20 s on old ones at the next start.
kill_machine() {
  end_processes "$1"
  remove_cgroups "$1"
}

end_processes() { # machine
  local pid
  # Thaw first, because frozen tasks can't be killed.
  set_frozen "$1" 0 2> /dev/null || true
  if pid=$(machine_pid "$1"); then kill -KILL "$pid" 2> /dev/null || true; fi
  for _ in $(seq 100); do
    machine_pid "$1" > /dev/null || [ -n "$(cluster_processes "$1")" ] || return 0
    sleep 0.05
  done
  # The holding process died before the others. Kill everything in the machine's cgroups.
  for pid in $(cluster_processes "$1"); do kill -KILL "$pid" 2> /dev/null || true; done
  for _ in $(seq 100); do
    [ -z "$(cluster_processes "$1")" ] && return 0
    sleep 0.05
  done
  die "cannot kill processes of machine $1: $(cluster_processes "$1" | tr '\n' ' ')"
}

# render MACHINE TEMPLATE: prints a file of config/ with its placeholders replaced. Reads dns_cache and snapshotter.
render() {
  local ranges routes ttl=2 cache=
  ranges=$(of_family "[{\"subnet\": \"$POD_NET.${1#n}.0/24\"}]" "[{\"subnet\": \"$POD_NET6:${1#n}::/64\"}]")
  routes=$(of_family '{"dst": "0.0.0.0/0"}' '{"dst": "::/0"}')
  # The cache also keeps the answer that a name doesn't exist.
  if ((dns_cache > 0)); then ttl=$dns_cache cache="cache $dns_cache"; fi
  sed "s#@ADVERTISED_IP@#$ADVERTISED_IP#g; s#@PODS@#$PODS#g; s#@CGROUP@#/$DC_ID/$1#g; s#@USERS@#$IN_STATE/users#g
       s#@CONFIG@#$IN_STATE/$1/config#g; s#@STATE@#$IN_STATE#g; s#@POD_RANGES@#$ranges#g
       s#@POD_ROUTES@#$routes#g; s#@DNS_TTL@#$ttl#g; s#@DNS_CACHE@#$cache#g
       s#@SNAPSHOTTER@#$snapshotter#g; s#@CNI@#$(cni_directory)#g" "$RAFTERY_DEVCLUSTER/config/$2"
}

load_images() { "$RAFTERY_DEVCLUSTER/images-load" "$IMAGES_DIR/pause.tar" "$@"; }
machines_run() {
  local m
  for m in $MACHINES; do machine_pid "$m" > /dev/null || return 1; done
}
healthy() {
  machines_run && [ "$("$RAFTERY_DEVCLUSTER/run" kubectl --request-timeout=5s get nodes --no-headers 2> /dev/null | grep -cw Ready)" = 3 ]
}

# Allows only one `up` or `down` at a time. The lock is on the directory itself, so it leaves no
# file.
lock() {
  exec 9< "$RAFTERY_DEVCLUSTER"
  flock -w "${1:-300}" 9 || die "another devcluster command of this checkout is running"
}
