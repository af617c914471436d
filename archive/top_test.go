// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func setLimits(w *World, limits string) {
	w.EditPolicy("[destinations]", "[limits]\n"+limits+"\n[destinations]")
}

func top(h *Node) (list []Transfer) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *Archive) (Report, error) {
		now, err := a.Top(ctx)
		if err == nil {
			list = now.Transfers
		}
		return Report{}, err
	})
	return list
}

// expectTransfer wants one transfer, with a kind, a host, a path and something that it waits for.
func expectTransfer(h *Node, want string) Transfer {
	h.T.Helper()
	list := top(h)
	if len(list) != 1 || fmt.Sprint(list[0].Kind, " ", list[0].Host, " ", list[0].Path, " ", list[0].WaitsFor) != want {
		h.T.Fatalf("top shows %+v, want %s", list, want)
	}
	return list[0]
}

func TestTopShowsAnotherHost(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const rate, size = 10 << 10, 300 << 10
		OneCopy(w)
		w.EditPolicy(`wait = "5m"`, `wait = "0"`, `, age = "4m"`, "")
		setLimits(w, `copy1 = { read = "10K", write = "10K" }`)
		second := w.Another("second")
		second.StartAgent()
		w.Write("f", Contents("f", size))
		w.Await("the upload", time.Minute, func() bool { return len(top(w.Node)) > 0 })
		time.Sleep(10 * time.Second)
		expectTransfer(w.Node, "copy second "+Mounted("f")+" the rate limit")
		w.Await("the copy", 5*time.Minute, func() bool { return w.GoodCopies("f") != "" })
		w.Run(Release("f"))

		reading := second.As(8, 8).Go(func(u simtest.User) { u.Read("f") })
		time.Sleep(15 * time.Second)
		got := expectTransfer(w.Node, "recall second "+Mounted("f")+" the rate limit")
		isNear := func(n, want int64) bool { return n > want*8/10 && n < want*12/10 }
		if *got.User != 8 || !isNear(got.Rate, rate) || !isNear(got.BytesDone, size/2) || !isNear(got.SecondsLeft, 16) {
			t.Errorf("halfway through, top shows %+v", got)
		}
		if s := w.Status(); len(s.Transfers) != 1 || s.Transfers[0].Path != got.Path {
			t.Errorf("status shows %+v", s.Transfers)
		}
		if err := <-reading; err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if list := top(w.Node); len(list) > 0 {
			t.Errorf("afterwards top shows %+v", list)
		}
	})
}

func TestTopSaysWhatIsWaitedFor(t *testing.T) {
	testenv.Slow(t)
	inOffice(t, func(t *testing.T, o office) {
		OneCopy(o.World)
		o.Released("a", "b")
		o.Chmod("a", 0o644)
		reading := o.As(2, 2).Go(func(u simtest.User) { u.Read("a") })
		time.Sleep(time.Second)
		expectTransfer(o.Node, "recall first "+Mounted("a")+" an agent")

		o.Store1.Set(simtest.Condition{Cold: 10 * time.Minute})
		o.StartAgent()
		o.serve(MaxUserFiles)
		time.Sleep(90 * time.Second)
		expectTransfer(o.Node, "recall first "+Mounted("a")+" a cold store")
		const owner, reader, stranger = 1, 2, 3
		for uid, want := range map[uint32]string{owner: Mounted("a") + " false;", reader: " true;", stranger: ""} {
			now, err := o.user(uid).Top(t.Context())
			got := ""
			for _, row := range now.Transfers {
				got += fmt.Sprint(row.Path, " ", row.User != nil, ";")
			}
			if err != nil || got != want {
				t.Errorf("user %d sees %q, %v, want %q", uid, got, err, want)
			}
		}
		o.Store1.Set(simtest.Condition{Down: true})
		time.Sleep(70 * time.Second)
		expectTransfer(o.Node, "recall first "+Mounted("a")+" a destination that fails")
		o.Store1.Set(simtest.Condition{})
		if err := <-reading; err != nil {
			t.Fatal(err)
		}
	})
}

// readings runs a command, and reads its meter each second.
func readings(h *Node, c Command) (list []Progress, m *Meter) {
	h.T.Helper()
	m = &Meter{IsShown: true}
	p := h.Process()
	p.Env.Meter = m
	done := make(chan error)
	go func() { done <- FailureOf(RunIn(p, c)) }()
	for {
		select {
		case err := <-done:
			if err != nil {
				h.T.Fatal(err)
			}
			return append(list, m.Read()), m
		case <-time.After(time.Second):
			list = append(list, m.Read())
		}
	}
}

func TestProgressCountsFiles(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const files, size = 10, 300 << 10
		for i := range files {
			w.Write(fmt.Sprint("f", i), Contents(fmt.Sprint(i), size))
		}
		setLimits(w, `copy1 = { read = "200K", write = "200K" }`+"\n"+`copy2 = { read = "200K", write = "200K" }`)
		expect := func(name string, h *Node, c Command, copies int64, steps int) *Meter {
			t.Helper()
			list, m := readings(h, c)
			amounts := make(map[int64]bool)
			for i, p := range list {
				amounts[p.Bytes] = true
				if i > 0 && p.Bytes < list[i-1].Bytes {
					t.Errorf("%s goes backwards: %v", name, list)
				}
			}
			last := list[len(list)-1]
			if last.TotalFiles != files || last.TotalBytes != copies*files*size || len(amounts) < steps {
				t.Errorf("%s shows %v", name, list)
			}
			return m
		}
		for i, c := range []Command{RunNow, Task("verify")} {
			if n, bytes := expect(fmt.Sprint(i), w.Node, c, 2, 6).Distinct(); n != files || bytes != files*size {
				t.Errorf("command %d counts %d files with %d bytes", i, n, bytes)
			}
		}
		expect("scrub", w.Node, func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "scrub", TaskOptions{Rate: 200 << 10})
		}, 1, 6)
		w.Run(Release("."))
		expect("stage without an agent", w.Node, Stage("."), 1, 6)
		w.Run(Release("."))
		w.Another("second").StartAgent()
		time.Sleep(2 * time.Second)
		expect("stage", w.Node, Stage("."), 1, 6)
	})
}
