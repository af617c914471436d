// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// hostNAS is a source that is a real directory.
type hostNAS struct {
	t   testing.TB
	dir string
}

func newHostNAS(t testing.TB, names ...string) hostNAS {
	n := hostNAS{t, t.TempDir() + "/nas" + simtest.HostSuffix}
	for _, name := range names {
		n.write(name, Contents(name, 100))
	}
	return n
}

func (n hostNAS) path(name string) string { return filepath.Join(n.dir, name) }

func (n hostNAS) ok(errs ...error) {
	n.t.Helper()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatal(err)
	}
}

func (n hostNAS) write(name string, data []byte) {
	n.ok(os.MkdirAll(filepath.Dir(n.path(name)), 0o755), os.WriteFile(n.path(name), data, 0o644))
}

// bump gives a file a new ctime, and new data unless that is nil. Its mtime stays.
func (n hostNAS) bump(name string, data []byte) {
	var before, now unix.Stat_t
	n.ok(unix.Stat(n.path(name), &before))
	if data != nil {
		n.write(name, data)
	}
	for now = before; now.Ctim == before.Ctim; {
		n.ok(unix.UtimesNano(n.path(name), []unix.Timespec{before.Atim, before.Mtim}), unix.Stat(n.path(name), &now))
	}
}

// TestInterruptedReconcile fails after the records were settled, and before they were counted.
func TestInterruptedReconcile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "kept", "other")
		w.Run(Importing(ImportOptions{}, nil), Stage("."))
		w.Write("old/kept", []byte("mine"))
		w.FillNAS(200, "kept")
		w.Run(Importing(ImportOptions{}, nil))
		p, keep := w.Process(), ReconcileOptions{Keep: true}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetXattr" && strings.HasSuffix(c.Name, ".summary") {
				return syscall.EIO
			}
			return do()
		})
		if _, err := RunIn(p, func(ctx context.Context, a *Archive) (Report, error) {
			_, err := a.Reconcile(ctx, keep, func(Difference) {})
			return Report{}, err
		}); !errors.Is(err, syscall.EIO) {
			t.Fatalf("the first command gives %v, want EIO", err)
		}
		w.ExpectVerdict(false, "settled kept")
		w.Reconcile(keep)
		w.ExpectVerdict(true, "settled kept")
	})
}

func TestImportConflicts(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "kept", "taken", "owned", "deleted")
		w.Run(Importing(ImportOptions{}, nil), Stage("."))
		w.Write("old/kept", []byte("mine"))
		w.Write("old/taken", []byte("mine"))
		w.Chown("old/owned", 7, 8)
		w.Chmod("old/owned", 0o600)
		w.Remove("old/deleted")
		w.ExpectVerdict(true, "deleted deleted")
		w.FillNAS(200, "kept", "taken", "owned")
		w.ExpectVerdict(false, "changed /mnt/old", "deleted deleted")
		w.Site.Store(OldNAS).Set(simtest.Condition{Down: true})
		expectDependants(w.Node, 0, false)
		w.Site.Store(OldNAS).Set(simtest.Condition{})
		expectImport(w.Node, ImportOptions{Again: true}, ImportReport{Files: 2, Replaced: 1, Skipped: 2})
		w.ExpectVerdict(false, "conflict kept", "conflict taken")
		w.Reconcile(ReconcileOptions{Keep: true, Paths: []string{Mounted("old/kept")}})
		expectImport(w.Node, ImportOptions{Take: []string{"taken"}}, ImportReport{Files: 1, Replaced: 1, Unchanged: 2})
		w.ExpectVerdict(true, "settled kept")
		w.FillNAS(300, "kept", "owned")
		w.Run(Importing(ImportOptions{}, nil))
		w.ExpectVerdict(false, "conflict kept")
		w.ExpectData("old/kept", []byte("mine"))
		if st := w.Stat("old/owned"); st.Size != 300 || st.UID != 7 || st.GID != 8 || st.Mode&0o777 != 0o600 {
			t.Errorf("the file with another owner is %+v", st)
		}
	})
}

func TestImportListsAddUp(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := w.FillNAS(100, "a", "b", "c", "d", "e")
		expectImport(w.Node, ListOf("path,size\n"), ImportReport{})
		w.Reconcile(ReconcileOptions{GiveUp: true, Paths: []string{Mounted("old/e")}})
		expectImport(w.Node, ListOf("path,size\na,100\nb,0\nc,1,2\n"), ImportReport{Files: 1, Failed: 2})
		expectImport(w.Node, ListOf("path\nd\n"), ImportReport{Files: 1})
		w.ExpectVerdict(false, "failed /mnt/old", "failed b", "settled e", "unlisted b", "unlisted c")
		expectImport(w.Node, ListOf("path,size\na,100\nb,100\nc,100\n"), ImportReport{Files: 2, Unchanged: 1})
		w.ExpectVerdict(true, "settled e")
		nas.Remove("d")
		expectImport(w.Node, ImportOptions{List: ListOf("path,key\na,e\n").List, Delete: true},
			ImportReport{Files: 1, Replaced: 1, Skipped: 1, Removed: 1})
		w.ExpectVerdict(false, "hidden a")
		expectImport(w.Node, ListOf("path,key\nfirst,a\n"), ImportReport{Files: 1})
		w.ExpectVerdict(true)
	})
}

func TestImportOfNothing(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "d/a")
		expectImport(w.Node, ImportOptions{Exclude: []string{"*"}}, ImportReport{Excluded: 1})
		w.ExpectVerdict(false, "excluded d")
		w.Run(Importing(ImportOptions{}, nil))
		w.Remove("old/d/a")
		w.ExpectVerdict(false, "deleted d/a")
	})
}

func TestImportTarsWithOneName(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := w.FillNAS(100, "README")
		for _, name := range []string{"1", "2"} {
			var b bytes.Buffer
			out := tar.NewWriter(&b)
			_ = out.WriteHeader(&tar.Header{Name: "./out", Size: 100, Mode: 0o644})
			_, _ = out.Write(Contents(name, 100))
			_ = out.Close()
			nas.SetBytes(name+".tar", b.Bytes())
		}
		expectImport(w.Node, ImportOptions{Tar: true}, ImportReport{Files: 1, Skipped: 2})
		w.ExpectVerdict(false, "hidden out", "skipped README")
		w.Reconcile(ReconcileOptions{GiveUp: true, Kind: "skipped"})
		second := nas.Bytes("2.tar")
		nas.Remove("2.tar")
		expectImport(w.Node, ImportOptions{Tar: true}, ImportReport{Skipped: 1})
		w.ExpectVerdict(false, "conflict out", "settled README")
		nas.SetBytes("2.tar", second)
		own := ImportOptions{TarDirs: true, Delete: true}
		expectImport(w.Node, own, ImportReport{Files: 2, Removed: 1})
		w.ExpectVerdict(true, "settled README")

		// Neither another form of import nor a broken tar file removes a member.
		expectImport(w.Node, ImportOptions{Delete: true, Exclude: []string{"*.tar"}},
			ImportReport{Files: 1, Excluded: 2})
		nas.SetBytes("1.tar", []byte("broken"))
		expectImport(w.Node, own, ImportReport{Unchanged: 1, Failed: 1})
		w.Run(Stage("."))
		w.ExpectData("old/1/out", Contents("1", 100))
		w.ExpectData("old/2/out", Contents("2", 100))
	})
}

// forgetfulSource leaves a key out of its listing.
type forgetfulSource struct {
	source.Source
	key string
}

func (s forgetfulSource) List(ctx context.Context, fn func(*source.Object) error) error {
	return s.Source.List(ctx, func(o *source.Object) error {
		if o.Key == s.key {
			return nil
		}
		return fn(o)
	})
}

func TestImportDeleteSpares(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		spared := []string{"chmod", "covered", "excluded", "kept", "racing", "shared/f", "written"}
		nas := w.FillNAS(100, append(spared, "d/e/gone", "forgotten", "stays")...)
		w.Run(Importing(ImportOptions{}, nil), Stage("."))
		for _, name := range append(spared, "d/e/gone") {
			nas.Remove(name)
		}
		w.Chmod("old/chmod", 0o600)
		w.Rename("old/stays", "old/covered")
		w.WriteAt("old/written", []byte("x"), 0)
		w.Rename("old/shared/f", "old/shared/g")
		expectImport(w.Node, ImportOptions{}, ImportReport{Unchanged: 2, Vanished: 9})
		w.Reconcile(ReconcileOptions{Keep: true, Paths: []string{Mounted("old/kept")}})
		q := ImportOptions{Delete: true, Exclude: []string{"excluded"}, DryRun: true}
		expectImport(w.Node, q, ImportReport{Unchanged: 2, Vanished: 3, Removed: 4})

		p := w.Process()
		open := p.Env.OpenSource
		p.Env.OpenSource = func(ctx context.Context, address string, opts objects.Options) (source.Source, error) {
			s, err := open(ctx, address, opts)
			return forgetfulSource{s, "forgotten"}, err
		}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "racing" {
				w.WriteAt("old/racing", []byte("x"), 0)
			}
			return do()
		})
		q.DryRun = false
		r, err := RunIn(p, Importing(q, nil))
		got := strings.Join(slices.Sorted(slices.Values(w.List("old"))), " ")
		if err != nil || r.Failed != 1 || got != "chmod covered excluded forgotten kept racing shared written" {
			t.Errorf("%+v, %v; the directory has %s", r, err, got)
		}
	})
}

func TestImportDeleteDoubtsOtherStorage(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, strings.Split("abcdefghij", "")...)
		w.Run(Importing(ImportOptions{}, nil))
		w.Site.SetStore(OldNAS, w.Site.Store("/other"))
		w.FillNAS(100, "stray")
		expectImport(w.Node, ImportOptions{DeleteAbsent: true}, ImportReport{Files: 1, Vanished: 10})
		expectImport(w.Node, ImportOptions{Delete: true}, ImportReport{Unchanged: 1, Vanished: 10})
		expectImport(w.Node, ImportOptions{DeleteAbsent: true}, ImportReport{Unchanged: 1, Removed: 10})
	})
}

func TestImportNewCtime(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := newHostNAS(t, "copied", "sly", "chmod")
		q := ImportOptions{Address: nas.dir}
		w.Run(Importing(q, nil), RunNow)
		nas.write("unread", Contents("unread", 100))
		w.Run(Importing(q, nil))
		w.Rename("old/unread", "moved")
		nas.bump("copied", nil)
		nas.bump("unread", nil)
		nas.bump("sly", Contents("other", 100))
		nas.ok(os.Chmod(nas.path("chmod"), 0o600))
		expectImport(w.Node, q, ImportReport{Files: 1, Replaced: 1, Updated: 1, Unchanged: 2})
		w.ExpectState(Released, "old/copied", "old/chmod")

		q.IgnoreCtime = true
		expectImport(w.Node, q, ImportReport{Unchanged: 4})
		nas.bump("unread", nil)
		w.ExpectVerdict(true)
		w.Run(Stage("."))
		w.ExpectData("moved", Contents("unread", 100))
		w.ExpectData("old/sly", Contents("other", 100))
		if mode := w.Stat("old/chmod").Mode & 0o777; mode != 0o600 {
			t.Errorf("the mode is %o", mode)
		}
	})
}

func TestImportLinksThroughRestore(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := newHostNAS(t, "b/f", "mounted/f")
		nas.ok(os.Link(nas.path("b/f"), nas.path("c")), os.Link(nas.path("b/f"), nas.path("d")))
		q := ImportOptions{Address: nas.dir, Delete: true}
		w.Run(Importing(q, nil))
		nas.ok(os.Rename(nas.path("b"), nas.path("a")))
		expectImport(w.Node, q, ImportReport{Files: 1, Unchanged: 3, Removed: 2})
		w.ExpectVerdict(true)
		w.Run(Task("dump"))

		h := w.Restore(true, Store1, Store2)
		h.ExpectVerdict(false, "incomplete /mnt")
		nas.write("c", Contents("new", 200))
		nas.ok(os.Remove(nas.path("d")), os.Remove(nas.path("mounted/f")))
		expectImport(h, q, ImportReport{Files: 2, Replaced: 2, Removed: 1, Vanished: 1})
		h.ExpectVerdict(false, "absent mounted/f")
		if st := h.Stat("old/a/f"); w.Stat("old/a/f").Nlink != 3 || st.Ino != h.Stat("old/c").Ino || st.Size != 200 {
			t.Errorf("the links are split: %+v", st)
		}
	})
}

func TestImportSameStorage(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const part = "part" + simtest.HostSuffix
		nas, alias := newHostNAS(t, "a", part+"/b"), newHostNAS(t)
		nas.ok(os.Symlink(nas.dir, alias.dir))
		w.Run(Importing(ImportOptions{Address: nas.dir}, nil), RunNow)
		if _, err := w.Attempt(Importing(ImportOptions{Address: alias.dir}, nil)); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("a second address gives %v", err)
		}
		w.Run(Importing(ImportOptions{Address: nas.path(part), Dir: "part"}, nil))
		if s := w.Sources()[0]; s.CanSwitchOff || s.SharesWith != part {
			t.Errorf("the status is %+v", s)
		}
		w.ExpectVerdict(true)

		nas.ok(os.Remove(alias.dir), os.Rename(nas.dir, alias.dir))
		if _, err := w.Attempt(Importing(ImportOptions{Address: alias.dir}, nil)); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("a new address gives %v", err)
		}
		w.EditPolicy(nas.dir+`"`, alias.dir+`"`)
		expectImport(w.Node, ImportOptions{Address: alias.dir}, ImportReport{Unchanged: 2})
	})
}

func TestImportDirectoryBecomesSymlink(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		nas := newHostNAS(t, "d/f")
		q := ImportOptions{Address: nas.dir, Delete: true}
		w.Run(Importing(q, nil))
		nas.ok(os.Rename(nas.path("d"), nas.path("e")), os.Symlink("e", nas.path("d")))
		expectImport(w.Node, q, ImportReport{Files: 2, Replaced: 1, Removed: 1})
		w.ExpectVerdict(true)
	})
}

func TestImportLostCopiesKeepSource(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "a")
		w.Run(Importing(ImportOptions{}, nil), RunNow)
		w.Store1.Rot(Contents("a", 32))
		w.Store2.Rot(Contents("a", 32))
		_, _ = w.Attempt(Stage(".")) // it finds the damage
		w.Sync()
		expectDependants(w.Node, 0, false)
		expectImport(w.Node, ImportOptions{Take: []string{"a"}}, ImportReport{Files: 1, Replaced: 1})
		w.ExpectVerdict(true)
	})
}

func TestImportRetiredSource(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "a")
		w.Run(Importing(ImportOptions{}, nil))
		w.EditPolicy("nas = ", "# nas = ")
		w.StartAgent()
		expectEIO(w.Node, "old/a")
		w.ExpectState(Pending, "old/a")
		w.EditPolicy("# nas = ", "nas = ")
		w.ExpectData("old/a", Contents("a", 100))
	})
}

// requestsOf counts the requests of an import to the volume.
func requestsOf(h *Node, q ImportOptions) (n int) {
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if !c.IsBatched && slices.Contains([]string{"Lookup", "Attrs", "Mknod", "Recreate", "Batch"}, c.Op) {
			n++
		}
		return do()
	})
	if err := FailureOf(RunIn(p, Importing(q, nil))); err != nil {
		h.T.Fatal(err)
	}
	return n
}

func TestImportRequests(t *testing.T) {
	counts := func(files int, attributes string) (first, second int) {
		Simulate(t, func(t *testing.T, w *World) {
			w.FillNAS(100, "k")
			var list string
			for i := range files {
				list += fmt.Sprintf(`{"path": "%d", "key": "k"%s}`+"\n", i, attributes)
			}
			first = requestsOf(w.Node, ListOf(list))
			second = requestsOf(w.Node, ListOf(list))
			if x := w.Xattrs("old/5"); attributes != "" && (x["security.NTACL"] != "x" || x[AccessACLName] == "") {
				t.Errorf("the xattrs are %q", x)
			}
		})
		return first, second
	}
	plain, plainAgain := counts(10, "")
	first, again := counts(100, `, "acl": "u::rw-,u:7:rwx,g::r--,m::rwx,o::---", "xattrs": {"security.NTACL": "x"}`)
	if first != plain || again != plainAgain {
		t.Errorf("100 with ACLs take %d and %d requests, 10 without %d and %d", first, again, plain, plainAgain)
	}
}

func TestImportLedgerStaysSmall(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for i := range 10 {
			w.FillNAS(100+i, "a", fmt.Sprint(i)).Remove(fmt.Sprint(i - 1))
			w.Run(Importing(ImportOptions{Delete: true}, nil))
		}
		name := fmt.Sprintf("%s/imported.nas.%d.objects", container.Dir, w.Stat("old").Ino)
		if n := len(w.Xattrs(name)); n != 3 {
			t.Errorf("the ledger has %d xattrs, want its two notes and one part", n)
		}
		w.ExpectVerdict(true)
	})
}
