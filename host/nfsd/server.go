// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package nfsd

import (
	"bytes"

	"golang.org/x/sys/unix"
)

// The files that describe the server of the whole host, in any namespace.
const (
	// LeasesSwitch is 0 if the kernel grants no leases, and so the server no delegations.
	LeasesSwitch = "/proc/sys/fs/leases-enable"
	// statistics counts the threads of all network namespaces. Older kernels have the file only in
	// the first one.
	statistics = "/proc/net/rpc/nfsd"
	// fileSystems has an entry for the server as soon as its module is loaded.
	fileSystems = "/proc/fs"
	serverEntry = fileSystems + "/nfs/exports"
)

// Host is the directory that has /proc. It is empty except in tests. Its methods remember nothing,
// since a server can start at any time.
type Host string

// Delegates reports whether the server may delegate files to its clients.
func (h Host) Delegates() bool {
	var buf [16]byte
	value, err := h.read(LeasesSwitch, buf[:])
	return err == nil && string(bytes.TrimSpace(value)) != "0" // a kernel without leases lacks the file
}

// MayServe reports whether the kernel may have threads of the server.
func (h Host) MayServe() bool {
	if unix.Access(string(h)+serverEntry, unix.F_OK) == unix.ENOENT {
		isHidden := unix.Access(string(h)+fileSystems, unix.F_OK) != nil
		return isHidden
	}
	var buf [256]byte // the count is in the fourth line
	text, _ := h.read(statistics, buf[:])
	return !bytes.Contains(text, []byte("\nth 0 "))
}

// read returns the start of a file.
func (h Host) read(path string, buf []byte) ([]byte, error) {
	fd, err := unix.Open(string(h)+path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	n, err := unix.Read(fd, buf)
	return buf[:max(n, 0)], err
}
