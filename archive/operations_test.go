// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

const policyPath = container.Dir + "/" + state.PolicyFile

func awaitLog(h *Node, g *RunningAgent, text string) {
	h.T.Helper()
	h.Await("the log line "+text, 20*time.Second, func() bool { return strings.Contains(g.Log(), text) })
}

func TestPolicyFileComesBack(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("high = 85", "high = 86")
		text := w.Read(policyPath)
		g := w.StartAgent()
		time.Sleep(1500 * time.Millisecond)

		w.Rename(policyPath, policyPath+"~") // as an editor does
		time.Sleep(4 * time.Second)
		if w.Exists(policyPath) {
			t.Fatal("the agent has not waited for the editor")
		}
		w.Rename(policyPath+"~", policyPath)
		time.Sleep(2 * time.Second)

		w.Remove(policyPath)
		w.ExpectFaults("archive_policy_faulty*is missing")
		w.AwaitFaults(8 * time.Second)
		w.ExpectData(policyPath, text)

		// An editor that saves at the last moment wins.
		mine := append([]byte("# mine\n"), text...)
		g.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Mknod" && strings.HasPrefix(c.Name, state.PolicyFile) {
				w.Write(policyPath, mine)
			}
			return do()
		})
		w.Remove(policyPath)
		w.AwaitFaults(8*time.Second + TaskPoll) // the new policy needs a dump
		if err := g.Stop(); err != nil {
			t.Fatal(err)
		}
		w.ExpectData(policyPath, mine)

		for _, bringBack := range []func() error{
			func() error { return FailureOf(w.Attempt(RunOnce)) },
			func() error { return w.TryInit(false) },
			func() error { return w.TryInit(false, Store2, Store1) },
		} {
			for _, name := range w.List(container.Dir) {
				w.Remove(container.Dir + "/" + name)
			}
			if err := bringBack(); err != nil {
				t.Fatal(err)
			}
			w.ExpectData(policyPath, mine)
		}
	})
}

func TestInitAdopts(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("f", 5000)
		w.Write("f", data)
		w.Run(RunNow, Release("f"))
		w.EditPolicy("high = 85", "high = 86")
		w.Mount.JumpClock(time.Hour) // the older dump has the later date
		w.Run(Task("dump"))
		w.Mount.JumpClock(-time.Hour)
		w.EditPolicy("high = 86", "high = 87")
		w.Run(Task("dump"))
		w.Site.SetStore("/moved", w.Store2)

		for _, c := range []struct {
			given  []string
			second string
		}{{[]string{Store2, Store1}, Store2}, {[]string{Store1}, Store2}, {[]string{"/moved"}, "/moved"}} {
			w.LoseState()
			if _, err := w.Attempt(RunNow); !errors.Is(err, ErrStateLost) {
				t.Fatalf("without the state directory: %v", err)
			}
			w.ExpectFaults("archive_state_lost*init --to")
			for range 2 {
				if err := w.TryInit(false, c.given...); err != nil {
					t.Fatalf("init --to %v: %v", c.given, err)
				}
			}
			w.ExpectFaults("archive_no_agent")
			p := w.PolicyInForce()
			if want := map[string]string{"copy1": Store1, "copy2": c.second}; !maps.Equal(p.Destinations, want) ||
				p.Release.High != 87 {
				t.Fatalf("init --to %v gives %v and high = %v", c.given, p.Destinations, p.Release.High)
			}
		}
		w.Run(Task("dump"), Task("repack"), Stage("f"))
		w.ExpectData("f", data)
	})
}

// Without a later dump, only the owner's record of a new destination knows of it.
func TestInitAdoptsAddedDestination(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Run(Task("dump"))
		time.Sleep(time.Second)
		w.EditPolicy("[destinations]", "[destinations]\nthird = \"/store3\"", "high = 85", "high = 86")
		if err := w.TryInit(false); err != nil {
			t.Fatal(err)
		}
		w.LoseState()
		if err := w.TryInit(false, Store1, "/store3"); err != nil {
			t.Fatal(err)
		}
		if p := w.PolicyInForce(); len(p.Destinations) != 3 || p.Release.High != 86 {
			t.Errorf("the policy has %v and high = %v", p.Destinations, p.Release.High)
		}
	})
}

func TestInitRefusesToAdopt(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 100))
		w.Run(RunNow)
		w.LoseState()
		other := w.EmptyVolume("other")
		if err := other.TryInit(false, Store1); !errors.Is(err, syscall.EEXIST) {
			t.Errorf("another volume: %v", err)
		}
		w.Site.SetStore("/clone", w.Store1.Clone())
		for want, addresses := range map[string][]string{
			"with the addresses of the old": nil,
			"no address is a destination":   {"/empty"},
			"mount its disk":                {Store1, "/empty"},
			"are both destination copy1":    {Store1, "/clone"},
		} {
			if err := w.TryInit(false, addresses...); err == nil || !strings.Contains(err.Error(), want) ||
				w.Exists(container.Dir) {
				t.Errorf("init --to %v: %v, want %q", addresses, err, want)
			}
		}

		// A new archive must not believe the marks of the old one.
		if err := w.TryInit(true, "/empty"); err != nil {
			t.Fatal(err)
		}
		if r := w.Run(RunNow); r.Files != 1 {
			t.Errorf("the new archive has copied %d files", r.Files)
		}
		w.LoseState()
		if err := w.TryInit(false, Store1, "/empty"); err == nil ||
			!strings.Contains(err.Error(), "different archives") {
			t.Errorf("two archives: %v", err)
		}
	})
}

// The index shows no file that changes all the time, and the notes that bound a dump are gone.
func TestDumpAfterLossOfNotes(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		second := w.Another("second")
		second.Write("dir/f", Contents("f", 100))
		ino := second.Stat("dir/f").Ino
		second.Sync()
		w.Run(RunNow, Release("dir/f"))
		w.LoseState()
		if err := w.TryInit(false, Store1); err != nil {
			t.Fatal(err)
		}
		if ino < format.LockGroup {
			t.Fatalf("inode %d is in the first group", ino)
		}
		p := w.Process().WithoutDevice()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Changed" {
				return nil
			}
			return do()
		})
		if r, err := RunIn(p, Task("dump")); err != nil || r.Bytes != 100 {
			t.Errorf("the dump has %d bytes: %v", r.Bytes, err)
		}
	})
}

func TestAgentWithoutItsDirectory(t *testing.T) {
	for name, lose := range NamedCases(map[string]func(*Node){
		"removed": (*Node).LoseState,
		"writable": func(h *Node) {
			h.Chmod(container.Dir, 0o777)
			h.EditPolicy("on_access = true", "on_access = false")
		},
		"replaced": func(h *Node) {
			h.RemoveXattr(container.Dir, state.NotePrefix+"id")
			h.Rename(container.Dir, "old")
			h.As(1000, 100).Write(policyPath,
				[]byte(strings.Replace(policy.New([]string{Store1}), "on_access = true", "on_access = false", 1)))
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				data := Contents("f", 100)
				w.Write("small", data)
				w.WriteAt("large", data, 5<<20)
				w.Run(RunNow, Release("."))
				g := w.StartAgent()
				time.Sleep(1500 * time.Millisecond)
				lose(w.Node)
				awaitLog(w.Node, g, "only recalls for waiting programs")
				w.ExpectFaults("archive_state_lost")
				names := w.List(".")
				w.ExpectData("small", data)
				if got := w.ReadAt("large", 5<<20, 200); !slices.Equal(got, data) {
					t.Errorf("the large file ends with %q", got)
				}
				time.Sleep(time.Second)
				if now := w.List("."); !slices.Equal(now, names) {
					t.Errorf("the root has %q, and had %q", now, names)
				}
				if name == "writable" {
					w.Chmod(container.Dir, 0o700)
					awaitLog(w.Node, g, "can use its state directory again")
				}
			})
		})
	}
}

// review returns a line for each finding of the volume's policy with some texts replaced.
func review(h *Node, oldNew ...string) (lines []string) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *Archive) (Report, error) {
		p, err := policy.Parse([]byte(strings.NewReplacer(oldNew...).Replace(a.Dir.Policy().Text)))
		if err != nil {
			return Report{}, err
		}
		a.Dir.UsePolicy(p)
		list, err := a.Review(ctx)
		for _, f := range list {
			lines = append(lines, map[bool]string{true: "warning: ", false: "mistake: "}[f.Warning]+f.Text)
		}
		return Report{}, err
	})
	return lines
}

func TestReview(t *testing.T) {
	const copies = `copies = [{ to = "copy1" }, { to = "copy2" }]`
	rule := func(path, action string) []string {
		return []string{"# A copy is made", "[[rule]]\npath = '" + path + "'\n" + action + "\n#"}
	}
	withoutSecond := []string{`copy2 = "/store2"`, "", `, { to = "copy2", age = "4m" }`, ""}
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("home/kim/tmp/f", Contents("f", 100))
		w.Symlink("home", "link")
		w.Run(RunNow)
		w.Site.SetStore("/mnt/inside", w.Store2)
		w.Site.Store("/hung").Set(simtest.Condition{Hung: true})
		w.Site.Store("/foreign").SetBytes(objects.Marker, []byte(`{"archive":"other","destination":"copy2"}`))
		for _, c := range []struct{ edit, want []string }{
			{nil, nil},
			{[]string{"[release]", "[release]\nrequire_copy = true"}, nil},
			{[]string{"[release]", "[release]\nrequire_copy = false"}, nil},
			{rule("home/kim", copies), nil},
			{rule("/home/*/tmp", copies), nil},
			{rule("**/tmp", copies), nil},
			{rule("{home,work}/kim", copies), nil},
			{rule("hom", copies), []string{"mistake*matches nothing"}},
			{rule("home/*/temp", copies), []string{"mistake*matches nothing"}},
			{rule("**/*.toml", copies), []string{"mistake*matches nothing"}},
			{rule("link/kim", copies), []string{"mistake*matches nothing"}},
			{rule("link", copies), []string{"mistake*matches nothing"}},
			{rule("home/kim/tmp/f/*", copies), []string{"mistake*matches nothing"}},
			{rule("scratch", "no_archive = true"), []string{"warning*matches nothing"}},
			{[]string{Store2, "/nothing"}, []string{"mistake: destination copy2*no object"}},
			{[]string{Store2, "/foreign"}, []string{"mistake*of archive other"}},
			{[]string{Store2, "/hung"}, []string{"mistake*does not answer"}},
			{[]string{Store2, "/mnt/inside"}, []string{"mistake*volume itself"}},
			{[]string{Store1, Store2, Store2, Store1},
				[]string{"mistake*is destination copy2", "mistake*is destination copy1"}},
			{withoutSecond, []string{"warning*single copy", "warning: destination copy2 was renamed or removed"}},
			{[]string{"copy1", "a", "copy2", "b"}, []string{"destination a", "destination b",
				"mistake: destination copy1*home/kim/tmp/f", "mistake: destination copy2*only copy"}},
		} {
			if got := review(w.Node, c.edit...); !LinesMatch(got, c.want...) {
				t.Errorf("with %q: %q, want %q", c.edit, got, c.want)
			}
		}
	})
}

func TestAgentReviewsPolicy(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`, { to = "copy2", age = "4m" }`, "", `"4m"`, `"0"`, `wait = "5m"`, `wait = "0"`)
		w.Write("f", Contents("f", 100))
		w.Run(RunNow)
		g := w.StartAgent()
		awaitLog(w.Node, g, "has a single copy")
		good, keys := w.Read(policyPath), w.Store2.Keys("")
		w.Site.SetStore("/mnt/inside", w.Store2)

		w.EditPolicy(`copy1 = "/store1"`, "", `to = "copy1"`, `to = "copy2"`, Store2, "/mnt/inside")
		awaitLog(w.Node, g, "destination copy1 was renamed or removed")
		awaitLog(w.Node, g, "volume itself")
		w.AwaitFaults(15*time.Second, "archive_destination_failing*volume itself",
			"archive_policy_faulty*copy1*only copy", "archive_dump_overdue")
		if FailureOf(w.Attempt(RunNow)) == nil || FailureOf(w.Attempt(Task("dump"))) == nil ||
			!slices.Equal(w.Store2.Keys(""), keys) {
			t.Errorf("the destination in the volume is used: %q", w.Store2.Keys(""))
		}

		w.Write(policyPath, good)
		w.Run(Task("dump"))
		w.AwaitFaults(20 * time.Second)
	})
}

func TestFaultsOfAgentsAndDestinations(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		plain := w.EmptyVolume("plain")
		for range 2 {
			if faults, err := plain.TryFaults(); err != ErrNoArchive {
				t.Errorf("a volume without an archive has %v, %v", faults, err)
			}
			plain.As(1000, 100).Mkdir(container.Dir)
		}
		w.Store1.Set(simtest.Condition{Hung: true})
		w.ExpectFaults("archive_no_agent", "archive_destination_failing*copy1*does not answer within 2s")

		g := w.StartAgent()
		time.Sleep(QuickProbe) // the audit at the start waits that long
		w.AwaitFaults(12*time.Second, "archive_destination_failing*copy1*does not answer within 10s")
		w.Store1.Set(simtest.Condition{})
		w.AwaitFaults(7 * time.Second)
		w.Another(w.Name).ExpectFaults("archive_no_agent") // the same host and mount point

		time.Sleep(time.Second) // the agent may be writing its first dump
		w.Site.SetStore(Store2, w.Store1)
		w.AwaitFaults(7*time.Second, "archive_destination_failing*copy2*is destination copy1")
		w.Site.SetStore(Store2, w.Store2)
		w.AwaitFaults(7 * time.Second)

		g.Pause(time.Minute)
		w.AwaitFaults(32*time.Second, "archive_no_agent*no sign of life")
	})
}

func TestBucketIsProbedEachMinute(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const bucket = "s3://bucket/a"
		w.Site.SetStore(bucket, w.Store2)
		w.EditPolicy(Store2, bucket)
		p, requests := w.Process(), make(chan string, 1000)
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Store == bucket && c.Op != "store.Read" {
				requests <- c.Op
			}
			return do()
		})
		w.StartAgentIn(p)
		// The first dump may wait for the second poll, and its audit then replaces the next one.
		time.Sleep(TaskPoll + time.Minute + 1500*time.Millisecond)
		first := len(requests)
		time.Sleep(time.Minute)
		// The probe reads the marker. The audit reads the marker and the owner, and lists the
		// owners, the dumps, and the objects of two days, since fake time starts at midnight.
		if len(requests) != first+1+6 {
			t.Errorf("%d requests in a minute", len(requests)-first)
		}
	})
}

func TestFaultsOfFilesAndDumps(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const noAgent = "archive_no_agent"
		lost, half, rotten := Contents("lost", 100), Contents("half", 100), Contents("rotten", 100)
		w.Write("lost", lost)
		w.Write("half", half)
		w.Write("rotten", rotten)
		w.Run(RunNow, Release("lost"))
		w.Rot("rotten", 0)
		w.Attempt(Task("scrub"))
		const healed = `archive_file_healed*"/mnt/rotten", kept in "/mnt/lost+found/`
		w.ExpectFaults(noAgent, healed)
		w.Remove("lost+found")

		w.Store1.Rot(lost)
		w.Store2.Rot(lost)
		w.Store1.Rot(half)
		w.Attempt(Task("verify"))
		w.ExpectFaults(noAgent, `archive_damaged*no good copy*"/mnt/lost"`, `archive_damaged*not replaced*"/mnt/half"`)
		w.Remove("lost")
		w.Run(RunNow)
		w.ExpectFaults(noAgent)

		w.Mount.JumpClock(29 * time.Hour)
		w.ExpectFaults(noAgent)
		w.Mount.JumpClock(2 * time.Hour)
		w.ExpectFaults(noAgent, "archive_dump_overdue*is overdue")
		w.Store1.Set(simtest.Condition{Down: true})
		w.Attempt(Task("dump"))
		w.Store1.Set(simtest.Condition{})
		w.ExpectFaults(noAgent, "archive_dump_overdue*has failed")
		w.Run(Task("dump"))
		w.ExpectFaults(noAgent)

		w.EditPolicy("# A copy is made", "[[rule]]\npath = ''\nno_archive = true\n#")
		if got := w.Faults(); !slices.ContainsFunc(got,
			func(s string) bool { return strings.Contains(s, "matches every file") }) {
			t.Errorf("a policy that excludes all files has the faults %q", got)
		}
	})
}

func TestFaultClearsWithRepairedDestination(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("f", 100)
		w.Write("f", data)
		w.Run(RunNow, Release("f"))
		backup := w.Store1.Clone()
		w.Store1.Rot(data)
		w.Store2.Rot(data)
		w.Attempt(Task("verify"))
		w.ExpectFaults("archive_no_agent", "archive_damaged*repair its destination and verify it")
		w.Site.SetStore(Store1, backup)
		w.Attempt(Task("verify"))
		w.Run(RunNow, Stage("f"))
		w.ExpectFaults("archive_no_agent")
		w.ExpectData("f", data)
	})
}

func TestFaultClearsWithScrub(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("f", 100)
		w.Write("f", data)
		w.Store2.Set(simtest.Condition{Down: true})
		w.ExpectFailure(BackUpOnly, "copy2")
		w.Rot("f", 10)
		w.Store2.Set(simtest.Condition{})
		w.ExpectFailure(BackUpOnly, "differs from its copies")
		w.ExpectFaults("archive_no_agent", "archive_damaged*scrub it", "archive_damaged*of the data device")
		w.Attempt(Task("scrub"))
		w.ExpectFaults("archive_no_agent", "archive_file_healed")
		w.ExpectData("f", data)
	})
}

// The time of a wait goes on when changes of the file wake the program.
func TestLongestWait(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 100))
		w.Run(RunNow, Release("f"))
		second := w.Another("second")
		longest := func() (data time.Duration) {
			w.Do(".",
				func(v *volume.Volume, _ *volume.Caller, _ format.Ino) error { data, _ = v.LongestWaits(); return nil })
			return data
		}
		done := w.Go(func(u simtest.User) { u.Read("f") })
		for range 3 {
			time.Sleep(7 * time.Second)
			second.SetXattr("f", "user.wake", time.Now().String())
		}
		time.Sleep(time.Second)
		if longest() < 21*time.Second {
			t.Errorf("the program has waited for %v", longest())
		}
		w.StartAgent()
		if err := <-done; err != nil || longest() != 0 {
			t.Errorf("after the recall: %v, and a wait of %v", err, longest())
		}
	})
}

func TestStatusAndAnotherPolicy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new.toml")
	if err := os.WriteFile(file, []byte("[destinations]\na = '/a'\n[[rule]]\nno_archive = true"), 0o600); err != nil {
		t.Fatal(err)
	}
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("by = []", `by = ["user"]`)
		w.As(1000, 100).Write("f", Contents("f", 100))
		w.Run(RunNow, Release("f"))
		w.EditPolicy("high = 85", "colour = 85")
		w.StartAgent()
		w.Await("the totals", time.Minute, func() bool {
			s := w.Status()
			return s.Agents == 1 && slices.Contains(s.States, Total{"released", 1, 100})
		})
		s := w.Status()
		if !strings.Contains(s.PolicyError, "colour") || !slices.Equal(s.Owners, []OwnerUse{{"user", 1000, 0, 100}}) {
			t.Errorf("the status is %+v", s)
		}
		var got string
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			if a.UsePolicy("") == nil || a.UsePolicy(file+".missing") == nil {
				t.Error("a faulty or missing policy is accepted")
			}
			if err := a.UsePolicy(file); err != nil {
				return Report{}, err
			}
			return a.List(ctx, []string{Mounted("f")}, func(f *FileStatus) error { got = f.State; return nil })
		})
		if got != "noarchive" {
			t.Errorf("with the other policy the file is %q", got)
		}
	})
}
