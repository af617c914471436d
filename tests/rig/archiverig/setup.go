// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/archive/sealed"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// readingCalls are the only calls that a dry run may make. A view begins with a commit, which
// only writes what other programs have changed.
var readingCalls = strings.Fields(`Keep Batch Commit OpenView StableSeq Changed Allocated Search Waiting QuotaRules
	Stat Peek Attrs Names Path Xattrs Extents Lookup ReadDir Readlink GetXattr ReadFile ReadOnline
	store.Open store.Read store.Stat store.List temp.Create`)

// AllowOnlyReads makes the test fail if a process calls anything else.
func (h *Node) AllowOnlyReads(p *simtest.Process) {
	p.SetHook(func(c simtest.Call, do func() error) error {
		if !slices.Contains(readingCalls, c.Op) {
			h.T.Errorf("a dry run makes the call %+v", c)
		}
		return do()
	})
}

// DryRun runs a command with --dry-run.
func (h *Node) DryRun(fn func(context.Context, *archive.DryRun) (archive.Preview, error)) archive.Preview {
	h.T.Helper()
	p := h.Process()
	defer p.Kill()
	h.AllowOnlyReads(p)
	d, err := archive.OpenDryRunIn(p.Env)
	if err != nil {
		h.T.Fatal(err)
	}
	preview, err := fn(p.Ctx, d)
	if err != nil {
		h.T.Fatal(err)
	}
	return preview
}

// ExpectForeseen fails unless a real run has had the counts of its dry run.
func (h *Node) ExpectForeseen(p archive.Preview, actual archive.Report, err error) {
	h.T.Helper()
	actual.Time = p.Time
	actual.Error = p.Error
	if err != nil || actual != p.Report {
		h.T.Fatalf("the dry run gives %+v, and the real one %+v, %v", p, actual, err)
	}
}

// RepackAsForeseen makes a dry run and then the real repack, which must agree.
func (h *Node) RepackAsForeseen(o archive.TaskOptions) archive.Preview {
	h.T.Helper()
	p := h.DryRun(func(ctx context.Context, d *archive.DryRun) (archive.Preview, error) { return d.Repack(ctx, o) })
	r, err := h.Attempt(func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Task(ctx, "repack", o)
	})
	h.ExpectForeseen(p, r, err)
	return p
}

// ExpectPreview compares the counts of a dry run.
func (h *Node) ExpectPreview(p archive.Preview, files, objects, failed, unchecked int64) {
	h.T.Helper()
	if p.Files != files || p.Objects != objects || p.Failed != failed || p.Unchecked != unchecked {
		h.T.Fatalf("got %+v, want %d files, %d objects, %d failures and %d unchecked files",
			p, files, objects, failed, unchecked)
	}
}

// TryInit runs `init`.
func (h *Node) TryInit(takeOver bool, addresses ...string) error {
	p := h.Process()
	defer p.Kill()
	_, err := Initialize(p.Ctx, p.Env, addresses, takeOver)
	return err
}

// LoseState removes the state directory, as a daemon of release 0.2 lets root do.
func (h *Node) LoseState() {
	h.RemoveXattr(container.Dir, state.NotePrefix+"id")
	h.Remove(container.Dir)
	h.Sync()
}

// PolicyInForce returns the policy that a new process uses.
func (h *Node) PolicyInForce() (p *policy.Policy) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *archive.Archive) (archive.Report, error) {
		p = a.Dir.Policy()
		return archive.Report{}, nil
	})
	return p
}

// TryFaults returns what health finds.
func (h *Node) TryFaults() ([]archive.Fault, error) {
	p := h.Process()
	defer p.Kill()
	faults, _, err := archive.FaultsIn(p.Ctx, p.Env)
	return faults, err
}

// Faults returns a line for each fault, with its code, message and detail.
func (h *Node) Faults() (lines []string) {
	h.T.Helper()
	faults, err := h.TryFaults()
	if err != nil {
		h.T.Fatal(err)
	}
	for _, f := range faults {
		lines = append(lines, f.Code+" "+f.Message+" "+f.Detail)
	}
	return lines
}

// LinesMatch wants one line for each text, in order. The line has the parts of the text, which *
// separates.
func LinesMatch(lines []string, want ...string) bool {
	return slices.EqualFunc(lines, want, func(line, text string) bool {
		return !slices.ContainsFunc(strings.Split(text, "*"),
			func(part string) bool { return !strings.Contains(line, part) })
	})
}

// ExpectFaults compares the faults with one pattern each.
func (h *Node) ExpectFaults(want ...string) {
	h.T.Helper()
	if got := h.Faults(); !LinesMatch(got, want...) {
		h.T.Fatalf("%s has the faults %q, want %q", h.Name, got, want)
	}
}

// AwaitFaults is [Node.ExpectFaults] that waits for them.
func (h *Node) AwaitFaults(limit time.Duration, want ...string) {
	h.T.Helper()
	for start := time.Now(); !LinesMatch(h.Faults(), want...) && time.Since(start) < limit; {
		time.Sleep(time.Second)
	}
	h.ExpectFaults(want...)
}

var (
	Compressed = sealed.Form{Compress: true}
	Encrypted  = sealed.Form{Encrypt: true}
	BothForms  = sealed.Form{Compress: true, Encrypt: true}
)

// Initialize is `init` in a given process.
func Initialize(ctx context.Context, e *env.Env, addresses []string, takeOver bool) (string, error) {
	return InitializeWith(ctx, e, addresses, takeOver, archive.Storage{})
}

// InitializeWith is [Initialize] for compressed or encrypted destinations.
func InitializeWith(
	ctx context.Context, e *env.Env, addresses []string, takeOver bool, s archive.Storage,
) (string, error) {
	return archive.InitIn(ctx, e, addresses, s, takeOver, false)
}

// PlainKey returns a key without the suffixes of compression and encryption.
func PlainKey(key string) string { return strings.TrimSuffix(strings.TrimSuffix(key, ".age"), ".zst") }

// WithKeys is a process that was given a key file, unless keys is nil.
func (h *Node) WithKeys(keys *sealed.Ring) *simtest.Process {
	p := h.Process()
	p.Env.Keys = keys
	return p
}

// InitStorage runs `init` in a process that has keys.
func (h *Node) InitStorage(keys *sealed.Ring, s archive.Storage, addresses ...string) error {
	p := h.WithKeys(keys)
	defer p.Kill()
	_, err := InitializeWith(p.Ctx, p.Env, addresses, false, s)
	return err
}

// InitSaving runs an init that must succeed, and returns the keys that it has saved.
func (h *Node) InitSaving(s archive.Storage, addresses ...string) *sealed.Ring {
	h.T.Helper()
	s.SaveKey = filepath.Join(h.T.TempDir(), "key")
	err := h.InitStorage(nil, s, addresses...)
	keys, readErr := sealed.ReadRing(s.SaveKey)
	if err != nil || readErr != nil {
		h.T.Fatalf("init: %v, %v", err, readErr)
	}
	return keys
}

// RestoreWithKeys restores in a process that has keys.
func (h *Node) RestoreWithKeys(keys *sealed.Ring, takeOver bool, addresses ...string) (archive.Report, error) {
	p := h.WithKeys(keys)
	defer p.Kill()
	return archive.RestoreIn(p.Ctx, p.Env, addresses, time.Time{}, takeOver)
}

// BareWorld returns a volume without an archive.
func BareWorld(t testing.TB) *World {
	site := simtest.NewSite(t)
	site.PieceSize = 8 << 10
	return &World{NewNode(t, site, "first", testvolume.New(t, testvolume.Options{})), site.Store(Store1),
		site.Store(Store2)}
}

// NewSealedWorld is newWorld for destinations with forms, of which one must be encrypted.
func NewSealedWorld(t testing.TB, form1, form2 sealed.Form) (*World, *sealed.Ring) {
	w := BareWorld(t)
	text := []byte(policy.New([]string{Store1, Store2}) + "[storage]\n")
	for i, form := range []sealed.Form{form1, form2} {
		text = fmt.Appendf(text, "copy%d = { compress = %t, encrypt = %t }\n", i+1, form.Compress, form.Encrypt)
	}
	w.Write(simtest.PolicyFile, text)
	return w, w.InitSaving(archive.Storage{})
}

// SimulateSealed runs a test with the one destination store2, which is compressed and encrypted.
func SimulateSealed(t *testing.T, test func(t *testing.T, w *World, keys *sealed.Ring)) {
	synctest.Test(t, func(t *testing.T) {
		w := BareWorld(t)
		test(t, w, w.InitSaving(archive.Storage{Compress: true, Encrypt: true}, Store2))
	})
}

// ExpectErrorText demands an error that has a text.
func ExpectErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
		t.Fatalf("got the error %v, want one line with %q", err, want)
	}
}

// ExpectRestored restores into a new volume, and compares its files.
func (h *Node) ExpectRestored(keys *sealed.Ring, files map[string][]byte, addresses ...string) *Node {
	h.T.Helper()
	restored := h.EmptyVolume("restored")
	if err := FailureOf(restored.RestoreWithKeys(keys, true, addresses...)); err != nil {
		h.T.Fatal(err)
	}
	restored.Run(Stage("."))
	for name, data := range files {
		restored.ExpectData(name, data)
	}
	return restored
}

// Released makes a released file, in an object of its own, for each name. The first letter of a
// name is the user: a is 1, and b is 2.
func (w *World) Released(names ...string) {
	w.EditPolicy("files = 50000", "files = 1")
	for _, name := range names {
		w.Write(name, Contents(name, 1000))
		w.Chown(name, uint32(name[0]-'a'+1), 100)
		w.Chmod(name, 0o600)
	}
	w.Run(RunNow, Release("."))
}

// SearchBy is the search of a user whose only group has the same number.
func SearchBy(uid uint32, op, path string, at time.Time, to string, found *SearchResult) Command {
	return func(ctx context.Context, a *archive.Archive) (_ archive.Report, err error) {
		s := &users.Search{Mount: []byte("/view"), Path: []byte(path), At: at, To: []byte(to)}
		*found, err = a.SearchAs(ctx, uid, []uint32{uid}, op, s)
		return found.Report, err
	}
}

// Ask returns all that user 1 learns from a search.
func (h *Node) Ask(op, path string, at time.Time, to string) string {
	var f SearchResult
	_, err := h.Attempt(SearchBy(1, op, path, at, to, &f))
	return fmt.Sprintf("files=%d failed=%d %s %v %s %s %v", f.Report.Files, f.Report.Failed, f.Made, f.Versions,
		f.Log, f.Report.Error, err)
}

// ExpectAnswer demands that the answer to a user has some parts, and not the word "secret".
func (h *Node) ExpectAnswer(got string, parts ...string) {
	h.T.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) || strings.Contains(got, "secret") {
			h.T.Errorf("want %q and no secret in: %s", part, got)
		}
	}
}

// Give makes files, and directories for names that end with a slash.
func (h *Node) Give(uid, mode uint32, names ...string) {
	for _, name := range names {
		name, isDir := strings.CutSuffix(name, "/")
		if isDir {
			h.Mkdir(name)
		} else {
			h.Write(name, Contents(name, 1000))
		}
		h.Chown(name, uid, uid)
		h.Chmod(name, mode)
	}
}

// BackUpAndRemove returns a time at which the archive knew the names.
func (h *Node) BackUpAndRemove(names ...string) time.Time {
	h.Run(RunNow, Task("dump"))
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	for _, name := range names {
		h.Remove(name)
	}
	return time.Now()
}

// NoTime stands for a command without --at.
var NoTime time.Time

// SearchResult is the answer to a search of a user.
type SearchResult = users.Found[*archive.Version, archive.Report]
