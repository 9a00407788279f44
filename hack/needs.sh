# shellcheck shell=bash
# Sourced by hack/test.sh: probes the features of a machine that tests/table.toml lists under `needs`.
# `CASE=minimal-debian make soak` fails if a test needs root and the table doesn't say so.

# probe NEED: fails if this user doesn't have it. The last line of the output then says why.
probe() (
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
  cd "$scratch" && mkdir storage mountpoint || exit
  case $1 in
    fuse) "$RAFTERY_BIN_DIR/slowfs" "$PWD"/{storage,mountpoint} || die "FUSE needs access to /dev/fuse, and root or fusermount3" ;;
    ext4 | xfs | btrfs)
      ((EUID == 0)) || die "only root can mount $1 on a loop device"
      truncate --size=300M image
      "mkfs.$1" -q image || die "mkfs.$1 is missing, or fails"
      unshare --mount mount -o loop image mountpoint || die "this machine can't mount $1 on a loop device"
      ;;
    cgroup) [ -w "$(memory_cgroup)" ] || die "you can't create a cgroup with a memory limit" ;;
    mounts) unshare --map-root-user --mount mount -t tmpfs none /proc || die "you can't mount in a user namespace" ;;
    network)
      command -v ip || die "a network namespace needs the program ip, of iproute2"
      ((EUID == 0)) || mapped=1
      unshare ${mapped:+--map-root-user} --net --pid --fork --mount-proc ip link set lo up ||
        die "you can't create namespaces for a network and its processes"
      ;;
    firewall)
      ((EUID == 0)) || mapped=1
      unshare ${mapped:+--map-root-user} --net sh -ec 'ip link add switch type bridge; ip link add port type veth peer name eth0
        tc qdisc add dev port root tbf rate 1mbit burst 16k latency 1s; iptables -A INPUT -m statistic --mode random --probability 1' ||
        die "a network namespace can't have a bridge, veth, tbf and iptables; install the packages iproute2 and iptables"
      ;;
    ipv6) grep -E '^0{31}1 ' /proc/net/if_inet6 || die "the loopback interface has no IPv6 address" ;;
    files) (($(ulimit -Hn) >= 16384)) || die "the hard limit on open files is below 16384" ;;
    static) cc -static -x c - <<< 'int main(void) { return 0; }' || die "static glibc is missing (Fedora, RHEL: glibc-static)" ;;
    browser) "$ROOT/hack/tools/browser.sh" ;;
    *) die "hack/needs.sh has no probe for $1" ;;
  esac
)

# The parent that tests/e2e/tests/processes/shares/control_group.rs chooses.
memory_cgroup() {
  local group
  if [ -d /sys/fs/cgroup/memory ]; then say /sys/fs/cgroup/memory && return; fi
  group=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
  until [ -z "$group" ] || grep -qsw memory "$group/cgroup.subtree_control"; do group=${group%/*}; done
  say "$group"
}
