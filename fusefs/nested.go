// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/procfs"
	"scoutfs/volume"
)

// holders watches for mount points and overlays that depend on names of a mount, see
// [kernelcache.Cache.PinNames].
type holders struct {
	woken atomic.Bool // wake has its byte
	// a byte says that an overlay uses files of the mount; closed to end the watch. nil: there is
	// no watch
	wake *os.File
}

// WatchHolders looks, until stop is called, for file systems that are mounted below this one and
// for overlays that have a layer here, and keeps them working when other mounts of the volume
// change names. It finds mounts in its own mount namespace. It must be called before requests are
// served, and stop after they were.
func (f *FS) WatchHolders() (stop func()) {
	r, w, err := os.Pipe()
	if err != nil || f.kernel == nil {
		return func() {}
	}
	f.holders.wake = w
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer r.Close()
		why, err := f.awaitHolder(r)
		if err != nil {
			f.log.Warn("cannot watch for mounts below this one: do not mount other file systems below it", "err", err)
		}
		if why != "" {
			f.kernel.PinNames(ctx, f.vol, why)
		}
	}()
	return func() {
		cancel()
		w.Close()
		<-ended
	}
}

// tablePause keeps the watch cheap where much is mounted and unmounted.
const tablePause = 10 * time.Millisecond

// awaitHolder returns what holds names as soon as something does, or "" at the end of the watch.
func (f *FS) awaitHolder(wake *os.File) (why string, err error) {
	table, err := procfs.OpenMountTable()
	if err != nil {
		return "", err
	}
	defer unix.Close(table)
	for {
		mounts, err := procfs.Current.Mounts()
		if err != nil {
			return "", err
		}
		if dir := mountedBelow(mounts, f.kernel.Device()); dir != "" {
			return "a file system is mounted on " + dir, nil
		}
		fds := []unix.PollFd{{Fd: int32(table), Events: unix.POLLPRI}, {Fd: int32(wake.Fd()), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR {
			return "", err
		}
		time.Sleep(tablePause)
		switch {
		case fds[1].Revents&unix.POLLIN != 0:
			return "an overlay uses files of this mount", nil
		case fds[1].Revents != 0:
			return "", nil
		}
	}
}

// mountedBelow is where the first file system is mounted that a table of mounts has below the
// device's, "" if none is.
func mountedBelow(table []procfs.Mount, dev string) string {
	ours := map[string]bool{} // numbers of its mounts
	for _, m := range table {
		if m.Dev == dev {
			ours[m.ID] = true
		}
	}
	for _, m := range table {
		if ours[m.Parent] {
			return m.Point
		}
	}
	return ""
}

// noteLayer checks the name of each xattr that is read or set: overlay file systems keep xattrs on
// their layers.
func (f *FS) noteLayer(thread int32, attr string) {
	h := &f.holders
	if !strings.HasPrefix(attr, "trusted.overlay.") && !strings.HasPrefix(attr, "user.overlay.") {
		return
	}
	if h.wake != nil && !h.woken.Load() && mayBeOverlay(thread) && !h.woken.Swap(true) {
		_, _ = h.wake.Write([]byte{1})
	}
}

// mayBeOverlay reports whether the kernel's overlay may have sent a request about an xattr for a
// thread. Any application can ask for such a name itself.
func mayBeOverlay(thread int32) bool {
	if thread == 0 {
		return true
	}
	c := volume.Caller{PID: thread}
	isOverlay := func(m procfs.Mount) bool { return m.Type == "overlay" && hasOption(m.SuperOptions, "userxattr") }
	mayMount := !sameUserNamespace(&c) || capable(&c, volume.CapSysAdmin)
	if !mayMount && !slices.ContainsFunc(mountsOf(&c), isOverlay) {
		return false
	}
	call, err := sleepingCall(thread)
	return err != nil || !slices.Contains(xattrCalls, call.Nr)
}

var xattrCalls = []int{
	unix.SYS_GETXATTR, unix.SYS_LGETXATTR, unix.SYS_FGETXATTR, unix.SYS_GETXATTRAT,
	unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR, unix.SYS_SETXATTRAT,
}
