// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/tests/rig/simtest"
)

// EmptyKeys returns what empties the objects with a prefix.
func EmptyKeys(prefix string) func(*simtest.Store) {
	return func(s *simtest.Store) {
		for _, key := range s.Keys(prefix) {
			s.Remove(key) // an object cannot change while it has a lock
			s.SetBytes(key, nil)
		}
	}
}

// RemoveKeys returns what removes the objects with a prefix.
func RemoveKeys(prefix string) func(*simtest.Store) {
	return func(s *simtest.Store) {
		for _, key := range s.Keys(prefix) {
			s.Remove(key)
		}
	}
}

func addStrays(s *simtest.Store) {
	for _, key := range s.Keys("") {
		dir, name := path.Split(key)
		for _, stray := range []string{"@eaDir/" + name, name + "@SynoEAStream", "Thumbs.db", "x.json"} {
			s.SetBytes(dir+stray, []byte("{}"))
		}
	}
}

// LastKey returns the last key with a prefix that has a suffix in its plain form.
func LastKey(s *simtest.Store, prefix, suffix string) string {
	keys := slices.DeleteFunc(s.Keys(prefix),
		func(key string) bool { return !strings.HasSuffix(PlainKey(key), suffix) })
	return slices.Max(append(keys, "-"))
}

// ControlFaults are the mishaps of small files. The simulation restores past them too.
var ControlFaults = []struct {
	Name  string
	Spoil func(*simtest.Store)
}{
	{"strays", addStrays},
	{"empty marker", EmptyKeys(objects.Marker)},
	{"no marker", RemoveKeys(objects.Marker)},
	{"empty owners", EmptyKeys(destination.OwnersPrefix)},
	{"no owners", RemoveKeys(destination.OwnersPrefix)},
	{"no last owner", func(s *simtest.Store) { s.Remove(LastKey(s, destination.OwnersPrefix, "")) }},
	{"none", func(*simtest.Store) {}},
}

// Cost is what a command asks of the first store.
type Cost struct {
	Requests  int
	Listings  int // of all objects
	Summaries int // that are opened
}

// CostOf counts the requests of a process to the first destination from now on.
func CostOf(p *simtest.Process) *Cost {
	n, mu := new(Cost), new(sync.Mutex)
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Store == Store1 && c.Op != "store.Read" {
			mu.Lock()
			n.Requests++
			if c.Name == destination.ObjectsPrefix {
				n.Listings++
			}
			if c.Op == "store.Open" && strings.HasSuffix(PlainKey(c.Name), destination.SummarySuffix) {
				n.Summaries++
			}
			mu.Unlock()
		}
		return do()
	})
	return n
}

// Cost runs a command, and counts its requests.
func (h *Node) Cost(c Command) Cost {
	h.T.Helper()
	p := h.Process()
	n := CostOf(p)
	if err := FailureOf(RunIn(p, c)); err != nil {
		h.T.Fatal(err)
	}
	return *n
}

// LiveHeap returns the bytes in use after a collection of garbage.
func LiveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TakingOver is `init --take-over`, with or without --abandon.
func TakingOver(abandon bool) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		_, err := archive.InitIn(ctx, a.Env, nil, archive.Storage{}, true, abandon)
		return archive.Report{}, err
	}
}

// Snapshot copies both devices. The result mounts that copy, with the same destinations.
func (h *Node) Snapshot() func() *Node {
	h.Sync()
	synctest.Wait()
	boot := h.Vol.Snapshot()
	return func() *Node { return NewNode(h.T, h.Site, "copy of "+h.Name, boot()) }
}

// ExpectRefused runs commands that must fail with a text, and must change no destination.
func (h *Node) ExpectRefused(text string, commands ...Command) {
	h.T.Helper()
	keys := func() []string { return append(h.Site.Store(Store1).Keys(""), h.Site.Store(Store2).Keys("")...) }
	before := keys()
	for i, c := range commands {
		if err := FailureOf(h.Attempt(c)); !strings.Contains(fmt.Sprint(err), text) || !slices.Equal(keys(), before) {
			h.T.Fatalf("command %d returns %v, want %q; the keys %q were %q", i+1, err, text, keys(), before)
		}
	}
}

// RollBack returns a volume that was rolled back from ransomware, and a time before that struck.
func (w *World) RollBack(withDump bool) (*Node, time.Time) {
	for _, name := range []string{"home/thesis", "home/early", "home/sub/kept"} {
		w.WriteText(name, "good")
	}
	w.Run(RunNow)
	w.Remove("home/early")
	mount := w.Snapshot()
	w.Moment()
	w.WriteText("home/thesis", "more") // of the same size as the next version of the rolled-back volume
	w.WriteText("home/new/honest", "work")
	w.Run(RunNow)
	at := w.Moment()
	w.WriteText("home/thesis", "encrypted")
	for range 50 {
		w.WriteText("ransom", "pay")
		w.Sync()
	}
	w.Run(RunNow)
	if withDump {
		w.Run(Task("dump"))
	}
	w.Vol.Close()
	return mount(), at
}

// WholeSummary is a summary as earlier releases read and write it.
type WholeSummary struct {
	catalog.Summary
	Live    map[string]map[string]int64 `json:"live"`
	Covered map[string][]string         `json:"covered,omitempty"`
}

// StoredDump is a dump that a test takes apart.
type StoredDump struct {
	WholeSummary
	Lines []*container.Entry
	Extra []string // further lines
}

// Entry returns the entry with a path.
func (d *StoredDump) Entry(path string) *container.Entry {
	return d.Lines[slices.IndexFunc(d.Lines, func(e *container.Entry) bool { return e.Path() == path })]
}

// Drop removes the entry with a path, and returns it.
func (d *StoredDump) Drop(path string) *container.Entry {
	e := d.Entry(path)
	d.Lines = slices.DeleteFunc(d.Lines, func(other *container.Entry) bool { return other == e })
	return e
}

// AsRelease02 removes what release 0.2 did not write.
func (d *StoredDump) AsRelease02() {
	d.Covered, d.Unreadable, d.HasEarlier, d.End = nil, nil, false, time.Time{}
	for _, e := range d.Lines {
		for i := range e.Copies {
			e.Copies[i].Mtime = container.Time{}
		}
	}
}

// DumpLater makes a dump whose name follows those of the others.
func DumpLater(ctx context.Context, a *archive.Archive) (archive.Report, error) {
	time.Sleep(time.Second)
	return a.Task(ctx, "dump", archive.TaskOptions{})
}

// RewriteDump changes the dump of a store that has the last name.
func RewriteDump(t *testing.T, s *simtest.Store, edit func(*StoredDump)) {
	t.Helper()
	keys := s.Keys(destination.DumpsPrefix)
	key := strings.TrimSuffix(keys[len(keys)-1], catalog.EntriesSuffix)
	d := new(StoredDump)
	if err := json.Unmarshal(s.Bytes(key+catalog.SummarySuffix), &d.WholeSummary); err != nil {
		t.Fatal(err)
	}
	packed := bytes.NewReader(s.Bytes(key + catalog.EntriesSuffix))
	if err := catalog.DecodeDump(t.Context(), packed, d.Entries, func(e *container.Entry, err error) error {
		d.Lines = append(d.Lines, e)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	edit(d)
	var text []byte
	for _, e := range d.Lines {
		line, _ := json.Marshal(e)
		text = append(append(text, line...), '\n')
	}
	for _, line := range d.Extra {
		text = append(text, line+"\n"...)
	}
	d.Entries = int64(len(d.Lines) + len(d.Extra))
	summary, _ := json.Marshal(&d.WholeSummary)
	s.SetBytes(key+catalog.SummarySuffix, summary)
	s.SetBytes(key+catalog.EntriesSuffix, PackDump(text))
	s.Remove(destination.GuidesPrefix + d.ID)
}

// PackDump compresses the lines of a dump.
func PackDump(text []byte) []byte {
	var b bytes.Buffer
	z, _ := zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<16),
		zstd.WithEncoderLevel(zstd.SpeedFastest))
	_, _ = z.Write(text)
	_ = z.Close()
	return b.Bytes()
}

// RestoreRun is the outcome of a restore or an undelete.
type RestoreRun struct {
	*Node
	Report  archive.Report
	Err     error
	Log     string
	Indexes []string // the keys of the objects that were opened
}

// BeforeCall sees each call of a process, and can fail it.
type BeforeCall func(*simtest.Process, simtest.Call) error

// Watched runs fn in a process. The hook may be nil.
func Watched(h *Node, hook BeforeCall, fn func(*simtest.Process) (archive.Report, error)) *RestoreRun {
	p, run := h.Process(), &RestoreRun{Node: h}
	defer p.Kill()
	var mu sync.Mutex
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "store.Open" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
			mu.Lock()
			run.Indexes = append(run.Indexes, c.Name)
			mu.Unlock()
		}
		if hook != nil {
			if err := hook(p, c); err != nil {
				return err
			}
		}
		return do()
	})
	run.Report, run.Err = fn(p)
	slices.Sort(run.Indexes)
	run.Indexes = slices.Compact(run.Indexes)
	run.Log = p.Log()
	return run
}

// RestoreInto restores into the volume of a node, and watches the calls.
func RestoreInto(h *Node, hook BeforeCall, addresses ...string) *RestoreRun {
	return Watched(h, hook, func(p *simtest.Process) (archive.Report, error) {
		return archive.RestoreIn(p.Ctx, p.Env, addresses, time.Time{}, false)
	})
}

// ExpectFailures demands a number of files that have failed.
func (r *RestoreRun) ExpectFailures(n int64) *RestoreRun {
	r.T.Helper()
	if r.Err != nil || r.Report.Failed != n {
		r.T.Fatalf("%d failures and the error %v, want %d and none:\n%s", r.Report.Failed, r.Err, n, r.Log)
	}
	return r
}

// ExpectLogged demands a line of the log about a path.
func (r *RestoreRun) ExpectLogged(text, path string) {
	r.T.Helper()
	for line := range strings.Lines(r.Log) {
		if strings.Contains(line, text) && strings.Contains(line, path) {
			return
		}
	}
	r.T.Errorf("the log does not say %q of %s:\n%s", text, path, r.Log)
}

// ExpectNames compares the names in a directory, which spaces separate.
func (h *Node) ExpectNames(dir, want string) {
	h.T.Helper()
	names := slices.DeleteFunc(h.List(dir), func(name string) bool { return name == container.Dir })
	if got := strings.Join(names, " "); got != want {
		h.T.Errorf("%s has %q, want %q", dir, got, want)
	}
}

// ExpectAccess compares the mode and the owners of a file.
func (h *Node) ExpectAccess(name string, mode, uid, gid uint32) {
	h.T.Helper()
	if st := h.Stat(name); st.Mode&0o7777 != mode || st.UID != uid || st.GID != gid {
		h.T.Errorf("%s has mode %o and owner %d:%d, want %o and %d:%d",
			name, st.Mode&0o7777, st.UID, st.GID, mode, uid, gid)
	}
}

// ExpectTexts recalls files. Its arguments are names and their contents in turn.
func (h *Node) ExpectTexts(pairs ...string) {
	h.T.Helper()
	h.Run(Stage("."))
	for pair := range slices.Chunk(pairs, 2) {
		h.ExpectData(pair[0], []byte(pair[1]))
	}
}

// WriteText writes a file a second after the last one, so that their times differ.
func (h *Node) WriteText(name, text string) {
	time.Sleep(time.Second)
	h.Write(name, []byte(text))
}

// Lagging gives copy2 new data only after a week.
func (w *World) Lagging() {
	w.EditPolicy(`"copy2", age = "4m"`, `"copy2", age = "7d"`, `"copy1", age = "4m"`, `"copy1", age = "0"`)
}

// WatchUndelete undeletes a path, and watches the calls.
func (h *Node) WatchUndelete(name string, hook BeforeCall) *RestoreRun {
	return Watched(h, hook, func(p *simtest.Process) (archive.Report, error) { return RunIn(p, Undelete(name)) })
}

// UndeleteList returns what an undelete prints.
func (h *Node) UndeleteList(name string, dryRun bool) (paths []string) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Undelete(ctx, Mounted(name), dryRun, func(path string) { paths = append(paths, path) })
	})
	return paths
}

const (
	AccessACLName  = "system.posix_acl_access"
	DefaultACLName = "system.posix_acl_default"
)

// Moment returns a time between all that has happened and all that follows.
func (h *Node) Moment() time.Time {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return h.Mount.Now()
}

// UndeleteAt is `undelete --at --to`.
func UndeleteAt(name string, at time.Time, to string) Command {
	if to != "" {
		to = Mounted(to)
	}
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.UndeleteAt(ctx, Mounted(name), at, to, false, func(string) {})
	}
}

// Versions is `versions`, which leaves its result in a list.
func Versions(name string, list *[]*archive.Version) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Versions(ctx, Mounted(name), func(v *archive.Version) { *list = append(*list, v) })
	}
}

// RestoreAt is `restore --at` into the volume of the node.
func (h *Node) RestoreAt(at time.Time, takeOver bool) (archive.Report, error) {
	p := h.Process()
	defer p.Kill()
	return archive.RestoreIn(p.Ctx, p.Env, []string{Store1, Store2}, at, takeOver)
}

// MayRead reports whether the modes on a path let a user without groups read a file. The simulated
// mount checks no permissions.
func (h *Node) MayRead(uid uint32, name string) bool {
	h.T.Helper()
	for want := uint32(4); name != "."; name, want = path.Dir(name), 1 {
		st := h.Stat(name)
		if st.UID == uid {
			want <<= 6
		}
		if st.Mode&want == 0 {
			return false
		}
	}
	return true
}
