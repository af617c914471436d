// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota_test

import (
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/client/quota"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// released makes a file whose data is offline, and returns its data version too.
func (n *node) released(dir format.Ino, name string, size int) (format.Ino, uint64) {
	n.t.Helper()
	ino := n.file(dir, name, 0)
	_, err := n.write(user, ino, 0, size)
	n.ok(err)
	a, err := n.v.Getattr(root, ino)
	n.ok(err)
	n.ok(n.v.Release(root, ino, 0, uint64(size), a.DataVersion))
	return ino, a.DataVersion
}

// TestTotalHolds: a release gives no room under the limit of all bytes, and a recall needs none.
func TestTotalHolds(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		v, dir := n.v, n.mkdir(top, "p")
		old, version := n.released(dir, "old", 16*kib)
		n.ok(n.tree(dir).Set(quota.Change{Bytes: new(uint64(48 * kib)), Total: new(uint64(64 * kib))}))
		n.exact("counted", dir)
		second, _ := n.released(dir, "second", 32*kib)
		f := n.file(dir, "f", 0)
		if done, err := n.write(user, f, 0, 100*kib); done != 16*kib || err != nil {
			t.Fatalf("wrote %d: %v", done, err)
		}
		if s := n.status(dir); s.Bytes != 16*kib || s.Total != 64*kib || s.TotalLimit != 64*kib {
			t.Errorf("full: %+v", s)
		}
		if s, err := v.StatfsOf(user, f); err != nil || s.Blocks != 16 || s.Bavail != 0 {
			t.Errorf("statfs: %+v, %v", s, err)
		}
		_, err := n.write(user, f, 0, 8*kib)
		n.want("overwrite", err, nil)
		n.want("preallocate", v.Fallocate(user, f, volume.FallocKeepSize, mib, 1), syscall.EDQUOT)
		n.released(top, "out", 8*kib)
		n.want("move an offline file in", v.Rename(user, top, "out", dir, "in", 0), syscall.EDQUOT)
		n.want("remove the xattr", v.Removexattr(root, old, format.ProjectOfflineXattr(n.status(dir).Project)),
			syscall.EPERM)
		for off := uint64(0); off < 16*kib; off += 8 * kib {
			_, err = v.Stage(root, old, version, off, 8*kib, func([]byte) error { return nil })
			n.want("recall", err, nil)
			n.exact("recalled", dir)
		}

		_, err = v.Setattr(user, second, &volume.SetAttr{Valid: volume.SetSize})
		n.ok(err)
		n.ok(v.Rename(user, top, "out", dir, "in", 0))
		n.exact("cut and moved in", dir)
		n.ok(v.Rename(user, dir, "in", top, "out", 0))
		third, _ := n.released(dir, "third", 8*kib)
		n.ok(v.Unlink(user, dir, "third"))
		v.Forget(third, 1)
		synctest.Wait() // the deletion runs in the background
		n.ok(n.tree(dir).Set(quota.Change{Bytes: new(uint64(0))}))
		n.file(dir, "next", 32*kib)
		n.exact("moved out and deleted", dir)
		n.want("keep the total", v.Fallocate(user, f, 0, mib, 1), syscall.EDQUOT)
		n.ok(n.tree(dir).Set(quota.Change{Total: new(uint64(0))}))
		n.want("without limits", v.Fallocate(user, f, 0, mib, 1), nil)
	})
}

// TestTotalFollowsProjects: offline bytes go to an inner project, and come back when it is removed.
func TestTotalFollowsProjects(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		outer := n.limited("outer", mib)
		inner := n.mkdir(outer, "inner")
		n.released(inner, "f", 8*kib)
		n.ok(n.tree(inner).Set(quota.Change{Total: new(uint64(mib))}))
		if in, out := n.status(inner), n.status(outer); in.Total != 8*kib || out.Total != 0 {
			t.Errorf("inner %+v, outer %+v", in, out)
		}
		n.ok(n.tree(inner).Remove())
		n.exact("removed", outer)
		if rules, err := n.QuotaRules(); len(rules) != 1 {
			t.Errorf("rules: %+v, %v", rules, err)
		}
	})
}
