#!/bin/bash
# Installs the guest's Debian into the cache, once. Prints the directory with vmlinuz, initrd and root.img.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
home=$RAFTERY_CACHE/guest-$(sha256sum < "${BASH_SOURCE[0]}" | cut -c1-16)
packages=(linux-image-cloud-amd64 tiny-initramfs systemd-sysv udev kmod e2fsprogs passwd curl
  containerd runc containernetworking-plugins iptables iproute2 procps)

if [ ! -d "$home" ]; then
  mkdir -p "$home.new"
  cd "$home.new"
  # The hooks write inside the new system, because without root they run as another user.
  # shellcheck disable=SC2016 # mmdebstrap gives each hook the system's directory.
  mmdebstrap --variant=apt --format=null --include="${packages[*]}" \
    --customize-hook='chroot "$1" mktirfs -o /initrd -m no -M no --include-modules=virtio_pci,virtio_blk,ext4 "$(ls "$1/lib/modules")"' \
    --customize-hook='cd "$1" && mkdir -p tmp/root/dev tmp/root/proc tmp/root/sys && cp -al bin etc lib* root run sbin usr var tmp/root' \
    --customize-hook='chroot "$1" mkfs.ext4 -q -d /tmp/root /root.img 1G' \
    --customize-hook='download /vmlinuz vmlinuz' --customize-hook='copy-out /initrd /root.img .' trixie >&2
  mv "$home.new" "$home"
fi
say "$home"
