// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
	"scoutfs/volume"
)

const policyPath = container.Dir + "/" + state.PolicyFile

func (h *host) tryInit(takeOver bool, addresses ...string) error {
	p := h.Process()
	defer p.Kill()
	_, err := initialize(p.Ctx, p.Env, addresses, takeOver)
	return err
}

// loseState removes the state directory, as a daemon of release 0.2 lets root do.
func (h *host) loseState() {
	h.RemoveXattr(container.Dir, state.NotePrefix+"id")
	h.Remove(container.Dir)
	h.Sync()
}

func (h *host) policyInForce() (p *policy.Policy) {
	h.t.Helper()
	h.run(func(_ context.Context, a *Archive) (Report, error) { p = a.dir.Policy(); return Report{}, nil })
	return p
}

func (h *host) tryFaults() ([]Fault, error) {
	p := h.Process()
	defer p.Kill()
	return new(survey).run(p.Ctx, p.Env)
}

// faults returns a line for each fault, with its code, message and detail.
func (h *host) faults() (lines []string) {
	h.t.Helper()
	faults, err := h.tryFaults()
	if err != nil {
		h.t.Fatal(err)
	}
	for _, f := range faults {
		lines = append(lines, f.Code+" "+f.Message+" "+f.Detail)
	}
	return lines
}

// linesMatch wants one line for each text, in order. The line has the parts of the text, which *
// separates.
func linesMatch(lines []string, want ...string) bool {
	return slices.EqualFunc(lines, want, func(line, text string) bool {
		return !slices.ContainsFunc(strings.Split(text, "*"),
			func(part string) bool { return !strings.Contains(line, part) })
	})
}

func (h *host) expectFaults(want ...string) {
	h.t.Helper()
	if got := h.faults(); !linesMatch(got, want...) {
		h.t.Fatalf("%s has the faults %q, want %q", h.Name, got, want)
	}
}

func (h *host) awaitFaults(limit time.Duration, want ...string) {
	h.t.Helper()
	for start := time.Now(); !linesMatch(h.faults(), want...) && time.Since(start) < limit; {
		time.Sleep(time.Second)
	}
	h.expectFaults(want...)
}

func (h *host) awaitLog(g *runningAgent, text string) {
	h.t.Helper()
	h.await("the log line "+text, 20*time.Second, func() bool { return strings.Contains(g.Log(), text) })
}

func TestPolicyFileComesBack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("high = 85", "high = 86")
		text := w.Read(policyPath)
		g := w.startAgent()
		time.Sleep(1500 * time.Millisecond)

		w.Rename(policyPath, policyPath+"~") // as an editor does
		time.Sleep(4 * time.Second)
		if w.Exists(policyPath) {
			t.Fatal("the agent has not waited for the editor")
		}
		w.Rename(policyPath+"~", policyPath)
		time.Sleep(2 * time.Second)

		w.Remove(policyPath)
		w.expectFaults("archive_policy_faulty*is missing")
		w.awaitFaults(8 * time.Second)
		w.expectData(policyPath, text)

		// An editor that saves at the last moment wins.
		mine := append([]byte("# mine\n"), text...)
		g.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Mknod" && strings.HasPrefix(c.Name, state.PolicyFile) {
				w.Write(policyPath, mine)
			}
			return do()
		})
		w.Remove(policyPath)
		w.awaitFaults(8*time.Second + taskPoll) // the new policy needs a dump
		if err := g.stop(); err != nil {
			t.Fatal(err)
		}
		w.expectData(policyPath, mine)

		for _, bringBack := range []func() error{
			func() error { return failureOf(w.try(runOnce)) },
			func() error { return w.tryInit(false) },
			func() error { return w.tryInit(false, store2, store1) },
		} {
			for _, name := range w.List(container.Dir) {
				w.Remove(container.Dir + "/" + name)
			}
			if err := bringBack(); err != nil {
				t.Fatal(err)
			}
			w.expectData(policyPath, mine)
		}
	})
}

func TestInitAdopts(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("f", 5000)
		w.Write("f", data)
		w.run(runNow, release("f"))
		w.EditPolicy("high = 85", "high = 86")
		w.Mount.JumpClock(time.Hour) // the older dump has the later date
		w.run(task("dump"))
		w.Mount.JumpClock(-time.Hour)
		w.EditPolicy("high = 86", "high = 87")
		w.run(task("dump"))
		w.site.SetStore("/moved", w.store2)

		for _, c := range []struct {
			given  []string
			second string
		}{{[]string{store2, store1}, store2}, {[]string{store1}, store2}, {[]string{"/moved"}, "/moved"}} {
			w.loseState()
			if _, err := w.try(runNow); !errors.Is(err, errStateLost) {
				t.Fatalf("without the state directory: %v", err)
			}
			w.expectFaults("archive_state_lost*init --to")
			for range 2 {
				if err := w.tryInit(false, c.given...); err != nil {
					t.Fatalf("init --to %v: %v", c.given, err)
				}
			}
			w.expectFaults("archive_no_agent")
			p := w.policyInForce()
			if want := map[string]string{"copy1": store1, "copy2": c.second}; !maps.Equal(p.Destinations, want) ||
				p.Release.High != 87 {
				t.Fatalf("init --to %v gives %v and high = %v", c.given, p.Destinations, p.Release.High)
			}
		}
		w.run(task("dump"), task("repack"), stage("f"))
		w.expectData("f", data)
	})
}

// Without a later dump, only the owner's record of a new destination knows of it.
func TestInitAdoptsAddedDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.run(task("dump"))
		time.Sleep(time.Second)
		w.EditPolicy("[destinations]", "[destinations]\nthird = \"/store3\"", "high = 85", "high = 86")
		if err := w.tryInit(false); err != nil {
			t.Fatal(err)
		}
		w.loseState()
		if err := w.tryInit(false, store1, "/store3"); err != nil {
			t.Fatal(err)
		}
		if p := w.policyInForce(); len(p.Destinations) != 3 || p.Release.High != 86 {
			t.Errorf("the policy has %v and high = %v", p.Destinations, p.Release.High)
		}
	})
}

func TestInitRefusesToAdopt(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 100))
		w.run(runNow)
		w.loseState()
		other := w.emptyVolume("other")
		if err := other.tryInit(false, store1); !errors.Is(err, syscall.EEXIST) {
			t.Errorf("another volume: %v", err)
		}
		w.site.SetStore("/clone", w.store1.Clone())
		for want, addresses := range map[string][]string{
			"with the addresses of the old": nil,
			"no address is a destination":   {"/empty"},
			"mount its disk":                {store1, "/empty"},
			"are both destination copy1":    {store1, "/clone"},
		} {
			if err := w.tryInit(false, addresses...); err == nil || !strings.Contains(err.Error(), want) ||
				w.Exists(container.Dir) {
				t.Errorf("init --to %v: %v, want %q", addresses, err, want)
			}
		}

		// A new archive must not believe the marks of the old one.
		if err := w.tryInit(true, "/empty"); err != nil {
			t.Fatal(err)
		}
		if r := w.run(runNow); r.Files != 1 {
			t.Errorf("the new archive has copied %d files", r.Files)
		}
		w.loseState()
		if err := w.tryInit(false, store1, "/empty"); err == nil ||
			!strings.Contains(err.Error(), "different archives") {
			t.Errorf("two archives: %v", err)
		}
	})
}

// The index shows no file that changes all the time, and the notes that bound a dump are gone.
func TestDumpAfterLossOfNotes(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		second := w.another("second")
		second.Write("dir/f", contents("f", 100))
		ino := second.Stat("dir/f").Ino
		second.Sync()
		w.run(runNow, release("dir/f"))
		w.loseState()
		if err := w.tryInit(false, store1); err != nil {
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
		if r, err := runIn(p, task("dump")); err != nil || r.Bytes != 100 {
			t.Errorf("the dump has %d bytes: %v", r.Bytes, err)
		}
	})
}

func TestAgentWithoutItsDirectory(t *testing.T) {
	for name, lose := range map[string]func(*host){
		"removed": (*host).loseState,
		"writable": func(h *host) {
			h.Chmod(container.Dir, 0o777)
			h.EditPolicy("on_access = true", "on_access = false")
		},
		"replaced": func(h *host) {
			h.RemoveXattr(container.Dir, state.NotePrefix+"id")
			h.Rename(container.Dir, "old")
			h.As(1000, 100).Write(policyPath,
				[]byte(strings.Replace(policy.New([]string{store1}), "on_access = true", "on_access = false", 1)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				data := contents("f", 100)
				w.Write("small", data)
				w.WriteAt("large", data, 5<<20)
				w.run(runNow, release("."))
				g := w.startAgent()
				time.Sleep(1500 * time.Millisecond)
				lose(w.host)
				w.awaitLog(g, "only recalls for waiting programs")
				w.expectFaults("archive_state_lost")
				names := w.List(".")
				w.expectData("small", data)
				if got := w.ReadAt("large", 5<<20, 200); !slices.Equal(got, data) {
					t.Errorf("the large file ends with %q", got)
				}
				time.Sleep(time.Second)
				if now := w.List("."); !slices.Equal(now, names) {
					t.Errorf("the root has %q, and had %q", now, names)
				}
				if name == "writable" {
					w.Chmod(container.Dir, 0o700)
					w.awaitLog(g, "can use its state directory again")
				}
			})
		})
	}
}

// review returns a line for each finding of the volume's policy with some texts replaced.
func (h *host) review(oldNew ...string) (lines []string) {
	h.t.Helper()
	h.run(func(ctx context.Context, a *Archive) (Report, error) {
		p, err := policy.Parse([]byte(strings.NewReplacer(oldNew...).Replace(a.dir.Policy().Text)))
		if err != nil {
			return Report{}, err
		}
		a.dir.UsePolicy(p)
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
	simulate(t, func(t *testing.T, w *world) {
		w.Write("home/kim/tmp/f", contents("f", 100))
		w.Symlink("home", "link")
		w.run(runNow)
		w.site.SetStore("/mnt/inside", w.store2)
		w.site.Store("/hung").Set(simtest.Condition{Hung: true})
		w.site.Store("/foreign").SetBytes(objects.Marker, []byte(`{"archive":"other","destination":"copy2"}`))
		for _, c := range []struct{ edit, want []string }{
			{nil, nil},
			{[]string{"require_copy = true", ""}, []string{"warning*add require_copy = true"}},
			{[]string{"require_copy = true", "require_copy = false"}, nil},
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
			{[]string{store2, "/nothing"}, []string{"mistake: destination copy2*no object"}},
			{[]string{store2, "/foreign"}, []string{"mistake*of archive other"}},
			{[]string{store2, "/hung"}, []string{"mistake*does not answer"}},
			{[]string{store2, "/mnt/inside"}, []string{"mistake*volume itself"}},
			{[]string{store1, store2, store2, store1},
				[]string{"mistake*is destination copy2", "mistake*is destination copy1"}},
			{withoutSecond, []string{"warning*single copy", "warning: destination copy2 was renamed or removed"}},
			{[]string{"copy1", "a", "copy2", "b"}, []string{"destination a", "destination b",
				"mistake: destination copy1*home/kim/tmp/f", "mistake: destination copy2*only copy"}},
		} {
			if got := w.review(c.edit...); !linesMatch(got, c.want...) {
				t.Errorf("with %q: %q, want %q", c.edit, got, c.want)
			}
		}
	})
}

func TestAgentReviewsPolicy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`, { to = "copy2", age = "4m" }`, "", `"4m"`, `"0"`, `wait = "5m"`, `wait = "0"`)
		w.Write("f", contents("f", 100))
		w.run(runNow)
		g := w.startAgent()
		w.awaitLog(g, "has a single copy")
		good, keys := w.Read(policyPath), w.store2.Keys("")
		w.site.SetStore("/mnt/inside", w.store2)

		w.EditPolicy(`copy1 = "/store1"`, "", `to = "copy1"`, `to = "copy2"`, store2, "/mnt/inside")
		w.awaitLog(g, "destination copy1 was renamed or removed")
		w.awaitLog(g, "volume itself")
		w.awaitFaults(15*time.Second, "archive_destination_failing*volume itself",
			"archive_policy_faulty*copy1*only copy", "archive_dump_overdue")
		if failureOf(w.try(runNow)) == nil || failureOf(w.try(task("dump"))) == nil ||
			!slices.Equal(w.store2.Keys(""), keys) {
			t.Errorf("the destination in the volume is used: %q", w.store2.Keys(""))
		}

		w.Write(policyPath, good)
		w.run(task("dump"))
		w.awaitFaults(20 * time.Second)
	})
}

func TestFaultsOfAgentsAndDestinations(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		plain := w.emptyVolume("plain")
		for range 2 {
			if faults, err := plain.tryFaults(); err != ErrNoArchive {
				t.Errorf("a volume without an archive has %v, %v", faults, err)
			}
			plain.As(1000, 100).Mkdir(container.Dir)
		}
		w.store1.Set(simtest.Condition{Hung: true})
		w.expectFaults("archive_no_agent", "archive_destination_failing*copy1*does not answer within 2s")

		g := w.startAgent()
		time.Sleep(quickProbe) // the audit at the start waits that long
		w.awaitFaults(12*time.Second, "archive_destination_failing*copy1*does not answer within 10s")
		w.store1.Set(simtest.Condition{})
		w.awaitFaults(7 * time.Second)
		w.another(w.Name).expectFaults("archive_no_agent") // the same host and mount point

		w.site.SetStore(store2, w.store1)
		w.awaitFaults(7*time.Second, "archive_destination_failing*copy2*is destination copy1")
		w.site.SetStore(store2, w.store2)
		w.awaitFaults(7 * time.Second)

		g.Pause(time.Minute)
		w.awaitFaults(32*time.Second, "archive_no_agent*no sign of life")
	})
}

func TestBucketIsProbedEachMinute(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const bucket = "s3://bucket/a"
		w.site.SetStore(bucket, w.store2)
		w.EditPolicy(store2, bucket)
		p, requests := w.Process(), make(chan string, 1000)
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Store == bucket && c.Op != "store.Read" {
				requests <- c.Op
			}
			return do()
		})
		w.startAgentIn(p)
		// The first dump may wait for the second poll, and its audit then replaces the next one.
		time.Sleep(taskPoll + time.Minute + 1500*time.Millisecond)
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
	simulate(t, func(t *testing.T, w *world) {
		const noAgent = "archive_no_agent"
		lost, half, rotten := contents("lost", 100), contents("half", 100), contents("rotten", 100)
		w.Write("lost", lost)
		w.Write("half", half)
		w.Write("rotten", rotten)
		w.run(runNow, release("lost"))
		w.Rot("rotten", 0)
		w.try(task("scrub"))
		const healed = `archive_file_healed*"/mnt/rotten", kept in "/mnt/lost+found/`
		w.expectFaults(noAgent, healed)
		w.Remove("lost+found")

		w.store1.Rot(lost)
		w.store2.Rot(lost)
		w.store1.Rot(half)
		w.try(task("verify"))
		w.expectFaults(noAgent, `archive_damaged*no good copy*"/mnt/lost"`, `archive_damaged*not replaced*"/mnt/half"`)
		w.Remove("lost")
		w.run(runNow)
		w.expectFaults(noAgent)

		w.Mount.JumpClock(29 * time.Hour)
		w.expectFaults(noAgent)
		w.Mount.JumpClock(2 * time.Hour)
		w.expectFaults(noAgent, "archive_dump_overdue*is overdue")
		w.store1.Set(simtest.Condition{Down: true})
		w.try(task("dump"))
		w.store1.Set(simtest.Condition{})
		w.expectFaults(noAgent, "archive_dump_overdue*has failed")
		w.run(task("dump"))
		w.expectFaults(noAgent)

		w.EditPolicy("# A copy is made", "[[rule]]\npath = ''\nno_archive = true\n#")
		if got := w.faults(); !slices.ContainsFunc(got,
			func(s string) bool { return strings.Contains(s, "matches every file") }) {
			t.Errorf("a policy that excludes all files has the faults %q", got)
		}
	})
}

func TestFaultClearsWithRepairedDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("f", 100)
		w.Write("f", data)
		w.run(runNow, release("f"))
		backup := w.store1.Clone()
		w.store1.Rot(data)
		w.store2.Rot(data)
		w.try(task("verify"))
		w.expectFaults("archive_no_agent", "archive_damaged*repair its destination and verify it")
		w.site.SetStore(store1, backup)
		w.try(task("verify"))
		w.run(runNow, stage("f"))
		w.expectFaults("archive_no_agent")
		w.expectData("f", data)
	})
}

func TestFaultClearsWithScrub(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("f", 100)
		w.Write("f", data)
		w.store2.Set(simtest.Condition{Down: true})
		w.expectFailure(backUpOnly, "copy2")
		w.Rot("f", 10)
		w.store2.Set(simtest.Condition{})
		w.expectFailure(backUpOnly, "differs from its copies")
		w.expectFaults("archive_no_agent", "archive_damaged*scrub it", "archive_damaged*of the data device")
		w.try(task("scrub"))
		w.expectFaults("archive_no_agent", "archive_file_healed")
		w.expectData("f", data)
	})
}

// The time of a wait goes on when changes of the file wake the program.
func TestLongestWait(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 100))
		w.run(runNow, release("f"))
		second := w.another("second")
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
		w.startAgent()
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
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("by = []", `by = ["user"]`)
		w.As(1000, 100).Write("f", contents("f", 100))
		w.run(runNow, release("f"))
		w.EditPolicy("high = 85", "colour = 85")
		w.startAgent()
		w.await("the totals", time.Minute, func() bool {
			s := w.status()
			return s.Agents == 1 && slices.Contains(s.States, Total{"released", 1, 100})
		})
		s := w.status()
		if !strings.Contains(s.PolicyError, "colour") || !slices.Equal(s.Owners, []OwnerUse{{"user", 1000, 0, 100}}) {
			t.Errorf("the status is %+v", s)
		}
		var got string
		w.run(func(ctx context.Context, a *Archive) (Report, error) {
			if a.UsePolicy("") == nil || a.UsePolicy(file+".missing") == nil {
				t.Error("a faulty or missing policy is accepted")
			}
			if err := a.UsePolicy(file); err != nil {
				return Report{}, err
			}
			return a.List(ctx, []string{mounted("f")}, func(f *FileStatus) error { got = f.State; return nil })
		})
		if got != "noarchive" {
			t.Errorf("with the other policy the file is %q", got)
		}
	})
}
