// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/archive/container"
	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

var shared struct {
	sync.Once
	states []*state
}

// stateOf returns a state of a volume that several tests use.
func stateOf(t *testing.T, name string) *state {
	shared.Do(func() { shared.states = makeStates(t, testenv.Seed(t)) })
	return shared.states[slices.IndexFunc(shared.states, func(s *state) bool { return s.name == name })]
}

// pick returns the blocks of a kind. Of leaves it returns those that have only items of zone 16.
func (s *state) pick(t testing.TB, kind string) []target {
	return slices.DeleteFunc(targets(t, s.meta), func(b target) bool {
		return b.kind != kind || b.isLeaf() && b.lo.Zone != format.ZoneFS
	})
}

func (s *state) zeroed(t testing.TB, list ...target) disks {
	d := s.clone()
	for _, b := range list {
		harms[0].do(t, d.meta, int64(b.blkno)<<format.LargeShift)
	}
	return d
}

// mayLackLogTree reports whether a salvage has warned that it may have missed a whole log tree,
// whose files it cannot name. That needs damage to logs_root and to a second block, and happens
// with none of the fixed seeds.
func mayLackLogTree(damaged []target, r *salvage.Report) bool {
	return os.Getenv("SEED") != "" && strings.Contains(fmt.Sprint(r.Notes), "lost without a trace") &&
		slices.ContainsFunc(damaged, func(b target) bool { return strings.HasPrefix(b.kind, "logs_root") })
}

// TestInterruption cuts the power, or lets the device fail, at each write and flush of a salvage.
// The volume is then salvaged, or a second run has the same plan as the first.
func TestInterruption(t *testing.T) {
	s, rng := stateOf(t, "unmounted"), testenv.Rand(t)
	o := s.options(true).WithoutFreed()
	for name, list := range map[string][]target{
		"leaf and parent": {s.pick(t, "fs_root level 0")[3], s.pick(t, "fs_root level 2")[0]},
		"logs and space": {s.pick(t, "logs_root level 0")[0],
			s.pick(t, map[bool]string{false: "list", true: "free metadata level 0"}[*campaign])[0]},
	} {
		d := s.zeroed(t, list...)
		var cuts []*simdisk.Disk
		ops := 0
		d.meta.SetFault(func(op simdisk.FaultOp) error {
			if op.Write || op.Flush {
				if ops++; *campaign || op.Flush || ops%16 == 1 {
					cuts = append(cuts, d.meta.Crash(rng, 50), d.meta.Clone()) // a power cut, and a kill
				}
			}
			return nil
		})
		first, want := salvaged(t, d, o), *s
		d.meta.SetFault(nil)
		if mayLackLogTree(list, first) {
			want.files = d.read(t, s.archive) // an interruption must lose no more
		}
		for i, meta := range cuts {
			cut := disks{meta, d.data}
			p, err := salvage.Prepare(t.Context(), cut.meta, cut.data, o)
			must(t, err)
			if !p.IsEmpty() {
				if !reflect.DeepEqual(p.Files, first.Files) {
					t.Fatalf("%s, cut %d: the second plan has %+v, the first %+v", name, i, p.Files, first.Files)
				}
				must(t, p.Apply(mkfs.ByVolume))
			}
			checktest.Verify(t, cut.meta, cut.data)
			want.compare(t, cut, first)
		}
		t.Logf("campaign: %s: %d interruptions", name, len(cuts))
	}
}

// TestFailingDevice: a salvage gives up nothing because of a fault that is not in the block.
func TestFailingDevice(t *testing.T) {
	s := stateOf(t, "unmounted")
	leaf, o := s.pick(t, "fs_root level 0")[3], s.options(true).WithoutFreed()
	prepare := func(d disks) (*salvage.Plan, error) { return salvage.Prepare(t.Context(), d.meta, d.data, o) }
	superOf := func(d disks) format.Super {
		d.meta.SetFault(nil)
		sup, err := block.ReadSuper(d.meta)
		must(t, err)
		return *sup
	}
	before := superOf(s.disks)

	d := s.clone()
	d.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.N > 20 {
			return simdisk.ErrInjected
		}
		return nil
	})
	if _, err := prepare(d); !errors.Is(err, simdisk.ErrInjected) {
		t.Errorf("a device that is gone: %v", err)
	}

	d = s.clone()
	harms[3].do(t, d.meta, int64(leaf.blkno)<<format.LargeShift)
	p, err := prepare(d)
	must(t, err)
	d.meta.SetFault(nil)
	if err := p.Apply(mkfs.ByVolume); err == nil || !strings.Contains(err.Error(), "now it can") ||
		superOf(d) != before {
		t.Errorf("a block that can be read again: %v", err)
	}

	for _, fails := range []func(simdisk.FaultOp) bool{
		func(op simdisk.FaultOp) bool { return op.Write }, func(op simdisk.FaultOp) bool { return op.Flush },
	} {
		d = s.zeroed(t, leaf)
		p, err = prepare(d)
		must(t, err)
		d.meta.SetFault(func(op simdisk.FaultOp) error {
			if fails(op) {
				return simdisk.ErrInjected
			}
			return nil
		})
		if err := p.Apply(mkfs.ByVolume); !errors.Is(err, simdisk.ErrInjected) || superOf(d) != before {
			t.Errorf("a device that fails: %v", err)
		}
	}

	must(t, p.Apply(mkfs.ByVolume))
	if err := p.Apply(mkfs.ByVolume); err == nil || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("a plan that is applied twice: %v", err)
	}

	o.Archive = func(
		context.Context, []string, uint64, []format.Ino, func(format.Ino) bool,
	) ([]*container.Entry, error) {
		return nil, syscall.ETIMEDOUT
	}
	if _, err := prepare(s.zeroed(t, leaf)); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("an archive that does not answer: %v", err)
	}
	o.Addresses = nil
	if _, err := prepare(s.zeroed(t, leaf)); !errors.Is(err, salvage.ErrNoAddress) {
		t.Errorf("copies without a policy: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := salvage.Prepare(ctx, s.meta, s.data, o); !errors.Is(err, context.Canceled) {
		t.Errorf("after a signal: %v", err)
	}
}

// TestBothVersionsLost damages a leaf of a log tree together with the leaf of fs_root that has the
// older versions of its items.
func TestBothVersionsLost(t *testing.T) {
	states := makeStates(t, testenv.Seed(t))
	s := states[slices.IndexFunc(states, func(s *state) bool { return s.name == "unmounted" })]
	for _, newer := range s.pick(t, "log tree level 0") {
		for _, older := range s.pick(t, "fs_root level 0") {
			if !older.hi.Less(&newer.lo) && !newer.hi.Less(&older.lo) {
				d := s.zeroed(t, newer, older)
				s.compare(t, d, salvaged(t, d, s.options(true).WithoutFreed()))
			}
		}
	}
}

// TestSeveralBlocks damages a few blocks at once. A salvage then has to guess, and must say so.
func TestSeveralBlocks(t *testing.T) {
	s, rng := stateOf(t, "unmounted"), testenv.Rand(t)
	ofItems := slices.DeleteFunc(targets(t, s.meta), func(b target) bool {
		return !strings.HasPrefix(b.kind, "fs_root") && !strings.HasPrefix(b.kind, "log tree")
	})
	parents := s.pick(t, "fs_root level 1")
	cases := [][]target{parents, append(parents[:1:1], s.pick(t, "fs_root level 2")...)}
	for range map[bool]int{false: 3, true: 300}[*campaign] {
		from := [][]target{ofItems, targets(t, s.meta)}[rng.IntN(2)]
		cases = append(cases, []target{
			from[rng.IntN(len(from))], from[rng.IntN(len(from))], ofItems[rng.IntN(len(ofItems))],
		})
	}
	for i, list := range cases {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			d := s.zeroed(t, list...)
			r := salvaged(t, d, s.options(i%2 == 0).WithoutFreed())
			if mayLackLogTree(list, r) {
				return
			}
			s.compare(t, d, r)
			if i < 2 && len(r.Files) > 0 {
				t.Errorf("lost parents concern files: %+v", r.Files)
			}
			if t.Failed() {
				t.Logf("%v\n%v\n%q", list, r.Blocks, r.Notes)
			}
		})
	}
}

// TestBesideMerges salvages what the server leaves when its merges go on beside a damaged leaf, and
// uses the volume afterwards.
func TestBesideMerges(t *testing.T) {
	s := stateOf(t, "unmounted")
	kinds := []string{"fs_root level 0", "log tree level 0", "fs_root level 1"}
	for _, kind := range kinds[:map[bool]int{false: 2, true: 3}[*campaign]] {
		// A volume cannot be mounted without its root directory.
		list := slices.DeleteFunc(s.pick(t, kind), func(b target) bool { return b.lo.First == uint64(format.RootIno) })
		if len(list) == 0 {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			d := s.zeroed(t, list[len(list)-1])
			d.data = d.data.Clone()
			w := &world{Volume: testvolume.Open(t, d.meta, d.data), t: t, rng: rand.New(rand.NewPCG(1, 2))}
			w.mount(1)
			for range 2 {
				w.ForceMerge()
				w.remount(1)
				w.await()
			}
			w.Stop()
			isSetAside := false
			eachLogTree(t, d.meta, func(lt *format.LogTrees) { isSetAside = isSetAside || view.IsSetAside(lt.Rid) })
			if !isSetAside && strings.HasPrefix(kind, "log tree") {
				t.Errorf("%s: the server has set nothing aside", kind)
			}
			s.compare(t, d, salvaged(t, d, s.options(true).WithoutFreed()))

			w.Volume, w.dirs = testvolume.Open(t, d.meta, d.data), []format.Ino{format.RootIno}
			w.nr = 1 << 20
			w.mount(1)
			w.change(1, 30, 10)
			w.merge()
		})
	}
}

// small returns a volume whose main tree is one leaf, with a directory and what fill makes in it.
func small(t *testing.T, o testvolume.Options, fill func(v *volume.Volume, dir format.Ino)) (d disks, leaf int64) {
	o.MetaSize = 6 << 30 // the salvage reads a sector of each free block
	synctest.Test(t, func(t *testing.T) {
		w := &world{Volume: testvolume.New(t, o), t: t, rng: rand.New(rand.NewPCG(1, 2))}
		w.mount(1)
		w.use(func(v *volume.Volume) {
			dir, err := v.Mkdir(&volume.Caller{}, format.RootIno, "home", 0o751)
			must(t, err)
			_, err = v.Setattr(root, dir.Ino, &volume.SetAttr{Valid: volume.SetUID, UID: 1000})
			must(t, err)
			fill(v, dir.Ino)
		})
		w.Close()
		d = disks{w.Meta, w.Data}
	})
	salvaged(t, d, salvage.Options{})
	sup, err := block.ReadSuper(d.meta)
	must(t, err)
	return d, int64(sup.FSRoot.Ref.Blkno) << format.LargeShift
}

func write(t *testing.T, v *volume.Volume, dir format.Ino, name, contents string) {
	a, err := v.Create(root, dir, name, 0o644)
	must(t, err)
	_, _, err = v.Write(root, a.Ino, 0, []byte(contents), 0)
	must(t, err)
}

// TestOnlyLeaf damages the leaf that has all items, in a volume of each format version. The leaf
// itself names the files, and the freed log tree has the rest.
func TestOnlyLeaf(t *testing.T) {
	for version := uint64(1); version <= 2; version++ {
		d, leaf := small(t, testvolume.Options{Version: version}, func(v *volume.Volume, dir format.Ino) {
			write(t, v, dir, "new\nline", "the only copy")
			write(t, v, dir, "empty", "")
			_, err := v.Symlink(root, dir, "link", "target")
			must(t, err)
		})
		d.meta.Corrupt(leaf+30000, 4)
		var out bytes.Buffer
		c := salvage.Command{Out: &out, Check: func(ctx context.Context) (*check.Report, error) {
			return check.Run(ctx, d.meta, d.data, check.Options{})
		}}
		if version == 1 {
			c.Options = c.WithoutFreed()
			writes := d.meta.Counters().Writes
			if r, err := c.Run(t.Context(), d.meta, d.data); r != nil || err != nil || d.meta.Counters().
				Writes != writes ||
				!strings.HasSuffix(out.String(), "add --yes to do this\n") {
				t.Fatalf("without --yes: %v\n%s", err, &out)
			}
		}
		c.Yes = true
		if r, err := c.Run(t.Context(), d.meta, d.data); err != nil || !r.Clean() {
			t.Fatalf("%v, %+v", err, r)
		}
		want := []string{
			`lost: "/home/new\nline": inode`, "lost: /home/link", "changed: /home: ", "owner 1000:0 and mode 0751",
		}
		if version == 2 {
			want = []string{want[0], "files: 1 lost", ": /home/link: ", ": /home/empty: ", "/blocks-without-owner: "}
		}
		for _, text := range want {
			if !strings.Contains(out.String(), text) {
				t.Errorf("version %d: the report lacks %q:\n%s", version, text, &out)
			}
		}
		all, got := d.read(t, &fakeArchive{}), map[string]string{}
		for ino, f := range all {
			if ino != format.RootIno {
				got[f.names[0].base] = fmt.Sprintf("%d %o %s%.13s", f.UID, f.Mode&0o777, f.target, f.contents)
			}
		}
		if got["home"] != "1000 751 " || got["blocks-without-owner"] != "0 600 the only copy" ||
			version == 2 && (got["link"] != "0 777 target" || got["empty"] != "0 644 ") {
			t.Errorf("version %d: the volume has %q", version, got)
		}
	}
}

// TestOnlyLeafZeroed: the freed log tree is all that names the files.
func TestOnlyLeafZeroed(t *testing.T) {
	d, leaf := small(t, testvolume.Options{}, func(v *volume.Volume, dir format.Ino) { write(t, v, dir, "f", "data") })
	harms[0].do(t, d.meta, leaf)
	var lost []container.Name
	for _, f := range salvaged(t, d, salvage.Options{NoArchive: true}).Files {
		if f.Outcome == salvage.Lost {
			lost = append(lost, f.Paths...)
		}
	}
	if !slices.Equal(lost, []container.Name{"/home", "/home/f"}) {
		t.Errorf("lost are %q", lost)
	}
}

// TestMounts: a salvage needs the caller's word that recorded mounts are dead, also if their list
// is the damaged block.
func TestMounts(t *testing.T) {
	s := stateOf(t, "crashed")
	for _, b := range []target{s.pick(t, "mounted_clients level 0")[0], s.pick(t, "bloom")[0]} {
		d := s.zeroed(t, b)
		writes := d.meta.Counters().Writes
		c := salvage.Command{Out: new(bytes.Buffer), Yes: true}
		if _, err := c.Run(t.Context(), d.meta, d.data); err == nil || !strings.Contains(err.Error(), "--dead") {
			t.Errorf("%s: %v", b.kind, err)
		}
		p, err := salvage.Prepare(t.Context(), d.meta, d.data, salvage.Options{})
		must(t, err)
		if err := p.Apply(mkfs.ByVolume); err == nil || d.meta.Counters().Writes != writes {
			t.Errorf("%s: the salvage has written: %v", b.kind, err)
		}
	}
}

// TestSharesLeaves: the salvage of a parent writes no leaf that no log tree changes.
func TestSharesLeaves(t *testing.T) {
	s := *stateOf(t, "unmounted")
	s.disks = s.clone()
	salvaged(t, s.disks, salvage.Options{}.SmallBlocks(9000, 300))
	leaves := s.pick(t, "fs_root level 0")
	s.disks = s.zeroed(t, s.pick(t, "fs_root level 2")[0])
	salvaged(t, s.disks, salvage.Options{}.SmallBlocks(9000, 300))
	if now := s.pick(t, "fs_root level 0"); !slices.Equal(now, leaves) {
		t.Errorf("the leaves were %v, and are %v", leaves, now)
	}
}

// TestFullDevice: a salvage that finds too few blocks changes nothing, and uses the blocks by which
// the device has grown.
func TestFullDevice(t *testing.T) {
	const blocks = format.MinMetaBlocks + 1
	d := disks{simdisk.New(blocks<<format.LargeShift, simdisk.Options{}), simdisk.New(1<<30, simdisk.Options{})}
	_, err := mkfs.Format(d.meta, d.data, mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:53000")}, AllowSmall: true,
	})
	must(t, err)
	larger, buf := simdisk.New(2*blocks<<format.LargeShift, simdisk.Options{}), block.AlignedBuf(format.LargeSize)
	defer block.FreeBuf(buf)
	p, err := salvage.Prepare(t.Context(), d.meta, d.data, salvage.Options{})
	must(t, err)
	if err := p.Apply(mkfs.ByVolume); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on the smallest device: %v", err)
	}
	checktest.Verify(t, d.meta, d.data)
	for _, b := range append(targets(t, d.meta), target{blkno: 0}, target{blkno: 1}) {
		must(t, block.ReadAt(d.meta, buf, int64(b.blkno)<<format.LargeShift))
		must(t, block.WriteAt(larger, buf, int64(b.blkno)<<format.LargeShift))
	}
	salvaged(t, disks{larger, d.data}, salvage.Options{})
	if sup, err := block.ReadSuper(larger); err != nil || sup.TotalMetaBlocks != 2*blocks {
		t.Errorf("the volume has not grown: %v", err)
	}
}

// TestProjectsNeedCount: a salvage keeps the limits of projects, and marks their counts as
// unfinished. That also holds for rules that it takes from the damaged leaf.
func TestProjectsNeedCount(t *testing.T) {
	want := map[uint64]format.ProjectLimits{
		5: {Bytes: 1 << 20, Inodes: 9, Total: 1 << 40},
		6: {Bytes: 1 << 30, Total: format.NoProjectLimit, Counting: true},
	}
	intact, leaf := small(t, testvolume.Options{}, func(v *volume.Volume, dir format.Ino) {
		for id, limits := range want {
			for _, rule := range limits.Rules(id) {
				must(t, v.AddQuotaRule(root, rule))
			}
		}
		write(t, v, dir, "f", "data")
		_, _, _, err := v.CountProject(root, dir, 5, 0, 10)
		must(t, err)
	})
	expect := func(what string, d disks, count int) {
		synctest.Test(t, func(t *testing.T) {
			must(t, testvolume.Open(t, d.meta.Clone(), d.data).Mount().Use(func(v *volume.Volume) error {
				rules, _, err := v.QuotaRules(root, [2]uint64{}, 100)
				if got, _ := format.SplitQuotaRules(rules); !reflect.DeepEqual(got, want) || len(rules) != count {
					t.Errorf("%s: %d rules say %+v, want %+v", what, len(rules), got, want)
				}
				return err
			}))
		})
	}
	expect("without damage", intact, 6)
	want[5] = format.ProjectLimits{Bytes: 1 << 20, Inodes: 9, Total: 1 << 40, Counting: true}
	sup, err := block.ReadSuper(intact.meta)
	must(t, err)
	for what, off := range map[string]int64{"leaf": leaf, "srch": int64(sup.SrchRoot.Ref.Blkno) << format.LargeShift} {
		d := intact.clone()
		d.meta.Corrupt(off+30000, 4)
		if r := salvaged(t, d, salvage.Options{}.WithoutFreed()); !strings.Contains(fmt.Sprint(r.Notes), "recount") {
			t.Errorf("%s: the notes are %q", what, r.Notes)
		}
		expect(what, d, 7)
	}
}
