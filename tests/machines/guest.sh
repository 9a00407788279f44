#!/bin/bash
# guest.sh [NODE]: boots Debian with systemd and cgroup v2 in an emulator without a network, and runs guest/run.sh in it.
# NODE is a static raftery-node to test instead of this checkout's.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
[ "$(uname -m)" = x86_64 ] || die "the guest runs this machine's programs, and needs those of x86-64"
hash qemu-system-x86_64 mmdebstrap mkfs.ext4 ||
  die "the guest needs these packages, as Debian names them: qemu-system-x86 mmdebstrap e2fsprogs"

node=${1:-$("$ROOT/hack/build.sh" --static raftery-node)/raftery-node}
[ -x "$RAFTERY_TOOLS/kubelet" ] || die "kubelet is missing; run hack/tools/build.sh"
"$ROOT/hack/image.sh" pause > /dev/null
system=$("$ROOT/tests/machines/guest-system.sh")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

copy_checkout "$work/files"
install -D -m 755 "$node" "$work/files/bin/raftery-node"
cp "$RAFTERY_TOOLS/kubelet" "$IMAGES_DIR/pause.tar" "$work/files/bin/"
mkfs.ext4 -q -d "$work/files" "$work/files.img" 2G

options=(root=/dev/vda rw console=ttyS0 quiet panic=-1 systemd.show_status=no systemd.mount-extra=/dev/vdb:/mnt:ext4
  systemd.run=/mnt/tests/machines/guest/run.sh systemd.run_{success,failure}_action=poweroff-immediate)
say "booting the guest"
# With -icount, the guest's clock counts instructions, so that nothing in it times out on a busy host.
timeout --foreground 1h qemu-system-x86_64 -accel tcg -icount shift=1 -cpu Westmere -m 2G -no-reboot -snapshot \
  -nodefaults -nic none -display none -serial stdio \
  -kernel "$system/vmlinuz" -initrd "$system/initrd" -append "${options[*]}" \
  -drive "file=$system/root.img,format=raw,if=virtio" -drive "file=$work/files.img,format=raw,if=virtio" \
  < /dev/null | tee "$work/console"
grep -q 'all checks in the guest have passed' "$work/console" || die "a check in the guest has failed; see above"
