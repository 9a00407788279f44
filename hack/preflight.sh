#!/bin/bash
# Checks whether this machine has what a job needs. Prints each missing requirement with its fix.
#
#   preflight.sh build     for a build. Needs no root and changes nothing
#   preflight.sh possible  prints one line and fails if this user can't have a development cluster. Changes nothing
#   preflight.sh cluster   says what the development cluster changes, then installs packages and loads modules as root
#   preflight.sh [tests]   the same, and provides the programs that tests call
#
# With RAFTERY_USE_KUBECONFIG=1, the last two check the kubeconfig instead, and never call sudo.
set -euo pipefail
# shellcheck source=hack/devcluster/env.sh
. "$(dirname "${BASH_SOURCE[0]}")/devcluster/env.sh"

missing=() packages=() install=()
has() { command -v "$1" > /dev/null; }
report_missing() { missing+=("$1"$'\n'"      fix: $2"); } # requirement fix

stop_if_missing() {
  if ((${#packages[@]})); then
    report_missing "packages: ${packages[*]}" "${install:+sudo }${install[*]:-install what your distribution has for} ${packages[*]}"
  fi
  ((${#missing[@]})) || return 0
  printf '\nMissing requirements:\n' >&2
  printf '  - %s\n' "${missing[@]}" >&2
  exit 1
}

if has apt-get; then
  install=(apt-get install --no-install-recommends --no-remove)
elif has dnf; then
  install=(dnf install)
fi

need() { # package [its name for dnf]
  if [ "${install:-}" = dnf ]; then packages+=("${2:-$1}"); else packages+=("$1"); fi
}

links() { cc "$@" -x c -o /dev/null - <<< 'int main(void) { return 0; }' 2> /dev/null; }

check_space() { # directory gigabytes variable
  local directory=$1 free
  while [ ! -d "$directory" ]; do directory=$(dirname "$directory"); done
  # Root writes the state of the development cluster.
  [[ -w $directory || $3 != RAFTERY_CACHE ]] || report_missing "permission to write to $directory" "set $3 to another directory"
  # Some file systems report no size.
  [ "$(stat -fc %b "$directory")" != 0 ] || return 0
  free=$(($(stat -fc '%a * %S' "$directory") >> 30))
  ((free >= $2)) || report_missing "$2 GB of free disk below $1 (found $free GB)" "free some, or set $3 to a directory on a larger disk"
}

check_build() { # gigabytes
  local version foreign
  [ "$(uname -s)" = Linux ] || die "the node runs only on Linux"
  if has cargo && version=$(rustc --version | cut -d' ' -f2); then
    at_least 1.100 "$version" || report_missing "Rust 1.100 or newer (found $version)" "rustup update stable"
  else
    report_missing "Rust 1.100 or newer" "install it from https://rustup.rs"
  fi
  links || { need gcc && need libc6-dev glibc-devel; }
  # Later builds add little.
  if [ -d "$RAFTERY_BIN_DIR" ]; then set -- $(($1 / 4)); fi
  check_space "$RAFTERY_CACHE" "$1" RAFTERY_CACHE
  foreign=$(find "$RAFTERY_CACHE" -maxdepth 3 -type d ! -user $EUID ! -writable ! -name lost+found -print -quit 2> /dev/null) || true
  [ -z "$foreign" ] || report_missing "a cache that you can write to ($foreign belongs to another user)" "sudo chown -R $EUID $RAFTERY_CACHE"
}

find_image_packages() { links -static || need libc6-dev glibc-static; }

find_cluster_packages() {
  has containerd || need containerd
  has runc || need runc
  cni_directory > /dev/null || need containernetworking-plugins
  has iptables || need iptables iptables-nft
  has ip || need iproute2 iproute
  has conntrack || need conntrack conntrack-tools
  has sysctl || need procps procps-ng
  has setpriv || need util-linux
  has mount || need mount util-linux
  [ -e /proc/sys/net/bridge ] || has modprobe || need kmod
}

# Only root runs the tests that mount volumes.
find_test_packages() {
  ((EUID == 0)) || return 0
  has mkfs.ext4 || need e2fsprogs
  has mkfs.xfs || need xfsprogs
  has mkfs.btrfs || need btrfs-progs
}

install_packages() {
  local output waiting=()
  ((${#packages[@]} && ${#install[@]})) || return 0
  say "installing ${packages[*]}"
  if has apt-get; then
    # One unreachable source fails the update, although the others may have the packages.
    as_root apt-get update -qq || true
    # On a machine that has just started, automatic upgrades may hold the lock.
    waiting=(-o DPkg::Lock::Timeout=120)
  fi
  if output=$(umask 022 && as_root DEBIAN_FRONTEND=noninteractive "${install[@]}" "${waiting[@]}" -y -q "${packages[@]}" 2>&1); then
    packages=()
  else
    tail -n 15 <<< "$output" >&2
  fi
}

# Prints why this user can't have a development cluster, if there is a reason. Never asks for a password.
obstacle() {
  local controller
  if (RAFTERY_IN_STEP=1 as_root true) 2> /dev/null; then
    as_root unshare --net --mount --pid --uts --ipc --fork true 2> /dev/null ||
      { say "root can't create namespaces here, as in an unprivileged container" && return; }
  elif ! has sudo; then
    say "it needs root, and sudo is not installed" && return
  elif [ -n "${RAFTERY_IN_STEP:-}" ] || ! (: < /dev/tty) 2> /dev/null; then
    say "it needs root, and sudo can't ask for a password here" && return
  elif ! [[ " $(id -Gn) " =~ \ (sudo|wheel|admin)\  ]]; then
    say "it needs root, and you are not in the group sudo or wheel (if you may use sudo, run 'sudo true' first)" && return
  fi
  if [ "$CGROUP_VERSION" = 2 ]; then
    if grep -qx 0 /sys/fs/cgroup/cgroup.procs; then say "it needs the root of the cgroup tree, and this is a container" && return; fi
    for controller in cpu memory pids; do
      grep -qw $controller /sys/fs/cgroup/cgroup.controllers || { say "the cgroup controller $controller is disabled" && return; }
    done
  else
    for controller in cpu cpuset memory freezer pids devices; do
      [[ "$HIERARCHIES " =~ [/,]${controller}[,\ ] ]] || { say "the cgroup controller $controller is not mounted" && return; }
    done
  fi
  if ((${#packages[@]} && !${#install[@]})); then say "it needs these packages: ${packages[*]}"; fi
}

announce() {
  say "The development cluster needs root$( ((EUID == 0)) || echo ', through sudo'). It changes this on your machine:"
  if ((${#packages[@]})); then say "  - It installs these packages, which stay and may start their services: ${packages[*]}"; fi
  say "  - The kernel loads its modules for overlay, veth, bridge, br_netfilter and NAT, until the next boot."
  [ -e /proc/sys/net/bridge ] ||
    say "  - It sets net.bridge.bridge-nf-call-{ip,ip6,arp}tables to 0, so that your bridges stay unfiltered."
  [ "$CGROUP_VERSION" = 1 ] || say "  - It enables the controllers of the root cgroup, until the next boot."
  say "  - It creates namespaces, the cgroup $DC_ID and $STATE, until it is removed."
  say "Your links, routes and firewall rules stay as they are."
}

prepare_kernel() {
  as_root modprobe -q overlay 2> /dev/null || true
  # Loading the module enables filtering for the host's bridges. Disable it again.
  if [ ! -e /proc/sys/net/bridge ] && as_root modprobe -q br_netfilter; then
    as_root sysctl -qw net.bridge.bridge-nf-call-{ip,ip6,arp}tables=0
  fi
  [ -e /proc/sys/net/bridge ] || report_missing "kernel feature br_netfilter" "sudo modprobe br_netfilter"
  probe() { as_root unshare --net "$@" > /dev/null 2>&1; }
  probe ip link add probe type veth peer name probe2 || report_missing "kernel feature veth" "sudo modprobe veth"
  probe ip link add probe type bridge || report_missing "kernel feature bridge" "sudo modprobe bridge"
  probe iptables -t nat -A POSTROUTING -j MASQUERADE ||
    report_missing "NAT with iptables in a new network namespace" "sudo modprobe -a iptable_nat nft_chain_nat xt_MASQUERADE"
}

prepare_cluster() {
  local reason
  find_cluster_packages
  reason=$(obstacle)
  [ -z "$reason" ] || die "the development cluster can't run: $reason. 'make run' needs no root; RAFTERY_USE_KUBECONFIG=1 uses your own cluster"
  announce
  as_root true || die "sudo failed, so nothing was changed"
  install_packages
  check_space "$STATE" 3 RAFTERY_DEVCLUSTER_STATE
  stop_if_missing
  prepare_kernel
}

prepare_kubeconfig() {
  if ((EUID == 0)); then install_packages; fi
  [ -r "${KUBECONFIG%%:*}" ] ||
    report_missing "a readable kubeconfig, because RAFTERY_USE_KUBECONFIG=1 is set (${KUBECONFIG%%:*} isn't readable)" "export KUBECONFIG=PATH"
}

case ${1:-tests} in
  build)
    check_build 4
    stop_if_missing
    ;;
  possible)
    find_image_packages
    find_cluster_packages
    reason=$(obstacle)
    [ -z "$reason" ] || { say "the development cluster can't run: $reason" && exit 1; }
    ;;
  cluster | tests)
    check_build 15
    stop_if_missing
    find_image_packages
    [ "$*" = cluster ] || find_test_packages
    if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then prepare_kubeconfig; else prepare_cluster; fi
    stop_if_missing
    [ "$*" = cluster ] || provide go openssl procps protoc python
    ;;
  *) die "usage: preflight.sh [build|possible|cluster|tests]" ;;
esac
