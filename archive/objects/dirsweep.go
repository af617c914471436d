// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

func (d *directory) sweepIfDue(root *os.Root) {
	// A clock that was set back must not put the next sweep off.
	if now, last := time.Now().Unix(), d.swept.Load(); now < last || now-last >= int64(sweepTime/time.Second) {
		d.swept.Store(now)
		sweepNow(root)
	}
}

// sweepNow reads the clock of the filesystem by touching tmpDir, which works on a full disk too.
func sweepNow(root *os.Root) {
	d, err := root.Open(tmpDir)
	if err != nil {
		return
	}
	defer d.Close()
	unix.UtimesNanoAt(int(d.Fd()), ".", nil, 0) // if it fails, the time is earlier and fewer files are old
	if st, err := d.Stat(); err == nil {
		sweep(root, st.ModTime())
	}
}

// sweep removes what killed writers left. now is the time by the clock of the filesystem. Errors
// can wait for the next sweep. If a writer on another host comes back after an hour without
// progress, its Put fails.
func sweep(root *os.Root, now time.Time) {
	d, err := root.Open(tmpDir)
	if err != nil {
		return
	}
	defer d.Close()
	list, _ := d.ReadDir(-1)
	for _, e := range list {
		name := path.Join(tmpDir, e.Name())
		f, err := root.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			continue
		}
		st, err := f.Stat()
		lockErr := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		here := strings.HasPrefix(e.Name(), bootID()+".")
		if err == nil && (here && lockErr == nil || lockErr != unix.EWOULDBLOCK && now.Sub(st.ModTime()) > sweepTime) {
			root.Remove(name)
		}
		f.Close()
	}
}

// bootID tells one boot of one host from all others, in containers too.
func bootID() string {
	id, _ := procfs.BootID()
	return id
}
