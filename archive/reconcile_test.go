// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/source"
)

// hostNAS is a source that is a real directory.
type hostNAS struct {
	t   testing.TB
	dir string
}

func newHostNAS(t testing.TB, names ...string) hostNAS {
	n := hostNAS{t, t.TempDir() + "/nas" + simtest.HostSuffix}
	for _, name := range names {
		n.write(name, contents(name, 100))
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

// reconcile returns the differences as "KIND PATH", sorted.
func (h *host) reconcile(o ReconcileOptions) (found []string) {
	h.t.Helper()
	h.run(func(ctx context.Context, a *Archive) (Report, error) {
		_, err := a.Reconcile(ctx, o, func(d Difference) {
			found = append(found, d.Kind+" "+strings.TrimPrefix(d.Path, mounted("old")+"/"))
		})
		return Report{}, err
	})
	slices.Sort(found)
	return found
}

func (h *host) sources() (list []SourceStatus) {
	h.t.Helper()
	h.run(func(_ context.Context, a *Archive) (_ Report, err error) {
		list, err = a.Sources()
		return Report{}, err
	})
	return list
}

// expectVerdict makes the copies, and compares the verdict and all differences.
func (h *host) expectVerdict(isFree bool, want ...string) {
	h.t.Helper()
	h.run(runNow)
	if s, got := h.sources()[0], h.reconcile(ReconcileOptions{}); s.CanSwitchOff != isFree || !slices.Equal(got, want) {
		h.t.Fatalf("the status is %+v with %q; want %v with %q", s, got, isFree, want)
	}
}

// TestInterruptedReconcile fails after the records were settled, and before they were counted.
func TestInterruptedReconcile(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "kept", "other")
		w.run(importing(ImportOptions{}, nil), stage("."))
		w.Write("old/kept", []byte("mine"))
		w.fillNAS(200, "kept")
		w.run(importing(ImportOptions{}, nil))
		p, keep := w.Process(), ReconcileOptions{Keep: true}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetXattr" && strings.HasSuffix(c.Name, ".summary") {
				return syscall.EIO
			}
			return do()
		})
		if _, err := runIn(p, func(ctx context.Context, a *Archive) (Report, error) {
			_, err := a.Reconcile(ctx, keep, func(Difference) {})
			return Report{}, err
		}); !errors.Is(err, syscall.EIO) {
			t.Fatalf("the first command gives %v, want EIO", err)
		}
		w.expectVerdict(false, "settled kept")
		w.reconcile(keep)
		w.expectVerdict(true, "settled kept")
	})
}

func TestImportConflicts(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "kept", "taken", "owned", "deleted")
		w.run(importing(ImportOptions{}, nil), stage("."))
		w.Write("old/kept", []byte("mine"))
		w.Write("old/taken", []byte("mine"))
		w.Chown("old/owned", 7, 8)
		w.Chmod("old/owned", 0o600)
		w.Remove("old/deleted")
		w.expectVerdict(true, "deleted deleted")
		w.fillNAS(200, "kept", "taken", "owned")
		w.expectVerdict(false, "changed /mnt/old", "deleted deleted")
		w.site.Store(oldNAS).Set(simtest.Condition{Down: true})
		w.expectDependants(0, false)
		w.site.Store(oldNAS).Set(simtest.Condition{})
		w.expectImport(ImportOptions{Again: true}, ImportReport{Files: 2, Replaced: 1, Skipped: 2})
		w.expectVerdict(false, "conflict kept", "conflict taken")
		w.reconcile(ReconcileOptions{Keep: true, Paths: []string{mounted("old/kept")}})
		w.expectImport(ImportOptions{Take: []string{"taken"}}, ImportReport{Files: 1, Replaced: 1, Unchanged: 2})
		w.expectVerdict(true, "settled kept")
		w.fillNAS(300, "kept", "owned")
		w.run(importing(ImportOptions{}, nil))
		w.expectVerdict(false, "conflict kept")
		w.expectData("old/kept", []byte("mine"))
		if st := w.Stat("old/owned"); st.Size != 300 || st.UID != 7 || st.GID != 8 || st.Mode&0o777 != 0o600 {
			t.Errorf("the file with another owner is %+v", st)
		}
	})
}

func TestImportListsAddUp(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := w.fillNAS(100, "a", "b", "c", "d", "e")
		w.expectImport(listOf("path,size\n"), ImportReport{})
		w.reconcile(ReconcileOptions{GiveUp: true, Paths: []string{mounted("old/e")}})
		w.expectImport(listOf("path,size\na,100\nb,0\nc,1,2\n"), ImportReport{Files: 1, Failed: 2})
		w.expectImport(listOf("path\nd\n"), ImportReport{Files: 1})
		w.expectVerdict(false, "failed /mnt/old", "failed b", "settled e", "unlisted b", "unlisted c")
		w.expectImport(listOf("path,size\na,100\nb,100\nc,100\n"), ImportReport{Files: 2, Unchanged: 1})
		w.expectVerdict(true, "settled e")
		nas.Remove("d")
		w.expectImport(ImportOptions{List: listOf("path,key\na,e\n").List, Delete: true},
			ImportReport{Files: 1, Replaced: 1, Skipped: 1, Removed: 1})
		w.expectVerdict(false, "hidden a")
		w.expectImport(listOf("path,key\nfirst,a\n"), ImportReport{Files: 1})
		w.expectVerdict(true)
	})
}

func TestImportOfNothing(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "d/a")
		w.expectImport(ImportOptions{Exclude: []string{"*"}}, ImportReport{Excluded: 1})
		w.expectVerdict(false, "excluded d")
		w.run(importing(ImportOptions{}, nil))
		w.Remove("old/d/a")
		w.expectVerdict(false, "deleted d/a")
	})
}

func TestImportTarsWithOneName(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := w.fillNAS(100, "README")
		for _, name := range []string{"1", "2"} {
			var b bytes.Buffer
			out := tar.NewWriter(&b)
			_ = out.WriteHeader(&tar.Header{Name: "./out", Size: 100, Mode: 0o644})
			_, _ = out.Write(contents(name, 100))
			_ = out.Close()
			nas.SetBytes(name+".tar", b.Bytes())
		}
		w.expectImport(ImportOptions{Tar: true}, ImportReport{Files: 1, Skipped: 2})
		w.expectVerdict(false, "hidden out", "skipped README")
		w.reconcile(ReconcileOptions{GiveUp: true, Kind: "skipped"})
		second := nas.Bytes("2.tar")
		nas.Remove("2.tar")
		w.expectImport(ImportOptions{Tar: true}, ImportReport{Skipped: 1})
		w.expectVerdict(false, "conflict out", "settled README")
		nas.SetBytes("2.tar", second)
		own := ImportOptions{TarDirs: true, Delete: true}
		w.expectImport(own, ImportReport{Files: 2, Removed: 1})
		w.expectVerdict(true, "settled README")

		// Neither another form of import nor a broken tar file removes a member.
		w.expectImport(ImportOptions{Delete: true, Exclude: []string{"*.tar"}}, ImportReport{Files: 1, Excluded: 2})
		nas.SetBytes("1.tar", []byte("broken"))
		w.expectImport(own, ImportReport{Unchanged: 1, Failed: 1})
		w.run(stage("."))
		w.expectData("old/1/out", contents("1", 100))
		w.expectData("old/2/out", contents("2", 100))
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
	simulate(t, func(t *testing.T, w *world) {
		spared := []string{"chmod", "covered", "excluded", "kept", "racing", "shared/f", "written"}
		nas := w.fillNAS(100, append(spared, "d/e/gone", "forgotten", "stays")...)
		w.run(importing(ImportOptions{}, nil), stage("."))
		for _, name := range append(spared, "d/e/gone") {
			nas.Remove(name)
		}
		w.Chmod("old/chmod", 0o600)
		w.Rename("old/stays", "old/covered")
		w.WriteAt("old/written", []byte("x"), 0)
		w.Rename("old/shared/f", "old/shared/g")
		w.expectImport(ImportOptions{}, ImportReport{Unchanged: 2, Vanished: 9})
		w.reconcile(ReconcileOptions{Keep: true, Paths: []string{mounted("old/kept")}})
		q := ImportOptions{Delete: true, Exclude: []string{"excluded"}, DryRun: true}
		w.expectImport(q, ImportReport{Unchanged: 2, Vanished: 3, Removed: 4})

		p := w.Process()
		open := p.Env.OpenSource
		p.Env.OpenSource = func(ctx context.Context, address string) (source.Source, error) {
			s, err := open(ctx, address)
			return forgetfulSource{s, "forgotten"}, err
		}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "racing" {
				w.WriteAt("old/racing", []byte("x"), 0)
			}
			return do()
		})
		q.DryRun = false
		r, err := runIn(p, importing(q, nil))
		got := strings.Join(slices.Sorted(slices.Values(w.List("old"))), " ")
		if err != nil || r.Failed != 1 || got != "chmod covered excluded forgotten kept racing shared written" {
			t.Errorf("%+v, %v; the directory has %s", r, err, got)
		}
	})
}

func TestImportDeleteDoubtsOtherStorage(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, strings.Split("abcdefghij", "")...)
		w.run(importing(ImportOptions{}, nil))
		w.site.SetStore(oldNAS, w.site.Store("/other"))
		w.fillNAS(100, "stray")
		w.expectImport(ImportOptions{DeleteAbsent: true}, ImportReport{Files: 1, Vanished: 10})
		w.expectImport(ImportOptions{Delete: true}, ImportReport{Unchanged: 1, Vanished: 10})
		w.expectImport(ImportOptions{DeleteAbsent: true}, ImportReport{Unchanged: 1, Removed: 10})
	})
}

func TestImportNewCtime(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := newHostNAS(t, "copied", "sly", "chmod")
		q := ImportOptions{Address: nas.dir}
		w.run(importing(q, nil), runNow)
		nas.write("unread", contents("unread", 100))
		w.run(importing(q, nil))
		w.Rename("old/unread", "moved")
		nas.bump("copied", nil)
		nas.bump("unread", nil)
		nas.bump("sly", contents("other", 100))
		nas.ok(os.Chmod(nas.path("chmod"), 0o600))
		w.expectImport(q, ImportReport{Files: 1, Replaced: 1, Updated: 1, Unchanged: 2})
		w.expectState(Released, "old/copied", "old/chmod")

		q.IgnoreCtime = true
		w.expectImport(q, ImportReport{Unchanged: 4})
		nas.bump("unread", nil)
		w.expectVerdict(true)
		w.run(stage("."))
		w.expectData("moved", contents("unread", 100))
		w.expectData("old/sly", contents("other", 100))
		if mode := w.Stat("old/chmod").Mode & 0o777; mode != 0o600 {
			t.Errorf("the mode is %o", mode)
		}
	})
}

func TestImportLinksThroughRestore(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := newHostNAS(t, "b/f", "mounted/f")
		nas.ok(os.Link(nas.path("b/f"), nas.path("c")), os.Link(nas.path("b/f"), nas.path("d")))
		q := ImportOptions{Address: nas.dir, Delete: true}
		w.run(importing(q, nil))
		nas.ok(os.Rename(nas.path("b"), nas.path("a")))
		w.expectImport(q, ImportReport{Files: 1, Unchanged: 3, Removed: 2})
		w.expectVerdict(true)
		w.run(task("dump"))

		h := w.restore(true, store1, store2)
		h.expectVerdict(false, "incomplete /mnt")
		nas.write("c", contents("new", 200))
		nas.ok(os.Remove(nas.path("d")), os.Remove(nas.path("mounted/f")))
		h.expectImport(q, ImportReport{Files: 2, Replaced: 2, Removed: 1, Vanished: 1})
		h.expectVerdict(false, "absent mounted/f")
		if st := h.Stat("old/a/f"); w.Stat("old/a/f").Nlink != 3 || st.Ino != h.Stat("old/c").Ino || st.Size != 200 {
			t.Errorf("the links are split: %+v", st)
		}
	})
}

func TestImportSameStorage(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const part = "part" + simtest.HostSuffix
		nas, alias := newHostNAS(t, "a", part+"/b"), newHostNAS(t)
		nas.ok(os.Symlink(nas.dir, alias.dir))
		w.run(importing(ImportOptions{Address: nas.dir}, nil), runNow)
		if _, err := w.try(importing(ImportOptions{Address: alias.dir}, nil)); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("a second address gives %v", err)
		}
		w.run(importing(ImportOptions{Address: nas.path(part), Dir: "part"}, nil))
		if s := w.sources()[0]; s.CanSwitchOff || s.SharesWith != part {
			t.Errorf("the status is %+v", s)
		}
		w.expectVerdict(true)

		nas.ok(os.Remove(alias.dir), os.Rename(nas.dir, alias.dir))
		if _, err := w.try(importing(ImportOptions{Address: alias.dir}, nil)); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("a new address gives %v", err)
		}
		w.EditPolicy(nas.dir+`"`, alias.dir+`"`)
		w.expectImport(ImportOptions{Address: alias.dir}, ImportReport{Unchanged: 2})
	})
}

func TestImportDirectoryBecomesSymlink(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := newHostNAS(t, "d/f")
		q := ImportOptions{Address: nas.dir, Delete: true}
		w.run(importing(q, nil))
		nas.ok(os.Rename(nas.path("d"), nas.path("e")), os.Symlink("e", nas.path("d")))
		w.expectImport(q, ImportReport{Files: 2, Replaced: 1, Removed: 1})
		w.expectVerdict(true)
	})
}

func TestImportLostCopiesKeepSource(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "a")
		w.run(importing(ImportOptions{}, nil), runNow)
		w.store1.Rot(contents("a", 32))
		w.store2.Rot(contents("a", 32))
		_, _ = w.try(stage(".")) // it finds the damage
		w.Sync()
		w.expectDependants(0, false)
		w.expectImport(ImportOptions{Take: []string{"a"}}, ImportReport{Files: 1, Replaced: 1})
		w.expectVerdict(true)
	})
}

func TestImportRetiredSource(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "a")
		w.run(importing(ImportOptions{}, nil))
		w.EditPolicy("nas = ", "# nas = ")
		w.startAgent()
		w.expectEIO("old/a")
		w.expectState(Pending, "old/a")
		w.EditPolicy("# nas = ", "nas = ")
		w.expectData("old/a", contents("a", 100))
	})
}

// requestsOf counts the requests of an import to the volume.
func (h *host) requestsOf(q ImportOptions) (n int) {
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if !c.IsBatched && slices.Contains([]string{"Lookup", "Attrs", "Mknod", "Recreate", "Batch"}, c.Op) {
			n++
		}
		return do()
	})
	if err := failureOf(runIn(p, importing(q, nil))); err != nil {
		h.t.Fatal(err)
	}
	return n
}

func TestImportRequests(t *testing.T) {
	counts := func(files int, attributes string) (first, second int) {
		simulate(t, func(t *testing.T, w *world) {
			w.fillNAS(100, "k")
			var list string
			for i := range files {
				list += fmt.Sprintf(`{"path": "%d", "key": "k"%s}`+"\n", i, attributes)
			}
			first = w.requestsOf(listOf(list))
			second = w.requestsOf(listOf(list))
			if x := w.Xattrs("old/5"); attributes != "" && (x["security.NTACL"] != "x" || x[accessACLName] == "") {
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
	simulate(t, func(t *testing.T, w *world) {
		for i := range 10 {
			w.fillNAS(100+i, "a", fmt.Sprint(i)).Remove(fmt.Sprint(i - 1))
			w.run(importing(ImportOptions{Delete: true}, nil))
		}
		name := fmt.Sprintf("%s/imported.nas.%d.objects", container.Dir, w.Stat("old").Ino)
		if n := len(w.Xattrs(name)); n != 3 {
			t.Errorf("the ledger has %d xattrs, want its two notes and one part", n)
		}
		w.expectVerdict(true)
	})
}
