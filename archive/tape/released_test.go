// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"os/exec"
	"strings"
	"testing"

	"scoutfs/archive/policy"
	"scoutfs/tests/rig/released"
	"scoutfs/tests/rig/simtape"
)

// TestReleasedCartridges reads the cartridges of each release, with their catalogue and with a
// rebuilt one. GNU tar must find the original files in the objects.
func TestReleasedCartridges(t *testing.T) {
	released.Each(t, released.Tapes, func(t *testing.T, s released.Set) {
		dir := s.Unpack(t, "tapes.tar.zst")
		sim := simtape.Load(t, dir+"/cartridges", released.CartridgeRecords)
		r := &rig{t: t, sim: sim, open: sim.Open, config: Config{
			Changer: simtape.Changer, Drives: []string{simtape.DriveName(0)},
			Spool: dir + "/spool", SpoolSize: policy.Size{Bytes: 1 << 30},
		}}
		r.start()
		defer func() { r.Close() }()
		r.expectTreeInPool("tape1", dir+"/want")
		r.loseDisk()
		r.must(r.rebuild())
		r.expectTreeInPool("tape1", dir+"/want")
	})
}

// expectTreeInPool extracts the objects of a pool, and compares their directory t with want.
func (r *rig) expectTreeInPool(pool, want string) {
	var list, objects strings.Builder
	r.must(r.Call(r.ctx, pool, []string{"list", "objects/"}, nil, &list))
	for line := range strings.Lines(list.String()) {
		if !strings.HasSuffix(line, ".tar\n") {
			continue
		}
		fields := strings.Fields(line)
		key := fields[len(fields)-1]
		r.must(r.await(func() error {
			err := r.Call(r.ctx, pool, []string{"get", key, "0", fields[0]}, nil, &objects)
			if err == ErrCold {
				return cmp.Or(r.Call(r.ctx, pool, []string{"warm", key}, nil, &objects), err)
			}
			return err
		}))
	}
	c := exec.Command("sh", "-c", `tar -ixf - && diff -r --no-dereference t "$0"`, want)
	c.Dir = r.t.TempDir()
	c.Stdin = strings.NewReader(objects.String())
	if out, err := c.CombinedOutput(); err != nil {
		r.t.Errorf("%v\n%s", err, out)
	}
}
