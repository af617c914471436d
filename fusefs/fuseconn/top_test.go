// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"errors"
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/host/process"
)

// serveLate makes a mount that is not attached yet, calls before, and serves it.
func serveLate(t *testing.T, over fuseconn.Transport, dir string, before func(*fuseconn.Conn)) *fuseconn.Conn {
	if !process.IsKernelAtLeast(6, 15) {
		t.Skip("this kernel hides no root")
	}
	c, err := fuseconn.Mount(dir, fuseconn.Options{Transport: over, HideRoot: true, Syncs: true})
	if err != nil {
		t.Fatal(err)
	}
	endByForce(t, dir)
	before(c)
	fs := &oneFile{RawFileSystem: fuse.NewDefaultRawFileSystem(), data: []byte("data")}
	served := make(chan error)
	go func() {
		served <- c.Serve(fuse.NewProtocolServer(fs, &fuse.MountOptions{MaxWrite: fuseconn.MaxWrite, EnableAcl: true}))
	}()
	t.Cleanup(func() {
		_ = c.Unmount(false, true) // it fails if the mount was never attached
		if err := <-served; err != nil {
			t.Error(err)
		}
		c.EndSyncs()
	})
	return c
}

func TestRootStaysWhereItsACLIsCached(t *testing.T) {
	overBoth(t, func(t *testing.T, over fuseconn.Transport) {
		dir := t.TempDir()
		c := serveLate(t, over, dir, (*fuseconn.Conn).FeignCachedACL)
		err := c.Attached()
		m, _ := mountpoint.Top(dir)
		if err != nil || c.TopNode() != fuse.FUSE_ROOT_ID || m.Root != "/" || m.Dev != c.Dev() {
			t.Errorf("%v, node %#x, %+v", err, c.TopNode(), m)
		}
		var st unix.Stat_t
		err = errors.Join(unix.Access(dir+"/f", unix.R_OK), unix.Stat(dir, &st))
		if err != nil || st.Mode&0o777 != 0o755 {
			t.Errorf("%v, mode %o", err, st.Mode)
		}
	})
}

func TestLateMountEndsWithoutItsDirectory(t *testing.T) {
	overBoth(t, func(t *testing.T, over fuseconn.Transport) {
		dir := t.TempDir()
		c := serveLate(t, over, dir, func(*fuseconn.Conn) { _ = os.Remove(dir) })
		if err := c.Attached(); !errors.Is(err, unix.ENOENT) {
			t.Errorf("got %v, want ENOENT", err)
		}
	})
}
