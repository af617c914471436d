// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/archive"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// migration has random users on a real directory and on the volume. What it expects comes only from
// that directory and from what its users have done. Each new content has a size of its own.
type migration struct {
	*Node
	nas  hostNAS
	rng  *rand.Rand
	size int

	written map[int64]bool  // the sizes of the files that users have written on the volume, and still want
	edited  map[int64]bool  // the sizes of the contents that they have overwritten
	removed map[int64]bool  // those from which they have taken a name
	made    map[string]bool // the names that they have made
}

func (m *migration) pick(list ...string) string { return list[m.rng.IntN(len(list))] }

func (m *migration) dir() string { return m.pick("d", "e", "d/s", "x") }

func (m *migration) name() string {
	return path.Join(m.pick(".", m.dir(), m.dir()), m.pick("a", "b", "c", "x"))
}

func (m *migration) newData() []byte {
	m.size++
	return Contents("", m.size)
}

// changeSource ignores errors, since a random name may be missing or a directory.
func (m *migration) changeSource() {
	name, other, op := m.name(), m.name(), m.rng.IntN(14)
	from, to := m.nas.path(name), m.nas.path(other)
	_ = os.MkdirAll(filepath.Dir(to), 0o755)
	info, err := os.Stat(from)
	switch {
	case err != nil || info.IsDir() || op < 2:
		op = 0
		_ = os.WriteFile(to, m.newData(), 0o644)
	case op < 4:
		_ = os.Remove(from)
	case op == 4:
		_ = os.Rename(from, to)
	case op < 8:
		_ = os.Remove(to)
		_ = os.Link(from, to)
	case op == 8:
		_ = os.Chmod(from, info.Mode()^0o040)
	case op == 9:
		m.nas.bump(name, nil)
	case op == 10:
		m.nas.bump(name, Contents(fmt.Sprint(m.rng.Int()), int(info.Size())))
	case op == 11:
		name = m.dir()
		_ = os.RemoveAll(m.nas.path(name))
	default:
		name = m.dir()
		other = m.dir()
		_ = os.RemoveAll(m.nas.path(other))
		_ = os.Rename(m.nas.path(name), m.nas.path(other))
	}
	m.T.Log("source:", op, name, other, m.size)
}

// files returns the files of the volume below a directory of the import.
func (m *migration) files(dir string) map[string]client.Attrs {
	found := make(map[string]client.Attrs)
	for _, base := range m.List(path.Join("old", dir)) {
		name := path.Join(dir, base)
		if st := m.Stat("old/" + name); st.Type() == unix.S_IFDIR {
			maps.Copy(found, m.files(name))
		} else {
			found[name] = st
		}
	}
	return found
}

func (m *migration) changeVolume() {
	files, name, other, op := m.files("."), m.name(), m.name(), m.rng.IntN(5)
	st, exists := files[name]
	_, isTaken := files[other]
	m.T.Log("volume:", op, name, other, st.Size, m.size)
	_ = m.Try(func(u simtest.User) {
		switch {
		case op < 2 && st.Offline == 0 && (exists || op == 0):
			u.Write("old/"+name, m.newData())
			m.written[int64(m.size)] = true
			m.edited[st.Size] = true
			m.made[name] = m.made[name] || !exists
			delete(m.written, st.Size)
		case !exists:
		case op == 2:
			m.remove(name, st.Size)
		case op == 3 && !isTaken:
			u.Rename("old/"+name, "old/"+other)
			m.removed[st.Size] = true
			m.made[other] = true
		default:
			u.Chown("old/"+name, st.UID, 4242)
		}
	})
}

func (m *migration) remove(name string, size int64) {
	m.Remove("old/" + name)
	m.removed[size] = true
	delete(m.written, size)
}

// importOnce lets the users work during an import unless isQuiet is set, and may then disturb it.
func (m *migration) importOnce(isQuiet bool) {
	q := ImportOptions{Address: m.nas.dir, Delete: m.rng.IntN(3) > 0, DeleteAbsent: m.rng.IntN(6) == 0}
	p, calls, blow := m.Process(), m.rng.IntN(120), m.rng.IntN(4)
	m.T.Logf("import: quiet %v, delete %v, blow %d at %d", isQuiet, q.Delete || q.DeleteAbsent, blow, calls)
	p.SetHook(func(c simtest.Call, do func() error) error {
		if isQuiet || p.Dead() || !strings.Contains(simtest.Callers(30), "restore/import") {
			return do()
		}
		switch m.rng.IntN(40) {
		case 0:
			m.changeSource()
		case 1, 2:
			m.changeVolume()
		}
		calls--
		if calls == 0 && blow == 0 {
			return syscall.EIO
		} else if calls == 0 && blow < 3 {
			p.Kill()
			return simtest.ErrKilled
		}
		return do()
	})
	_, err := RunIn(p, Importing(q, nil))
	if err != nil && isQuiet {
		m.T.Fatal(err)
	}
	m.T.Log("import: result:", err, p.Log())
}

// settle does what an administrator would.
func (m *migration) settle() {
	for _, d := range m.Reconcile(ReconcileOptions{}) {
		if name, ok := strings.CutPrefix(d, "damaged "); ok { // the source has lost the data before its first copy
			ino := m.Stat("old/" + name).Ino
			for name, st := range m.files(".") {
				if st.Ino == ino {
					if info, err := os.Stat(m.nas.path(name)); err == nil && info.Size() == st.Size &&
						!m.removed[st.Size] && !slices.Contains(m.Reconcile(ReconcileOptions{}), "conflict "+name) {
						m.T.Fatalf("%s cannot be read, although the source has it", name)
					}
					m.remove(name, st.Size)
				}
			}
		}
	}
	_, _ = m.Attempt(func(ctx context.Context, a *Archive) (Report, error) { // there may be nothing to settle
		_, err := a.Reconcile(ctx, ReconcileOptions{Keep: true, GiveUp: true}, func(Difference) {})
		return Report{}, err
	})
}

// checkIfFree takes the source away if the status allows that, and compares it with the volume.
func (m *migration) checkIfFree() bool {
	files, sizes := m.files("."), make(map[int64]bool)
	for _, st := range files {
		sizes[st.Size] = true
	}
	for size := range m.written {
		if !sizes[size] {
			m.T.Fatalf("a user has lost the file with %d bytes", size)
		}
	}
	status := m.Sources()[0]
	if !status.CanSwitchOff {
		return false
	}
	named, off := m.Reconcile(ReconcileOptions{}), m.nas.dir+".off"
	m.nas.ok(os.Rename(m.nas.dir, off))
	m.Run(Stage("."))
	joined := make(map[int64]format.Ino)
	m.nas.ok(fs.WalkDir(os.DirFS(off), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		want, err := os.ReadFile(off + "/" + name)
		info, _ := e.Info()
		st, size := files[name], info.Size()
		delete(files, name)
		switch {
		case slices.Contains(named, "settled "+name) && status.Differences.Settled > 0:
		case slices.Contains(named, "deleted "+name) && status.Differences.Deleted > 0 && m.removed[size]:
		case m.edited[size], m.removed[size] && sizes[size]:
		case st.Size != size || !bytes.Equal(m.Read("old/"+name), want):
			m.T.Fatalf("%s has other data, %d bytes of %d; the status names %q", name, st.Size, size, named)
		case st.Mode&0o777 != uint32(info.Mode()) || !st.Modified().Equal(info.ModTime()):
			m.T.Fatalf("%s is %+v, want %v and %v", name, st, info.Mode(), info.ModTime())
		case cmp.Or(joined[size], st.Ino) != st.Ino:
			m.T.Fatalf("%s is split from its other names", name)
		default:
			joined[size] = st.Ino
		}
		return err
	}))
	for name := range files {
		if !m.made[name] && !slices.Contains(named, "settled "+name) {
			m.T.Fatalf("%s is stale; the status names %q", name, named)
		}
	}
	m.nas.ok(os.Rename(off, m.nas.dir))
	return true
}

func (m *migration) round() {
	for range 3 {
		for range m.rng.IntN(8) {
			m.changeSource()
		}
		for range m.rng.IntN(4) {
			m.changeVolume()
		}
		m.checkIfFree()
		m.importOnce(false)
		if m.rng.IntN(2) == 0 {
			_, _ = m.Attempt(RunNow) // a file may have changed at the source
		}
		m.checkIfFree()
	}
	m.importOnce(true)
	_, _ = m.Attempt(RunNow)
	if m.checkIfFree() {
		return
	}
	m.settle()
	m.Run(RunNow)
	if !m.checkIfFree() {
		m.T.Fatalf("a quiet source stays needed: %+v, %q", m.Sources(), m.Reconcile(ReconcileOptions{}))
	}
}

func TestImportModel(t *testing.T) {
	for _, seed := range testenv.Seeds(t, testenv.Size(20, 1)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				m := &migration{
					Node: w.Node, nas: newHostNAS(t, "README"), rng: rand.New(rand.NewPCG(seed, 0)), size: 100,
					written: map[int64]bool{}, edited: map[int64]bool{}, removed: map[int64]bool{},
					made: map[string]bool{},
				}
				for range 30 {
					m.changeSource()
				}
				m.importOnce(true)
				for round := range 4 {
					if round == 2 {
						m.Run(Task("dump"))
						m.Node = m.Restore(true, Store1, Store2)
						t.Log("restored")
					}
					m.round()
				}
			})
		})
	}
}

// TestImportInterrupted stops a run that adds, replaces and removes at each of its changes. The
// source then gets its vanished file back, and loses its new one.
func TestImportInterrupted(t *testing.T) {
	testenv.Slow(t)
	writes := []string{"Rename", "Remove", "Mknod", "Recreate", "SetHidden", "RemoveHidden", "SetXattr", "Commit"}
	for _, blow := range []string{"kill", "device", "power"} {
		isReached := true
		for at := 1; isReached; at++ {
			Simulate(t, func(t *testing.T, w *World) {
				nas := newHostNAS(t, "changed", "d/gone", "same")
				run := Importing(ImportOptions{Address: nas.dir, Delete: true}, nil)
				w.Run(run, RunNow)
				w.Chmod("old/changed", 0o600)
				w.Sync()
				nas.write("changed", Contents("changed", 200))
				nas.write("new", Contents("new", 100))
				nas.ok(os.Rename(nas.path("d"), nas.path("../d")))
				p, h, calls := w.Process(), w.Node, new(atomic.Int64)
				p.SetHook(func(c simtest.Call, do func() error) error {
					if slices.Contains(writes, c.Op) && int(calls.Add(1)) == at-2 {
						w.Sync()
					}
					if int(calls.Load()) < at {
						return do()
					}
					if blow != "device" {
						p.Kill()
					}
					return syscall.EIO
				})
				_, _ = RunIn(p, run)
				isReached = int(calls.Load()) >= at
				if blow == "power" {
					w.Vol.PowerCut()
					h = w.Another("second")
					time.Sleep(SimLease)
				}
				nas.ok(os.Rename(nas.path("../d"), nas.path("d")), os.Remove(nas.path("new")))
				h.Run(run)
				h.ExpectVerdict(true)
				got := (&migration{Node: h}).files(".")
				st := got["changed"]
				if len(got) != 3 || got["d/gone"].Size != 100 || st.Size != 200 || st.Mode&0o77 != 0 {
					t.Fatalf("after %s at change %d the files are %+v", blow, at, got)
				}
			})
		}
	}
}
