# shellcheck shell=bash
# Sourced by the scripts that run tests in the guest: Debian with systemd and cgroup v2, in an emulator without a network.
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
[ "$(uname -m)" = x86_64 ] || die "the guest runs this machine's programs, and needs those of x86-64"
hash qemu-system-x86_64 mmdebstrap mkfs.ext4 ||
  die "the guest needs these packages, as Debian names them: qemu-system-x86 mmdebstrap e2fsprogs"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
kernel_options=(root=/dev/vda rw console=ttyS0 quiet panic=-1 systemd.show_status=no systemd.mount-extra=/dev/vdb:/mnt:ext4
  systemd.run=/mnt/tests/machines/guest/run.sh systemd.run_{success,failure}_action=poweroff-immediate)

# prepare_guest [NODE]: collects the checkout and a static raftery-node, by default this checkout's, for the guest's /mnt.
prepare_guest() {
  local node
  node=${1:-$("$ROOT/hack/build.sh" --static raftery-node)/raftery-node}
  copy_checkout "$work/files"
  add_program "$node" raftery-node
}

# add_program FILE NAME: puts a file into the guest's /mnt/bin.
add_program() { install -D -m 755 "$1" "$work/files/bin/$2"; }

# run_guest TESTS QEMU_OPTION...: boots the guest, and runs these scripts of guest/, separated by commas.
run_guest() {
  local system
  system=$("$ROOT/tests/machines/guest-system.sh")
  mkfs.ext4 -q -d "$work/files" "$work/files.img" 2G
  say "booting the guest"
  timeout --foreground 1h qemu-system-x86_64 -accel tcg -cpu Westmere "${@:2}" -no-reboot -snapshot \
    -nodefaults -nic none -display none -serial stdio \
    -kernel "$system/vmlinuz" -initrd "$system/initrd" -append "${kernel_options[*]} systemd.setenv=GUEST_TESTS=$1" \
    -drive "file=$system/root.img,format=raw,if=virtio" -drive "file=$work/files.img,format=raw,if=virtio" \
    < /dev/null | tee "$work/console"
  grep -q 'all checks in the guest have passed' "$work/console" || die "a check in the guest has failed; see above"
}
