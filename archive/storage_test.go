// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

const keysPath = container.Dir + "/keys"

func TestSealedKeepsSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := NewSealedWorld(t, sealed.Form{}, Encrypted)
		w.Store2.Set(simtest.Condition{Traits: ColdBucket.Traits})
		files := map[string][]byte{"hush-dir/hush-name": []byte("hush-data"), "large": Contents("large", 200_000)}
		for name, data := range files {
			w.Write(name, data)
		}
		w.Symlink("hush-target", "link")
		w.SetXattr("large", "user.hush", "hush")
		p := w.Process()
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		w.Run(Task("dump"), Release("."))
		for _, key := range w.Store2.Keys("") {
			b := w.Store2.Bytes(key)
			if key != objects.Marker && (!strings.HasSuffix(key, ".age") || !bytes.HasPrefix(b, []byte("age-encr"))) ||
				bytes.Contains(b, []byte("hush-")) || bytes.Contains(b, []byte("[destinations]")) {
				t.Errorf("%s is not encrypted", key)
			}
		}
		xattrs := w.Xattrs(container.Dir)
		delete(xattrs, format.KeyPrefix+"000001-"+keys.Newest()) // no listing shows it
		shown := fmt.Sprint(p.Log(), w.Status(), w.Faults(), string(w.Read(simtest.PolicyFile)), xattrs)
		for _, key := range w.Store1.Keys("") {
			shown += string(w.Store1.Bytes(key))
		}
		name := keysPath + "/" + w.List(keysPath)[0]
		if strings.Contains(shown, "AGE-SECRET") || w.Stat(name).Mode&0o777 != 0o600 ||
			w.Stat(keysPath).Mode&0o777 != 0o700 {
			t.Error("the key is exposed")
		}
		if w.Restore(false, Store1).Exists(keysPath) {
			t.Error("a dump has the key")
		}
		w.ExpectRestored(keys, files, Store2)
	})
}

func TestSealedInit(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w, taken := BareWorld(t), filepath.Join(t.TempDir(), "taken")
		if err := os.WriteFile(taken, []byte("other"), 0o600); err != nil {
			t.Fatal(err)
		}
		w.Site.SetFileSystem(env.FileSystem{IsInMemory: true}, "/memory")
		for want, s := range map[string]Storage{
			"is in memory":                 {Encrypt: true, SaveKey: "/memory/key"},
			"a lost key is a lost archive": {Encrypt: true},
			"is in the volume":             {Encrypt: true, SaveKey: Mounted("key")},
			"is in the destination":        {Encrypt: true, SaveKey: Store1 + "/key"},
			"exists":                       {Encrypt: true, SaveKey: taken},
			"save the key":                 {Encrypt: true, SaveKey: taken + "/key"},
			"no destination is encrypted":  {SaveKey: taken},
		} {
			ExpectErrorText(t, w.InitStorage(nil, s, Store1), want)
		}
		if w.Exists(container.Dir) || len(w.Store1.Keys("")) > 0 {
			t.Fatal("an init that failed has written something")
		}
		for range 2 {
			if err := w.InitStorage(nil, Storage{Compress: true}, Store1); err != nil {
				t.Fatal(err)
			}
		}
		ExpectErrorText(t, w.InitStorage(nil, Storage{Encrypt: true}), "[storage]")
		text := bytes.Repeat([]byte("text "), 20_000)
		w.Write("a", text)
		w.Run(RunNow, Release("a"))
		if n := len(w.Store1.Bytes(w.Store1.Keys(destination.ObjectsPrefix)[0])); n > len(text)/10 {
			t.Errorf("the object has %d bytes", n)
		}

		w.EditPolicy("[destinations]", "[destinations]\ncopy2 = \""+Store2+"\"", "\n[storage]",
			"\n[storage]\ncopy2 = { encrypt = true }", "\ncopies = [", "\ncopies = [{ to = \"copy2\" }, ")
		ExpectErrorText(t, w.InitStorage(nil, Storage{}), "--save-key")
		keys := w.InitSaving(Storage{})
		w.Run(RunNow)
		w.ExpectRestored(keys, map[string][]byte{"a": text}, Store2)
	})
}

// TestSealedInitIsInterrupted cuts the power before the key is written, before it is committed, and
// before the owner is stored.
func TestSealedInitIsInterrupted(t *testing.T) {
	for _, at := range []string{"WriteAt 2", "Commit 4", "store.Put 2"} {
		synctest.Test(t, func(t *testing.T) {
			w, s := BareWorld(t), Storage{Encrypt: true, SaveKey: filepath.Join(t.TempDir(), "key")}
			p, counts := w.Process(), make(map[string]int)
			var boot func() *testvolume.Volume
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Read" || !strings.HasPrefix(at, c.Op) {
					return do()
				}
				if counts[c.Op]++; at != fmt.Sprint(c.Op, " ", counts[c.Op]) {
					return do()
				}
				boot = w.Vol.Snapshot()
				return syscall.EIO
			})
			if _, err := InitializeWith(p.Ctx, p.Env, []string{Store1}, false, s); err == nil {
				t.Fatalf("init does not reach %s", at)
			}
			p.Kill()
			keys, _ := sealed.ReadRing(s.SaveKey)
			h := NewNode(t, w.Site, "again", boot())
			if err := h.InitStorage(keys, s, Store1); err != nil {
				t.Fatalf("after %s: %v", at, err)
			}
			h.Run(Task("dump"))
			if _, err := RunIn(h.WithKeys(keys), Task("drill")); err != nil {
				t.Fatalf("after %s: %v", at, err)
			}
		})
	}
}

func TestSealedWithoutKey(t *testing.T) {
	testenv.Slow(t)
	SimulateSealed(t, func(t *testing.T, w *World, keys *sealed.Ring) {
		w.KeepDeletedFor("0")
		files := map[string][]byte{"offline": w.ArchiveAlone("offline", 100), "online": w.ArchiveAlone("online", 100)}
		w.ArchiveAlone("gone", 100)
		w.Remove("gone")
		w.Run(Task("dump"), Release("offline"))
		stored, name := fmt.Sprint(w.Store2.Keys("")), keysPath+"/"+w.List(keysPath)[0]
		wrong, _ := new(sealed.Ring).WithNew()
		removeKeyXattrs(w)
		for _, text := range []string{wrong.Encode(), "rubbish", ""} {
			w.Write(name, []byte(text))
			if text == "" {
				w.Remove(name)
			}
			for _, c := range []Command{Release("online"), Task("verify"), Task("repack"), Task("drill")} {
				ExpectErrorText(t, FailureOf(w.Attempt(c)), "the key is missing or wrong")
			}
			if !strings.Contains(fmt.Sprint(w.Faults()), "archive_key_missing") {
				t.Errorf("the faults are %q", w.Faults())
			}
			w.ExpectState(Released, "offline")
			w.ExpectState(Releasable, "online")
			if now := fmt.Sprint(w.Store2.Keys("")); now != stored {
				t.Fatalf("the destination had %s, and has %s", stored, now)
			}
		}
		empty := w.EmptyVolume("empty")
		for _, ring := range []*sealed.Ring{nil, wrong} {
			_, err := empty.RestoreWithKeys(ring, true, Store2)
			ExpectErrorText(t, err, "the key is missing or wrong")
			ExpectErrorText(t, w.InitStorage(ring, Storage{SaveKey: t.TempDir() + "/new"}),
				"the key is missing or wrong")
		}
		if err := w.InitStorage(keys, Storage{}); err != nil || empty.Exists(container.Dir) {
			t.Fatal(err)
		}
		w.Run(Stage("offline"), Task("repack"), Release("online"))
		w.ExpectData("offline", files["offline"])
	})
}

// removeKeyXattrs leaves the keys as release 0.7 has stored them.
func removeKeyXattrs(w *World) {
	for name := range w.Xattrs(container.Dir) {
		if strings.HasPrefix(name, format.KeyPrefix) {
			w.RemoveXattr(container.Dir, name)
		}
	}
}

// TestKeysOutlastTheirFiles: the first key is of an earlier release, so an agent has to keep it.
func TestKeysOutlastTheirFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := NewSealedWorld(t, sealed.Form{}, Encrypted)
		w.SetCopies(`{ to = "copy2" }`)
		files := map[string][]byte{"old": w.ArchiveAlone("old", 100)}
		removeKeyXattrs(w)
		agent := w.StartAgent()
		time.Sleep(time.Second)
		_ = agent.Stop()
		for _, name := range w.List(container.Dir) {
			w.Remove(container.Dir + "/" + name)
		}
		keys := w.InitSaving(Storage{RotateKey: true})
		files["new"] = w.ArchiveAlone("new", 100)
		w.Run(Release("."), Task("dump"))
		names := w.List(keysPath)
		w.Write(keysPath+"/"+names[0], make([]byte, 100)) // as after the loss of the data device
		w.Remove(keysPath + "/" + names[1])
		w.Run(Stage("."), RunOnce)
		for name, data := range files {
			w.ExpectData(name, data)
		}
		if again := w.InitSaving(Storage{}); !slices.Equal(again.IDs(), keys.IDs()) || len(w.List(keysPath)) != 2 {
			t.Errorf("the keys %q have become %q, in %q", keys.IDs(), again.IDs(), w.List(keysPath))
		}
		for _, key := range w.Store1.Keys("") { // the plain destination has dumps
			b := w.Store1.Bytes(key)
			if plain, err := zstd.DecodeTo(nil, b); err == nil {
				b = plain
			}
			if bytes.Contains(b, []byte("AGE-SECRET")) || bytes.Contains(b, []byte(format.KeyPrefix)) {
				t.Errorf("%s has a key", key)
			}
		}
	})
}

// TestSealedKeyVanishes: a process that knows the key may recall, but not release.
func TestSealedKeyVanishes(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		data := w.ArchiveAlone("a", 100)
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			if r, err := Release("a")(ctx, a); FailureOf(r, err) != nil {
				return r, err
			}
			w.Remove(keysPath + "/" + w.List(keysPath)[0])
			removeKeyXattrs(w)
			r, err := Stage("a")(ctx, a)
			ExpectErrorText(t, FailureOf(Release("a")(ctx, a)), "the key is missing or wrong")
			return r, err
		})
		w.ExpectData("a", data)
	})
}

func rekey(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "repack", TaskOptions{Rekey: true})
}

func TestSealedRotation(t *testing.T) {
	testenv.Slow(t)
	SimulateSealed(t, func(t *testing.T, w *World, old *sealed.Ring) {
		w.KeepDeletedFor("0")
		files := map[string][]byte{"old": w.ArchiveAlone("old", 30_000), "new": Contents("new", 100)}
		w.Run(Release("old"), Task("dump"))
		var keys *sealed.Ring
		w.Another("second").Run(func(ctx context.Context, a *Archive) (Report, error) {
			if r, err := Task("verify")(ctx, a); FailureOf(r, err) != nil {
				return r, err
			}
			ExpectErrorText(t, w.InitStorage(nil, Storage{RotateKey: true}), "--save-key")
			keys = w.InitSaving(Storage{RotateKey: true})
			w.Write("new", files["new"])
			w.Sync()
			return RunNow(ctx, a)
		})
		_, err := RunIn(w.WithKeys(old), Task("drill"))
		ExpectErrorText(t, err, "lacks key "+keys.Newest())
		ExpectErrorText(t, err, "init --save-key")
		ExpectErrorText(t, FailureOf(w.EmptyVolume("empty").RestoreWithKeys(old, true, Store2)),
			"needs key "+keys.Newest())
		if r, err := RunIn(w.WithKeys(keys), Task("drill")); FailureOf(r, err) != nil || r.Files != 2 {
			t.Errorf("the drill: %+v, %v", r, err)
		}
		if r := w.Run(Task("repack")); r.Files != 0 {
			t.Errorf("a plain repack moves %d files", r.Files)
		}
		if first, second := w.Run(rekey), w.Run(rekey); first.Files != 1 || second.Files != 0 {
			t.Errorf("%d and %d files are moved", first.Files, second.Files)
		}
		for _, key := range w.Store2.Keys("") {
			if bytes.Contains(w.Store2.Bytes(key), []byte(old.Newest())) && key != "meta/owners/000001.age" {
				t.Errorf("%s still has the old key", key)
			}
		}
		w.ExpectRestored(keys, files, Store2).Run(Release("."))
	})
}

func TestSealedDamage(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		for _, name := range []string{"a", "b", "c"} {
			w.Write(name, Contents(name, 150_000))
		}
		w.Run(RunNow)
		key := w.Store2.Keys(destination.ObjectsPrefix)[0]
		b := w.Store2.Bytes(key)
		b[len(b)/2] ^= 1
		w.Store2.SetBytes(key, b)
		w.ExpectFailure(Task("verify"), "cannot be decrypted")
		w.ExpectState(Damaged, "b")
		w.ExpectState(Releasable, "a", "c")
		w.Store2.SetBytes(key, b[:len(b)/2])
		w.ExpectFailure(Release("c"), "too short")
		w.Run(Release("a"), Stage("a"), RunNow, Release("."))
		w.ExpectState(Released, "a", "b", "c")
	})
}

// TestSealedRefusesPlain replaces an encrypted destination with a plain one of the same names.
func TestSealedRefusesPlain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := NewSealedWorld(t, Encrypted, Encrypted)
		marker := string(w.Store2.Bytes(objects.Marker))
		w.Store2.SetBytes(objects.Marker, []byte("{"+marker[strings.LastIndex(marker, `"archive"`):len(marker)-2]))
		w.Store2.SetBytes(destination.OwnersPrefix+"000001", fmt.Appendf(nil, `{"fsid":"%016x"}`,
			w.Process().Env.Volume.Fsid()))
		w.Write("a", []byte("a"))
		w.ExpectFailure(RunNow, "is plain, but the policy has copy2 as encrypted")
		empty := w.EmptyVolume("empty")
		_, err := empty.RestoreWithKeys(keys, true, Store2)
		ExpectErrorText(t, err, "none of the destinations is encrypted")
		_, err = empty.RestoreWithKeys(keys, true, Store1, Store2)
		ExpectErrorText(t, err, "should be encrypted")
		if list := w.Store2.Keys(destination.ObjectsPrefix); len(list) > 0 {
			t.Errorf("the destination has %v", list)
		}
	})
}

func TestSealedColdAndLocked(t *testing.T) {
	testenv.Slow(t)
	SimulateSealed(t, func(t *testing.T, w *World, keys *sealed.Ring) {
		c := ColdBucket
		c.Cold, c.Traits.Lock = time.Second, time.Hour
		w.Store2.Set(c)
		files := map[string][]byte{"old": Contents("old", 30_000), "new": Contents("new", 100)}
		w.Write("old", files["old"])
		w.RunWithoutFetch(RunNow, Task("dump"))
		time.Sleep(time.Hour)
		w.RunWithoutFetch(Task("repack"))
		w.Write("new", files["new"])
		w.RunWithoutFetch(RunNow, Task("verify"), Release("."))
		time.Sleep(time.Hour / 2)
		w.Store2.RemoveUnlocked()
		w.ExpectRestored(keys, files, Store2)
	})
}

// TestSealedUndeleteFromColdObject: a listing has the stored size of a compressed object, from
// which no offset in its warm index follows.
func TestSealedUndeleteFromColdObject(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		w.Store2.Set(ColdBucket)
		w.WriteText("kept", "kept")
		w.WriteText("gone", "gone")
		w.Run(RunNow)
		w.Remove("gone")
		w.Run(Task("dump"))
		w.RunWithoutFetch(Undelete("gone"))
		w.StartAgent()
		w.ExpectTexts("gone", "gone")
	})
}

// TestSealedColdWithoutIndex: the size of such an object is unknown, which is no damage.
func TestSealedColdWithoutIndex(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		data := w.ArchiveAlone("a", 100)
		w.Store2.Set(simtest.Condition{Cold: time.Second})
		if r := w.Run(Release("a"), Task("repack")); r.Files != 0 {
			t.Errorf("the repack moves %d files", r.Files)
		}
		w.Run(Stage("a"))
		w.ExpectData("a", data)
	})
}

// TestSealedRepack: an object is half empty by its plain size.
func TestSealedRepack(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		text := bytes.Repeat([]byte("text "), 40_000)
		w.Write("gone", text)
		w.Write("kept", text[:20_000])
		w.Run(RunNow, Task("dump"), Release("."))
		w.Remove("gone")
		if r := w.Run(Task("repack")); r.Files != 1 {
			t.Errorf("the repack moves %d files", r.Files)
		}
		w.Run(Undelete("gone"), Stage("."))
		w.ExpectData("gone", text)
	})
}

// TestSealedSegments resumes a copy across a rotation, so that its segments have different keys.
func TestSealedSegments(t *testing.T) {
	testenv.Slow(t)
	for _, traits := range []objects.Traits{{}, ColdBucket.Traits} {
		synctest.Test(t, func(t *testing.T) {
			w := BareWorld(t)
			old := w.InitSaving(Storage{Compress: true, Encrypt: true}, Store1)
			w.Store1.Set(simtest.Condition{Traits: traits})
			w.KeepDeletedFor("0")
			data := w.CutFile(6)
			w.Interrupt("store.Put", RunNow, func(*simtest.Process) {})
			keys := w.InitSaving(Storage{RotateKey: true})
			if n := w.Counting("store.Put", RunNow); n != 1 {
				t.Errorf("%d segments are written, want the missing one", n)
			}
			w.Run(Release("f"), rekey, Task("repack"))
			ExpectSegments(t, w.Store1, 6)
			segments := w.Store1.Keys(container.SegmentPrefix)
			for _, key := range segments {
				if !strings.HasSuffix(key, ".zst.age") || bytes.Contains(w.Store1.Bytes(key), []byte(old.Newest())) {
					t.Errorf("%s is not compressed, or has the old key", key)
				}
			}
			restored := w.ExpectRestored(keys, map[string][]byte{"f": data}, Store1)
			w.Store1.Remove(segments[5])
			restored.ExpectFailure(Release("f"), "too short")
		})
	}
}

func TestRekeyReportsColdObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := BareWorld(t)
		w.InitSaving(Storage{Encrypt: true}, Store1)
		w.Store1.Set(ColdBucket)
		w.WriteText("f", "text")
		w.Run(RunNow, Release("f"))
		w.InitSaving(Storage{RotateKey: true})
		w.ExpectFailure(rekey, "cold")
		w.Store1.Set(simtest.Condition{Traits: ColdBucket.Traits})
		if r := w.Run(rekey); r.Files != 1 {
			t.Errorf("the second run moves %d files", r.Files)
		}
	})
}
