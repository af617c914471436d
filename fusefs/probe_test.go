// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/internal/test/testvolume"
	"scoutfs/volume"
)

// knowingKernel has each inode that is invalidated.
type knowingKernel struct{ *Kernel }

func (knowingKernel) InvalidateInode(format.Ino, bool) (known bool) { return true }

// After another mount has changed the mode of the root, the reply that tells the kernel keeps the
// lock. A probe does not keep it, and does not take the place of that reply.
func TestProbeTellsKernelNothing(t *testing.T) {
	const request, probe = 2, 1<<62 | 2
	if fuseconn.IsProbe(request) || !fuseconn.IsProbe(probe) {
		t.Fatal("probes have other identities")
	}
	synctest.Test(t, func(t *testing.T) {
		disks, k := testvolume.New(t, testvolume.Options{}), NewKernel(slog.New(slog.DiscardHandler))
		other := disks.Mount()
		must(t, disks.MountWithKernel(knowingKernel{k}).Use(func(v *volume.Volume) error {
			f := New(v, Options{Kernel: k})
			keepsLock := func(unique uint64) bool {
				in := &fuse.GetAttrIn{InHeader: fuse.InHeader{Unique: unique, NodeId: fuse.FUSE_ROOT_ID}}
				if st := f.GetAttr(nil, in, new(fuse.AttrOut)); st != fuse.OK {
					t.Errorf("GETATTR %#x: %v", unique, st)
				}
				reply := f.files.Follow(unique)
				if reply != nil {
					reply.Replied()
				}
				return reply != nil
			}
			if keepsLock(request) {
				t.Error("a reply without news keeps the lock")
			}
			must(t, other.Use(func(v *volume.Volume) error {
				chmod := &volume.SetAttr{Valid: volume.SetMode, Mode: 0o700}
				_, err := v.Setattr(&volume.Caller{}, format.RootIno, chmod)
				return err
			}))
			if keepsLock(probe) {
				t.Error("a probe keeps the lock")
			}
			time.Sleep(time.Minute) // the kernel would have taken a real reply by now
			if !keepsLock(request) {
				t.Error("the first reply with the new mode does not keep the lock")
			}
			return nil
		}))
	})
}
