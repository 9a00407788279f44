package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// sizedName is the provisioner of volumes that really have their size. Each is a file system in
// memory, because growing ext4 takes a capability that root lacks in many containers.
const sizedName = "raftery.dev/devcluster-sized"

// setSize mounts the file system of a volume on this node, or resizes it. The kernel removes the
// mount when the control plane deletes its directory.
func (p provisioner) setSize(volume string, wanted size) error {
	if p.node == "" {
		// A plain directory has no size.
		return nil
	}
	count, err := exec.Command("numfmt", "--from=auto", strings.Replace(wanted.Storage, "k", "K", 1)).Output()
	if err != nil {
		return fmt.Errorf("cannot read the size %s of %s: %w", wanted.Storage, volume, err)
	}
	directory := filepath.Join(volumesPath, volume)
	options := fmt.Sprintf("mode=777,size=%s", bytes.TrimSpace(count))
	// EINVAL means that nothing is mounted there yet.
	if err := syscall.Mount("", directory, "", syscall.MS_REMOUNT, options); err != syscall.EINVAL {
		return err
	}
	return syscall.Mount("tmpfs", directory, "tmpfs", 0, options)
}
