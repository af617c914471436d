// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// knowingKernel has each inode that is invalidated.
type knowingKernel struct{ coherence.Kernel }

func (knowingKernel) InvalidateInode(format.Ino, bool) (known bool) { return true }

// A probe does not try to correct the kernel's copy of the root: the connection may not serve yet.
func TestProbeTellsKernelNothing(t *testing.T) {
	const request, probe = 2, 1<<62 | 2
	if fuseconn.IsProbe(request) || !fuseconn.IsProbe(probe) {
		t.Fatal("probes have other identities")
	}
	synctest.Test(t, func(t *testing.T) {
		disks, k := testvolume.New(t, testvolume.Options{}), kernelcache.New(slog.New(slog.DiscardHandler), NodeID)
		other := disks.Mount()
		parts := k.Coherence()
		parts.Kernel = knowingKernel{parts.Kernel}
		must(t, disks.MountWithKernel(parts).Use(func(v *volume.Volume) error {
			f := New(v, Options{Kernel: k})
			corrects := func(unique uint64) bool {
				in := &fuse.GetAttrIn{Unique: unique, NodeId: fuse.FUSE_ROOT_ID}
				if st := f.GetAttr(nil, in, new(fuse.AttrOut)); st != fuse.OK {
					t.Errorf("GETATTR %#x: %v", unique, st)
				}
				return v.KernelMayHaveOldAccess(format.RootIno) // without a connection, a correction fails
			}
			if corrects(request) {
				t.Error("a reply without news corrects the kernel")
			}
			must(t, other.Use(func(v *volume.Volume) error {
				chmod := &volume.SetAttr{Valid: volume.SetMode, Mode: 0o700}
				_, err := v.Setattr(&volume.Caller{}, format.RootIno, chmod)
				return err
			}))
			if corrects(probe) || !corrects(request) {
				t.Error("the first real reply with the new mode is not the one that corrects the kernel")
			}
			return nil
		}))
	})
}
