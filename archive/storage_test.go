// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/internal/test/testvolume"
)

const keysPath = container.Dir + "/keys"

var (
	compressed = sealed.Form{Compress: true}
	encrypted  = sealed.Form{Encrypt: true}
	bothForms  = sealed.Form{Compress: true, Encrypt: true}
)

func initialize(ctx context.Context, e *env.Env, addresses []string, takeOver bool) (string, error) {
	return initializeWith(ctx, e, addresses, takeOver, Storage{})
}

func initializeWith(ctx context.Context, e *env.Env, addresses []string, takeOver bool, s Storage) (string, error) {
	return initRequest{addresses: addresses, storage: s, takeOver: takeOver}.run(ctx, e)
}

func plainKey(key string) string { return strings.TrimSuffix(strings.TrimSuffix(key, ".age"), ".zst") }

// withKeys is a process that was given a key file, unless keys is nil.
func (h *host) withKeys(keys *sealed.Ring) *simtest.Process {
	p := h.Process()
	p.Env.Keys = keys
	return p
}

func (h *host) initStorage(keys *sealed.Ring, s Storage, addresses ...string) error {
	p := h.withKeys(keys)
	defer p.Kill()
	_, err := initializeWith(p.Ctx, p.Env, addresses, false, s)
	return err
}

// initSaving runs an init that must succeed, and returns the keys that it has saved.
func (h *host) initSaving(s Storage, addresses ...string) *sealed.Ring {
	h.t.Helper()
	s.SaveKey = filepath.Join(h.t.TempDir(), "key")
	err := h.initStorage(nil, s, addresses...)
	keys, readErr := sealed.ReadRing(s.SaveKey)
	if err != nil || readErr != nil {
		h.t.Fatalf("init: %v, %v", err, readErr)
	}
	return keys
}

func (h *host) restoreWithKeys(keys *sealed.Ring, takeOver bool, addresses ...string) (Report, error) {
	p := h.withKeys(keys)
	defer p.Kill()
	return restoreVolume(p.Ctx, p.Env, addresses, time.Time{}, takeOver)
}

func bareWorld(t testing.TB) *world {
	site := simtest.NewSite(t)
	site.PieceSize = 8 << 10
	return &world{newHost(t, site, "first", testvolume.New(t, testvolume.Options{})), site.Store(store1),
		site.Store(store2)}
}

// newSealedWorld is newWorld for destinations with forms, of which one must be encrypted.
func newSealedWorld(t testing.TB, form1, form2 sealed.Form) (*world, *sealed.Ring) {
	w := bareWorld(t)
	w.Write(simtest.PolicyFile, fmt.Appendf(nil, "%s[storage]\n%s\n%s\n", policy.New([]string{store1, store2}),
		storageLine("copy1", form1), storageLine("copy2", form2)))
	return w, w.initSaving(Storage{})
}

// simulateSealed runs a test with the one destination store2, which is compressed and encrypted.
func simulateSealed(t *testing.T, test func(t *testing.T, w *world, keys *sealed.Ring)) {
	synctest.Test(t, func(t *testing.T) {
		w := bareWorld(t)
		test(t, w, w.initSaving(Storage{Compress: true, Encrypt: true}, store2))
	})
}

func expectErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
		t.Fatalf("got the error %v, want one line with %q", err, want)
	}
}

func (h *host) expectRestored(keys *sealed.Ring, files map[string][]byte, addresses ...string) *host {
	h.t.Helper()
	restored := h.emptyVolume("restored")
	if err := failureOf(restored.restoreWithKeys(keys, true, addresses...)); err != nil {
		h.t.Fatal(err)
	}
	restored.run(stage("."))
	for name, data := range files {
		restored.expectData(name, data)
	}
	return restored
}

func TestSealedKeepsSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := newSealedWorld(t, sealed.Form{}, encrypted)
		w.store2.Set(simtest.Condition{Traits: coldBucket.Traits})
		files := map[string][]byte{"hush-dir/hush-name": []byte("hush-data"), "large": contents("large", 200_000)}
		for name, data := range files {
			w.Write(name, data)
		}
		w.Symlink("hush-target", "link")
		w.SetXattr("large", "user.hush", "hush")
		p := w.Process()
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		w.run(task("dump"), release("."))
		for _, key := range w.store2.Keys("") {
			b := w.store2.Bytes(key)
			if key != objects.Marker && (!strings.HasSuffix(key, ".age") || !bytes.HasPrefix(b, []byte("age-encr"))) ||
				bytes.Contains(b, []byte("hush-")) || bytes.Contains(b, []byte("[destinations]")) {
				t.Errorf("%s is not encrypted", key)
			}
		}
		shown := fmt.Sprint(p.Log(), w.status(), w.faults(), string(w.Read(simtest.PolicyFile)),
			w.Xattrs(container.Dir))
		for _, key := range w.store1.Keys("") {
			shown += string(w.store1.Bytes(key))
		}
		name := keysPath + "/" + w.List(keysPath)[0]
		if strings.Contains(shown, "AGE-SECRET") || w.Stat(name).Mode&0o777 != 0o600 ||
			w.Stat(keysPath).Mode&0o777 != 0o700 {
			t.Error("the key is exposed")
		}
		if w.restore(false, store1).Exists(keysPath) {
			t.Error("a dump has the key")
		}
		w.expectRestored(keys, files, store2)
	})
}

func TestSealedInit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, taken := bareWorld(t), filepath.Join(t.TempDir(), "taken")
		if err := os.WriteFile(taken, []byte("other"), 0o600); err != nil {
			t.Fatal(err)
		}
		for want, s := range map[string]Storage{
			"a lost key is a lost archive": {Encrypt: true},
			"is in the volume":             {Encrypt: true, SaveKey: mounted("key")},
			"is in the destination":        {Encrypt: true, SaveKey: store1 + "/key"},
			"exists":                       {Encrypt: true, SaveKey: taken},
			"save the key":                 {Encrypt: true, SaveKey: taken + "/key"},
			"no destination is encrypted":  {SaveKey: taken},
		} {
			expectErrorText(t, w.initStorage(nil, s, store1), want)
		}
		if w.Exists(container.Dir) || len(w.store1.Keys("")) > 0 {
			t.Fatal("an init that failed has written something")
		}
		for range 2 {
			if err := w.initStorage(nil, Storage{Compress: true}, store1); err != nil {
				t.Fatal(err)
			}
		}
		expectErrorText(t, w.initStorage(nil, Storage{Encrypt: true}), "[storage]")
		text := bytes.Repeat([]byte("text "), 20_000)
		w.Write("a", text)
		w.run(runNow, release("a"))
		if n := len(w.store1.Bytes(w.store1.Keys(destination.ObjectsPrefix)[0])); n > len(text)/10 {
			t.Errorf("the object has %d bytes", n)
		}

		w.EditPolicy("[destinations]", "[destinations]\ncopy2 = \""+store2+"\"", "\n[storage]",
			"\n[storage]\ncopy2 = { encrypt = true }", "\ncopies = [", "\ncopies = [{ to = \"copy2\" }, ")
		expectErrorText(t, w.initStorage(nil, Storage{}), "--save-key")
		keys := w.initSaving(Storage{})
		w.run(runNow)
		w.expectRestored(keys, map[string][]byte{"a": text}, store2)
	})
}

// TestSealedInitIsInterrupted cuts the power before the key is written, before it is committed, and
// before the owner is stored.
func TestSealedInitIsInterrupted(t *testing.T) {
	for _, at := range []string{"WriteAt 2", "Commit 4", "store.Put 2"} {
		synctest.Test(t, func(t *testing.T) {
			w, s := bareWorld(t), Storage{Encrypt: true, SaveKey: filepath.Join(t.TempDir(), "key")}
			p, counts := w.Process(), make(map[string]int)
			var boot func() *testvolume.Volume
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Read" || !strings.HasPrefix(at, c.Op) {
					return do()
				}
				if counts[c.Op]++; at != fmt.Sprint(c.Op, " ", counts[c.Op]) {
					return do()
				}
				boot = w.vol.Snapshot()
				return syscall.EIO
			})
			if _, err := initializeWith(p.Ctx, p.Env, []string{store1}, false, s); err == nil {
				t.Fatalf("init does not reach %s", at)
			}
			p.Kill()
			keys, _ := sealed.ReadRing(s.SaveKey)
			h := newHost(t, w.site, "again", boot())
			if err := h.initStorage(keys, s, store1); err != nil {
				t.Fatalf("after %s: %v", at, err)
			}
			h.run(task("dump"))
			if _, err := runIn(h.withKeys(keys), task("drill")); err != nil {
				t.Fatalf("after %s: %v", at, err)
			}
		})
	}
}

func TestSealedWithoutKey(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, keys *sealed.Ring) {
		w.keepDeletedFor("0")
		files := map[string][]byte{"offline": w.archiveAlone("offline", 100), "online": w.archiveAlone("online", 100)}
		w.archiveAlone("gone", 100)
		w.Remove("gone")
		w.run(task("dump"), release("offline"))
		stored, name := fmt.Sprint(w.store2.Keys("")), keysPath+"/"+w.List(keysPath)[0]
		wrong, _ := new(sealed.Ring).WithNew()
		for _, text := range []string{wrong.Encode(), "rubbish", ""} {
			w.Write(name, []byte(text))
			if text == "" {
				w.Remove(name)
			}
			for _, c := range []command{release("online"), task("verify"), task("repack"), task("drill")} {
				expectErrorText(t, failureOf(w.try(c)), "the key is missing or wrong")
			}
			if !strings.Contains(fmt.Sprint(w.faults()), "archive_key_missing") {
				t.Errorf("the faults are %q", w.faults())
			}
			w.expectState(Released, "offline")
			w.expectState(Releasable, "online")
			if now := fmt.Sprint(w.store2.Keys("")); now != stored {
				t.Fatalf("the destination had %s, and has %s", stored, now)
			}
		}
		empty := w.emptyVolume("empty")
		for _, ring := range []*sealed.Ring{nil, wrong} {
			_, err := empty.restoreWithKeys(ring, true, store2)
			expectErrorText(t, err, "the key is missing or wrong")
			expectErrorText(t, w.initStorage(ring, Storage{SaveKey: t.TempDir() + "/new"}),
				"the key is missing or wrong")
		}
		if err := w.initStorage(keys, Storage{}); err != nil || empty.Exists(container.Dir) {
			t.Fatal(err)
		}
		w.run(stage("offline"), task("repack"), release("online"))
		w.expectData("offline", files["offline"])
	})
}

// TestSealedKeyVanishes: a process that knows the key may recall, but not release.
func TestSealedKeyVanishes(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		data := w.archiveAlone("a", 100)
		w.run(func(ctx context.Context, a *Archive) (Report, error) {
			if r, err := release("a")(ctx, a); failureOf(r, err) != nil {
				return r, err
			}
			w.Remove(keysPath + "/" + w.List(keysPath)[0])
			r, err := stage("a")(ctx, a)
			expectErrorText(t, failureOf(release("a")(ctx, a)), "the key is missing or wrong")
			return r, err
		})
		w.expectData("a", data)
	})
}

func rekey(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "repack", TaskOptions{Rekey: true})
}

func TestSealedRotation(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, old *sealed.Ring) {
		w.keepDeletedFor("0")
		files := map[string][]byte{"old": w.archiveAlone("old", 30_000), "new": contents("new", 100)}
		w.run(release("old"), task("dump"))
		var keys *sealed.Ring
		w.another("second").run(func(ctx context.Context, a *Archive) (Report, error) {
			if r, err := task("verify")(ctx, a); failureOf(r, err) != nil {
				return r, err
			}
			expectErrorText(t, w.initStorage(nil, Storage{RotateKey: true}), "--save-key")
			keys = w.initSaving(Storage{RotateKey: true})
			w.Write("new", files["new"])
			w.Sync()
			return runNow(ctx, a)
		})
		_, err := runIn(w.withKeys(old), task("drill"))
		expectErrorText(t, err, "lacks key "+keys.Newest())
		expectErrorText(t, err, "init --save-key")
		expectErrorText(t, failureOf(w.emptyVolume("empty").restoreWithKeys(old, true, store2)),
			"needs key "+keys.Newest())
		if r, err := runIn(w.withKeys(keys), task("drill")); failureOf(r, err) != nil || r.Files != 2 {
			t.Errorf("the drill: %+v, %v", r, err)
		}
		if r := w.run(task("repack")); r.Files != 0 {
			t.Errorf("a plain repack moves %d files", r.Files)
		}
		if first, second := w.run(rekey), w.run(rekey); first.Files != 1 || second.Files != 0 {
			t.Errorf("%d and %d files are moved", first.Files, second.Files)
		}
		for _, key := range w.store2.Keys("") {
			if bytes.Contains(w.store2.Bytes(key), []byte(old.Newest())) && key != "meta/owners/000001.age" {
				t.Errorf("%s still has the old key", key)
			}
		}
		w.expectRestored(keys, files, store2).run(release("."))
	})
}

func TestSealedDamage(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		for _, name := range []string{"a", "b", "c"} {
			w.Write(name, contents(name, 150_000))
		}
		w.run(runNow)
		key := w.store2.Keys(destination.ObjectsPrefix)[0]
		b := w.store2.Bytes(key)
		b[len(b)/2] ^= 1
		w.store2.SetBytes(key, b)
		w.expectFailure(task("verify"), "cannot be decrypted")
		w.expectState(Damaged, "b")
		w.expectState(Releasable, "a", "c")
		w.store2.SetBytes(key, b[:len(b)/2])
		w.expectFailure(release("c"), "too short")
		w.run(release("a"), stage("a"), runNow, release("."))
		w.expectState(Released, "a", "b", "c")
	})
}

// TestSealedRefusesPlain replaces an encrypted destination with a plain one of the same names.
func TestSealedRefusesPlain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := newSealedWorld(t, encrypted, encrypted)
		marker := string(w.store2.Bytes(objects.Marker))
		w.store2.SetBytes(objects.Marker, []byte("{"+marker[strings.LastIndex(marker, `"archive"`):len(marker)-2]))
		w.store2.SetBytes(destination.OwnersPrefix+"000001", fmt.Appendf(nil, `{"fsid":"%016x"}`,
			w.Process().Env.Volume.Fsid()))
		w.Write("a", []byte("a"))
		w.expectFailure(runNow, "is plain, but the policy has copy2 as encrypted")
		empty := w.emptyVolume("empty")
		_, err := empty.restoreWithKeys(keys, true, store2)
		expectErrorText(t, err, "none of the destinations is encrypted")
		_, err = empty.restoreWithKeys(keys, true, store1, store2)
		expectErrorText(t, err, "should be encrypted")
		if list := w.store2.Keys(destination.ObjectsPrefix); len(list) > 0 {
			t.Errorf("the destination has %v", list)
		}
	})
}

func TestSealedColdAndLocked(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, keys *sealed.Ring) {
		c := coldBucket
		c.Cold, c.Traits.Lock = time.Second, time.Hour
		w.store2.Set(c)
		files := map[string][]byte{"old": contents("old", 30_000), "new": contents("new", 100)}
		w.Write("old", files["old"])
		w.runWithoutFetch(runNow, task("dump"))
		time.Sleep(time.Hour)
		w.runWithoutFetch(task("repack"))
		w.Write("new", files["new"])
		w.runWithoutFetch(runNow, task("verify"), release("."))
		time.Sleep(time.Hour / 2)
		w.store2.RemoveUnlocked()
		w.expectRestored(keys, files, store2)
	})
}

// TestSealedUndeleteFromColdObject: a listing has the stored size of a compressed object, from
// which no offset in its warm index follows.
func TestSealedUndeleteFromColdObject(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		w.store2.Set(coldBucket)
		w.writeText("kept", "kept")
		w.writeText("gone", "gone")
		w.run(runNow)
		w.Remove("gone")
		w.run(task("dump"))
		w.runWithoutFetch(undelete("gone"))
		w.startAgent()
		w.expectTexts("gone", "gone")
	})
}

// TestSealedColdWithoutIndex: the size of such an object is unknown, which is no damage.
func TestSealedColdWithoutIndex(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		data := w.archiveAlone("a", 100)
		w.store2.Set(simtest.Condition{Cold: time.Second})
		if r := w.run(release("a"), task("repack")); r.Files != 0 {
			t.Errorf("the repack moves %d files", r.Files)
		}
		w.run(stage("a"))
		w.expectData("a", data)
	})
}

// TestSealedRepack: an object is half empty by its plain size.
func TestSealedRepack(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		text := bytes.Repeat([]byte("text "), 40_000)
		w.Write("gone", text)
		w.Write("kept", text[:20_000])
		w.run(runNow, task("dump"), release("."))
		w.Remove("gone")
		if r := w.run(task("repack")); r.Files != 1 {
			t.Errorf("the repack moves %d files", r.Files)
		}
		w.run(undelete("gone"), stage("."))
		w.expectData("gone", text)
	})
}

// TestSealedSegments resumes a copy across a rotation, so that its segments have different keys.
func TestSealedSegments(t *testing.T) {
	for _, traits := range []traits.Traits{{}, coldBucket.Traits} {
		synctest.Test(t, func(t *testing.T) {
			w := bareWorld(t)
			old := w.initSaving(Storage{Compress: true, Encrypt: true}, store1)
			w.store1.Set(simtest.Condition{Traits: traits})
			w.keepDeletedFor("0")
			data := w.cutFile(6)
			w.interrupt("store.Put", runNow, func(*simtest.Process) {})
			keys := w.initSaving(Storage{RotateKey: true})
			if n := w.counting("store.Put", runNow); n != 1 {
				t.Errorf("%d segments are written, want the missing one", n)
			}
			w.run(release("f"), rekey, task("repack"))
			expectSegments(t, w.store1, 6)
			segments := w.store1.Keys(layout.SegmentPrefix)
			for _, key := range segments {
				if !strings.HasSuffix(key, ".zst.age") || bytes.Contains(w.store1.Bytes(key), []byte(old.Newest())) {
					t.Errorf("%s is not compressed, or has the old key", key)
				}
			}
			restored := w.expectRestored(keys, map[string][]byte{"f": data}, store1)
			w.store1.Remove(segments[5])
			restored.expectFailure(release("f"), "too short")
		})
	}
}

func TestRekeyReportsColdObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bareWorld(t)
		w.initSaving(Storage{Encrypt: true}, store1)
		w.store1.Set(coldBucket)
		w.writeText("f", "text")
		w.run(runNow, release("f"))
		w.initSaving(Storage{RotateKey: true})
		w.expectFailure(rekey, "cold")
		w.store1.Set(simtest.Condition{Traits: coldBucket.Traits})
		if r := w.run(rekey); r.Files != 1 {
			t.Errorf("the second run moves %d files", r.Files)
		}
	})
}
