// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/client/scan"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
	fs "scoutfs/volume"
)

var root = &fs.Caller{Capable: func(*fs.Caller, int) bool { return true }}

// world is a volume with two mounts and a follower.
type world struct {
	Inodes // nil, since a follower must not ask the mount
	t      *testing.T
	vol    *testvolume.Volume
	mounts [2]*testvolume.Mount
	meta   block.Device // of the follower
	f      *Follower
}

func inWorld(t *testing.T, fn func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, vol: testvolume.New(t, testvolume.Options{})}
		w.mounts, w.meta = [2]*testvolume.Mount{w.vol.Mount(), w.vol.Mount()}, w.vol.Meta.Opener("watch")
		w.f = NewFollower(w, w, 0, false)
		defer w.f.Close()
		fn(w)
	})
}

func (w *world) StatfsMore() (s format.IocStatfsMoreResult, err error) {
	err = w.mounts[0].Use(func(v *fs.Volume) error {
		more, err := v.StatfsMore(root)
		s.CommittedSeq = more.CommittedSeq
		return err
	})
	return s, err
}

func (w *world) Newest() (*view.View, error) { return view.Newest(w.meta) }

func (w *world) Committed() (*scan.Snapshot, error) {
	v, err := w.Newest()
	return &scan.Snapshot{View: v}, err
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// resolve returns the inode of a path, or 0.
func resolve(v *fs.Volume, p string) format.Ino {
	if p == "." {
		return format.RootIno
	}
	dir := resolve(v, path.Dir(p))
	if dir == 0 {
		return 0
	}
	a, err := v.Lookup(root, dir, path.Base(p))
	if err != nil {
		return 0
	}
	v.Forget(a.Ino, 1)
	return a.Ino
}

// run performs a command such as "mv a b". "open" creates a file that stays in use.
func run(v *fs.Volume, command string) (err error) {
	words := strings.Fields(command)
	last := words[len(words)-1]
	dir, name := resolve(v, path.Dir(last)), path.Base(last)
	fromDir, from := resolve(v, path.Dir(words[1])), path.Base(words[1])
	if dir == 0 || fromDir == 0 {
		return syscall.ENOENT
	}
	var a fs.Attr
	switch words[0] {
	case "touch", "open":
		a, err = v.Mknod(root, dir, name, syscall.S_IFREG|0o644, 0)
	case "mkdir":
		a, err = v.Mkdir(root, dir, name, 0o755)
	case "symlink":
		a, err = v.Symlink(root, dir, name, "target")
	case "ln":
		ino := resolve(v, words[1])
		if ino == 0 {
			return syscall.ENOENT
		}
		a, err = v.Link(root, ino, dir, name)
	case "rm":
		return v.Unlink(root, dir, name)
	case "rmdir":
		return v.Rmdir(root, dir, name)
	case "mv":
		return v.Rename(root, fromDir, from, dir, name, 0)
	}
	if err == nil && words[0] != "open" {
		v.Forget(a.Ino, 1)
	}
	return err
}

// do runs commands that semicolons separate on a mount, and commits.
func (w *world) do(mount int, script string) {
	w.t.Helper()
	w.must(w.mounts[mount].Use(func(v *fs.Volume) error {
		for command := range strings.SplitSeq(script, ";") {
			if err := run(v, command); err != nil {
				return fmt.Errorf("%s: %w", command, err)
			}
		}
		return v.Commit(root)
	}))
}

func (w *world) tryLines() (list []*Line, err error) {
	err = w.f.CatchUp(w.t.Context(), func(l *Line) error { list = append(list, l); return nil },
		func() error { return nil })
	return list, err
}

func (w *world) lines() []*Line {
	w.t.Helper()
	list, err := w.tryLines()
	w.must(err)
	return list
}

// losses returns the lines that the default output lacks, without their numbers.
func (w *world) losses() (list []string) {
	w.t.Helper()
	for _, l := range w.lines() {
		if l.Changed != "data" && l.Changed != "metadata" {
			b, err := json.Marshal(l)
			w.must(err)
			_, rest, _ := strings.Cut(string(b), `"changed":`)
			list = append(list, strings.NewReplacer(`"`, "", "}", "", `,"type":"file","size":0`, "").Replace(rest))
		}
	}
	return list
}

func (w *world) expect(want ...string) {
	w.t.Helper()
	if diff := cmp.Diff(want, w.losses()); diff != "" {
		w.t.Errorf("-want +got:\n%s", diff)
	}
}

func TestDeletionsAndRenames(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(0, "mkdir d; touch d/a; touch d/b; touch d/c; ln d/c link; open held; symlink \xff; touch x; touch y")
		w.expect()
		for i, c := range []struct {
			script string
			want   []string
		}{
			{"rm link", []string{"deleted,path:link,links:1,batch_end:true"}},
			{"rm held", []string{"deleted,path:held,links:0,batch_end:true"}},
			{"mv d/a d/b", []string{"renamed,path:d/b,old_path:d/a", "deleted,path:d/b,links:0,batch_end:true"}},
			{"mv d e; rm e/c", []string{
				"renamed,type:dir,size:1,path:e,old_path:d", "deleted,path:d/c,links:0,batch_end:true",
			}},
			{"mv x t; mv y x; mv t y", []string{
				"renamed,path:y,old_path:x", "renamed,path:x,old_path:y,batch_end:true",
			}},
			{"mv x t; mv t x; touch brief; rm brief; ln y z", nil},
			{"mv \xff s", []string{
				"renamed,type:symlink,size:6,path:s,old_path:\ufffd,old_path_base64:/w==,batch_end:true",
			}},
			{"rm e/b; rmdir e", []string{
				"deleted,type:dir,size:1,path:e,links:0", "deleted,path:e/b,links:0,batch_end:true",
			}},
		} {
			w.do(i%2, c.script)
			w.expect(c.want...)
		}
	})
}

// A comparison splits the names of an inode that has very many. The name that was made again then
// appears in its first part and in its last.
func TestManyLinksChange(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(0, "touch f; ln f again")
		w.expect()
		script := "rm again"
		for i := range 1100 {
			script += fmt.Sprint("; ln f ", i)
		}
		w.do(0, script+"; ln f again")
		w.expect()
	})
}

// expectFiles waits until all changes are stable, and compares the paths in the lines for files.
func (w *world) expectFiles(earlier []*Line, want string) {
	w.t.Helper()
	time.Sleep(time.Minute)
	var paths []string
	for _, l := range append(earlier, w.lines()...) {
		if l.Type == "file" {
			paths = append(paths, l.Path)
		}
	}
	slices.Sort(paths)
	if got := strings.Join(slices.Compact(paths), " "); got != want {
		w.t.Errorf("the lines name %q, want %q", got, want)
	}
}

func TestEachNewNameIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(0, "mkdir d; touch a; ln a b; ln a c")
		w.expectFiles(nil, "a b c")
		w.do(1, "ln a d/more")
		w.expectFiles(nil, "a d/more") // not all of its names again
		w.do(0, "touch x; ln x y; ln x z")
		w.expectFiles(nil, "x y z")

		// The feed has not reached the first name, and will deliver the second one.
		w.do(0, "touch d/first")
		early := w.lines()
		w.do(0, "ln d/first second")
		w.expectFiles(early, "d/first second")

		// A resumed follower, which starts before a link is stable.
		w.f = NewFollower(w, w, w.f.feed.next.Major, true)
		w.do(1, "ln a missed")
		w.do(0, "touch new; ln new unstable")
		w.expectFiles(w.lines(), "a b c d/more missed new unstable")

		w.do(0, "ln x in-gap")
		w.failReads(false)
		early = w.lines()
		w.vol.Meta.SetFault(nil)
		w.expectFiles(early, "in-gap x y z")
	})
}

// known is what a consumer knows: the inode of each path that it was told.
type known map[string]format.Ino

// apply follows the manual: all old paths of a batch are those before it.
func (k known) apply(t *testing.T, lines []*Line) {
	moved := map[string]string{} // to "" for a deletion
	for _, l := range lines {
		switch l.Changed {
		case "deleted":
			moved[l.Path] = ""
		case "renamed":
			moved[*l.OldPath] = l.Path
		default:
			if l.Changed == "gap" || len(moved) > 0 {
				t.Fatalf("%+v came within or instead of a batch", l)
			}
			k[l.Path] = l.Ino
		}
		if !l.BatchEnd {
			continue
		}
		before := maps.Clone(k)
		clear(k)
		for p, ino := range before {
			top := p
			for _, ok := moved[top]; !ok && top != "."; _, ok = moved[top] {
				top = path.Dir(top)
			}
			if top == "." {
				k[p] = ino
			} else if moved[top] != "" {
				k[moved[top]+p[len(top):]] = ino
			}
		}
		clear(moved)
	}
}

// Each path that the consumer knows exists, whatever happened between two views. In the end it
// knows each name.
func TestConsumerStaysRight(t *testing.T) {
	inWorld(t, func(w *world) {
		rng, k, last := rand.New(rand.NewPCG(2, 0)), known{}, uint64(0)
		some := func() string {
			return strings.Join([]string{"abc"[rng.IntN(3):][:1], "abcd"[rng.IntN(4):][:1], "a"}[:1+rng.IntN(3)], "/")
		}
		verbs := []string{"mkdir", "mkdir", "touch", "rm", "rmdir", "mv", "mv", "ln"}
		counts := map[string]int{}
		for round := range 60 {
			if round%20 == 10 {
				w.vol.ForceMerge()
			}
			w.must(w.mounts[rng.IntN(2)].Use(func(v *fs.Volume) error {
				for range 25 {
					command := verbs[rng.IntN(len(verbs))] + " " + some()
					if command[1] == 'v' || command[0] == 'l' {
						command += " " + some()
					}
					if err := run(v, command); errors.Is(err, syscall.EIO) {
						return err
					}
				}
				return v.Commit(root)
			}))
			if round%10 == 1 {
				time.Sleep(2 * time.Minute)
			}
			lines := w.lines()
			for _, l := range lines {
				if counts[l.Changed]++; l.Seq < last {
					t.Errorf("%+v came after %d", l, last)
				}
				last = l.Seq
			}
			k.apply(t, lines)
			delete(k, "")
			w.must(w.mounts[0].Use(func(v *fs.Volume) error {
				for p, ino := range k {
					if resolve(v, p) != ino {
						return fmt.Errorf("round %d: %s is not inode %d", round, p, ino)
					}
				}
				return nil
			}))
		}
		time.Sleep(time.Minute)
		k.apply(t, w.lines())
		now, err := w.Newest()
		w.must(err)
		c := now.Cursor()
		defer c.Close()
		r := newReader(now)
		defer r.close()
		for in := range c.Inodes(format.RootIno+1, format.Ino(format.MaxKeyU64)) {
			for p, err := range r.Paths(in.Ino) {
				if err != nil || k[string(p.Path)] != in.Ino {
					t.Errorf("the consumer does not know %s of inode %d: %v", p.Path, in.Ino, err)
				}
			}
		}
		if c.Err() != nil || counts["deleted"] < 10 || counts["renamed"] < 10 {
			t.Errorf("%v after only %v", c.Err(), counts)
		}
	})
}

// failReads makes the follower's reads of large blocks fail: those of the newest view, or the
// others.
func (w *world) failReads(newest bool) {
	synctest.Wait() // for the commits that follow an fsync
	current := map[int64]bool{}
	w.vol.Meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Opener == "watch" {
			current[op.Off] = true
		}
		return nil
	})
	now, err := w.Newest()
	w.must(err)
	_, err = now.Stable()
	w.must(err)
	roots := maps.Clone(current)
	c := now.Cursor()
	defer c.Close()
	for range c.Items(format.Key{}, format.KeyMax) {
	}
	w.vol.Meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Opener == "watch" && !roots[op.Off] && current[op.Off] == newest {
			return syscall.EIO
		}
		return nil
	})
}

func TestLostViewIsNeverSilent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(0, "touch a; touch b; touch c; touch d")
		w.expect()
		w.do(0, "rm a")
		w.failReads(false)
		w.expect("gap,type:,size:0,path:,reason:reused")
		w.vol.Meta.SetFault(nil)
		w.do(1, "rm b")
		w.expect("deleted,path:b,links:0,batch_end:true")

		w.f = NewFollower(w, w, 1, true)
		w.expect("gap,type:,size:0,path:,reason:resumed")
		w.do(1, "rm c")
		w.expect("deleted,path:c,links:0,batch_end:true")

		w.do(0, "rm d")
		w.failReads(true)
		if _, err := w.tryLines(); !errors.As(err, new(*view.Damage)) {
			t.Errorf("a damaged block gave %v", err)
		}
		w.vol.Meta.SetFault(nil)
	})
}

func TestDeletionOfTooLongPath(t *testing.T) {
	inWorld(t, func(w *world) {
		parent, dir, name := format.Ino(0), format.RootIno, strings.Repeat("n", 255)
		w.must(w.mounts[0].Use(func(v *fs.Volume) error {
			for range 257 {
				a, err := v.Mkdir(root, dir, name, 0o755)
				if err != nil {
					return err
				}
				v.Forget(a.Ino, 1)
				parent, dir = dir, a.Ino
			}
			return v.Commit(root)
		}))
		w.expect()
		w.must(w.mounts[0].Use(func(v *fs.Volume) error {
			return v.Rename(root, parent, name, format.RootIno, "up", 0)
		}))
		w.do(0, "touch f")
		w.expect("renamed,type:dir,size:0,path:up,old_path:,old_path_too_long:true,batch_end:true")
	})
}
