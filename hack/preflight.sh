#!/bin/bash
# Checks within seconds whether this machine can build, test and run the demo. As root, installs
# missing Debian packages. Prints all other missing requirements with commands that fix them.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

missing=()
report_missing() { # requirement fix
  missing+=("$1"$'\n'"      fix: $2")
}

at_least() { # wanted have: compares version numbers
  [ "$(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1)" = "$1" ]
}

# ---- Debian packages, detected by a command or file that they contain
need=()
require() { # package command-or-path
  command -v "$2" > /dev/null 2>&1 || [ -e "$2" ] || need+=("$1")
}
PATH=$PATH:/usr/sbin:/sbin
require buildah buildah
require gcc gcc
require libc6-dev /usr/include/stdlib.h
require make make
require binutils strip
require protobuf-compiler protoc # for the tests' etcd client only
require libprotobuf-dev /usr/include/google/protobuf/descriptor.proto # imported by etcd's .proto files
require util-linux unshare
require e2fsprogs mkfs.ext4 # for tests with volumes of a fixed size
require btrfs-progs mkfs.btrfs # for the test of a full btrfs
require openssl openssl # for the tests of TLS and the development cluster
require curl curl # for the tests of the JSON gateway
require ca-certificates /etc/ssl/certs/ca-certificates.crt
python3 -c 'import ensurepip, venv' 2> /dev/null || need+=(python3-venv) # for the tests' Python client only
if [ "${RAFTERY_USE_KUBECONFIG:-}" != 1 ]; then # the development cluster
  require containerd containerd # may also come from the package containerd.io
  require runc runc
  require containernetworking-plugins /usr/lib/cni/bridge
  require iptables iptables
  require iproute2 ip
  require conntrack conntrack
  require procps pgrep
fi
if ((${#need[@]})); then
  install="apt-get install --no-install-recommends --no-remove ${need[*]}"
  if [ "$(id -u)" = 0 ] && command -v apt-get > /dev/null; then
    say "preflight: installing Debian packages: ${need[*]}"
    log=$(mktemp)
    if (apt-get update -q && DEBIAN_FRONTEND=noninteractive $install -y -q) > "$log" 2>&1; then
      rm -f "$log"
    else
      tail -n 15 "$log" >&2
      report_missing "Debian packages: ${need[*]} (apt-get failed, log: $log)" "apt-get update && $install"
    fi
  else
    report_missing "Debian packages: ${need[*]}" "sudo sh -c 'apt-get update && $install'"
  fi
fi

# ---- toolchains
rustup_hint="curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh"
if ! command -v cargo > /dev/null; then
  report_missing "Rust 1.95 or newer" "$rustup_hint"
else
  have=$(rustc --version | cut -d' ' -f2)
  at_least 1.95 "$have" || report_missing "Rust 1.95 or newer (found $have)" "rustup update stable"
fi
if ! command -v go > /dev/null; then
  report_missing "Go 1.26 or newer" "unpack https://go.dev/dl/go1.26.8.linux-amd64.tar.gz into /usr/local and add /usr/local/go/bin to PATH"
else
  have=$(go env GOVERSION | sed 's/^go//')
  at_least 1.26 "$have" || report_missing "Go 1.26 or newer (found $have)" "unpack a newer one from https://go.dev/dl into /usr/local"
fi

# ---- packages of conda-forge
if [ "${RAFTERY_USE_KUBECONFIG:-}" != 1 ] && ! { [ -e "$RAFTERY_TOOLS/.complete" ] && [ -x "$RAFTERY_MONGOD" ]; } &&
  ! command -v micromamba > /dev/null; then
  report_missing "micromamba, which installs Kubernetes, Helm and MongoDB" "$MICROMAMBA_HINT"
fi

# ---- free space for build outputs
mkdir -p "$RAFTERY_CACHE"
free=$(df --output=avail -B1G "$RAFTERY_CACHE" | tail -n 1 | tr -d ' ')
# Require less if the cache already contains the build outputs.
if ((free < 15)) && [ ! -e "$RAFTERY_TOOLS/.complete" ] && [ ! -e "$RAFTERY_BIN_DIR/demo" ]; then
  report_missing "15 GB of free disk below $RAFTERY_CACHE (found $free GB)" "free some, or set RAFTERY_CACHE to a larger disk"
elif ((free < 4)); then
  report_missing "4 GB of free disk below $RAFTERY_CACHE (found $free GB)" "free some"
fi

# ---- kernel features for the development cluster (not needed with your own cluster)
if [ "${RAFTERY_USE_KUBECONFIG:-}" != 1 ]; then
  if [ "$(id -u)" != 0 ]; then
    report_missing "root, to create namespaces and cgroups for the development cluster" "run it with: sudo -E env \"PATH=\$PATH\" make ..."
  elif ! unshare --net --mount --pid --uts --ipc --fork true 2> /dev/null; then
    report_missing "namespaces (network, mount, pid, uts, ipc)" "run on a machine or VM, not in an unprivileged container"
  else
    modprobe -q overlay 2> /dev/null || true
    if [ ! -e /proc/sys/net/bridge ]; then
      # Loading the module enables filtering for the host's bridges. Disable it again.
      if modprobe -q br_netfilter 2> /dev/null; then
        sysctl -qw net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
      fi
    fi
    [ -e /proc/sys/net/bridge ] || report_missing "kernel feature br_netfilter" "modprobe br_netfilter"
    unshare --net ip link add probe type veth peer name probe2 2> /dev/null ||
      report_missing "kernel feature veth" "modprobe veth"
    unshare --net ip link add probe type bridge 2> /dev/null ||
      report_missing "kernel feature bridge" "modprobe bridge"
    unshare --net iptables -t nat -L > /dev/null 2>&1 ||
      report_missing "the iptables table nat in a new network namespace" "modprobe iptable_nat nf_tables nft_chain_nat"
  fi
  if [ "$(stat -fc %T /sys/fs/cgroup 2> /dev/null)" = cgroup2fs ]; then
    for c in cpu memory pids; do
      grep -qw $c /sys/fs/cgroup/cgroup.controllers || report_missing "cgroup controller $c" "boot without cgroup_disable=$c"
    done
    grep -qw 0 /sys/fs/cgroup/cgroup.procs 2> /dev/null &&
      report_missing "the root of the cgroup tree (this machine is a container)" "run on a machine or VM"
    say "preflight: this machine uses cgroup v2. The development cluster supports it, but is only tested with v1." >&2
  else
    for c in cpu cpuset memory freezer pids devices; do
      ls -d /sys/fs/cgroup/*/ 2> /dev/null | tr ',/' '\n\n' | grep -qx $c ||
        report_missing "cgroup controller $c" "mkdir -p /sys/fs/cgroup/$c && mount -t cgroup -o $c cgroup /sys/fs/cgroup/$c"
    done
  fi
elif [ ! -r "${KUBECONFIG%%:*}" ]; then
  report_missing "a readable kubeconfig, because RAFTERY_USE_KUBECONFIG=1 is set (${KUBECONFIG%%:*} isn't readable)" "export KUBECONFIG=PATH"
fi

if ((${#missing[@]})); then
  printf '\nMissing requirements:\n' >&2
  printf '  - %s\n' "${missing[@]}" >&2
  exit 1
fi
