// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/host/jobs"
)

// A client of SMB or S3 takes a closed file for stored, and goes on with the next one after a crash
// or a failover. So the daemon commits the changes of such a server before its reply, or else when
// the server closes the file. The options export and dirsync give other servers the same for their
// names and data.

func (f *FS) isFileServer(thread int32) bool {
	if thread == 0 {
		return false
	}
	is, _ := f.fileServers.get(thread, func() (bool, error) { return jobs.IsFileServer(thread), nil })
	return is
}

// commitsEachClose reports whether the mount has the options export and dirsync.
func (f *FS) commitsEachClose() bool { return f.vol.IsExport() && f.mountFlags()&unix.MS_DIRSYNC != 0 }

// hearsOfCloses reports whether the mount wants the request FLUSH.
func (f *FS) hearsOfCloses() bool { return f.opts.FileLocks != nil || f.commitsEachClose() }

// commitAtClose commits for a close that promises it. A signal does not interrupt that, since no
// program can repeat a close. The NFS server gets errors from its own syncs.
func (f *FS) commitAtClose(in *fuse.FlushIn) error {
	switch {
	case !writable(uint32(in.Fh)):
		return nil
	case f.isFileServer(int32(in.Pid)):
		return f.vol.Persist()
	case !f.commitsEachClose():
		return nil
	}
	c := f.caller(&in.InHeader, nil)
	if f.repeats(&c) {
		return nil
	}
	return f.vol.Fdatasync(&c, Ino(in.NodeId))
}
