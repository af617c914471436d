// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"testing"

	"scoutfs/format"
	"scoutfs/mount"
)

type heldLock bool

func (h heldLock) Name() string                     { return "" }
func (h heldLock) TestRid(format.Rid) (bool, error) { return bool(h), nil }

func TestDeprecatedRegistry(t *testing.T) {
	r, err := mount.OpenRegistry(t.TempDir(), 5)
	must(t, err)
	must(t, r.Add(9, mount.Entry{Dir: "/mnt"}))
	self, err := mount.ProcessOf(os.Getpid())
	must(t, err)
	if e, err := r.Get(9); e.Dir != "/mnt" || e.StartTime != self.Start || !self.Lives() {
		t.Errorf("entry %+v of process %+v: %v", e, self, err)
	}
	if rids, err := r.List(); !slices.Equal(rids, []format.Rid{9}) {
		t.Errorf("List = %v, %v", rids, err)
	}
	if v, _ := r.Judge(9, heldLock(true)); v != mount.Alive || !r.ProvenDead(9, heldLock(false)) {
		t.Errorf("the verdict does not follow the lock: %v while it is held", v)
	}
	must(t, r.End(context.Background(), 9, mount.EndOptions{Log: slog.New(slog.DiscardHandler)}, heldLock(false)))
	must(t, r.Remove(9))
	if v, _ := r.Judge(9); v != mount.Unknown {
		t.Errorf("verdict %v without an entry", v)
	}
}
