// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/users"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

// office is a world whose agent serves users through pipes. A user may read the files that it
// owns, and those whose mode lets all read.
type office struct {
	*World
	calls chan caller
}

type caller struct {
	net.Conn
	uid uint32
}

type pipeListener struct {
	calls  chan caller
	closed context.Context
	close  func()
}

func (l pipeListener) Close() error { l.close(); return nil }

func (l pipeListener) Accept() (net.Conn, uint32, error) {
	select {
	case c := <-l.calls:
		return c.Conn, c.uid, nil
	case <-l.closed.Done():
		return nil, 0, net.ErrClosed
	}
}

func fakeProof(ino format.Ino, challenge string) string { return fmt.Sprint(ino, challenge) }

type provingVolume struct{ env.Volume }

func (v provingVolume) GetXattr(ino format.Ino, name string) ([]byte, error) {
	if challenge, ok := strings.CutPrefix(name, client.ProofXattr); ok {
		return []byte(fakeProof(ino, challenge)), nil
	}
	return v.Volume.GetXattr(ino, name)
}

func inOffice(t *testing.T, test func(t *testing.T, o office)) {
	Simulate(t, func(t *testing.T, w *World) { test(t, office{w, make(chan caller)}) })
}

// serve starts a worker that serves only users, so that requests stay in the queue.
func (o office) serve(maxFiles int64) (p *simtest.Process, stop func()) {
	p = o.Process()
	p.Env.Volume = provingVolume{p.Env.Volume}
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = RunIn(p, func(ctx context.Context, a *Archive) (Report, error) {
			closed, close := context.WithCancel(ctx)
			return Report{}, a.ServeOnlyUsers(ctx, pipeListener{o.calls, closed, close}, maxFiles)
		})
	})
	stop = func() { p.Kill(); wg.Wait() }
	o.T.Cleanup(stop)
	return p, stop
}

// desk is the [users.Host] of one user. Its paths are those of files.
type desk struct {
	office
	uid   uint32
	forge bool // it guesses the proofs that it cannot get
}

func (d desk) Dial() (net.Conn, error) {
	mine, theirs := net.Pipe()
	select {
	case d.calls <- caller{theirs, d.uid}:
		return mine, nil
	case <-time.After(time.Second):
		return nil, users.ErrNoAgent
	}
}

func (d desk) Walk(_ context.Context, paths []string, _ func(string, error), fn func(users.File) error) error {
	for _, name := range paths {
		if err := fn(users.File{Path: Mounted(name), Ino: d.Stat(name).Ino}); err != nil {
			return err
		}
	}
	return nil
}

func (d desk) Prove(f users.File, challenge string) (string, error) {
	switch st := d.Stat(path.Base(f.Path)); {
	case st.UID == d.uid || st.Mode&0o004 != 0:
		return fakeProof(f.Ino, challenge), nil
	case d.forge:
		return fakeProof(f.Ino, "of another connection"), nil
	}
	return "", syscall.EACCES
}

func (d desk) open() *User {
	d.T.Helper()
	u, err := OpenAsUserIn(d.T.Context(), d, env.New(nil, nil))
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(u.Close)
	return u
}

func (o office) user(uid uint32) *User { return desk{office: o, uid: uid}.open() }

func (o office) submit(uid uint32, names ...string) (*User, *Plan, error) {
	u := o.user(uid)
	p, err := u.PlanStage(o.T.Context(), names)
	if err == nil {
		err = u.Submit(o.T.Context(), p)
	}
	return u, p, err
}

func TestUserSeesAndChangesOnlyWhatItMay(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		all := []string{"a1", "b-open", "b-secret"}
		o.Released(all...)
		o.Chmod("b-open", 0o644)
		o.serve(MaxUserFiles)
		for _, forge := range []bool{false, true} {
			var got []*FileStatus
			r, err := desk{o, 1, forge}.open().List(t.Context(), all,
				func(s *FileStatus) error { got = append(got, s); return nil })
			want := []*FileStatus{o.Ls("a1"), o.Ls("b-open")}
			want[0].Rule, want[1].Rule = "rule 1", "rule 1"
			gotText, _ := json.Marshal(got)
			wantText, _ := json.Marshal(want)
			if err != nil || r.Failed != 1 || strings.Contains(r.Error, "released") || !bytes.Equal(gotText, wantText) {
				t.Errorf("ls: %+v, %v\n%s\nwant\n%s", r, err, gotText, wantText)
			}
		}
		u := desk{o, 1, true}.open()
		p, err := u.PlanStage(t.Context(), all)
		if err == nil {
			err = u.Submit(t.Context(), p)
		}
		if err != nil || p.Files != 2 || p.Failed != 1 {
			t.Fatalf("stage: %+v, %v", p, err)
		}
		o.Run(RunOnce)
		if r, err := u.Await(t.Context(), p, func(int64) {}); err != nil || r.Files != 2 || r.Bytes != 2000 {
			t.Errorf("await: %+v, %v", r, err)
		}
		o.ExpectState(Releasable, "a1", "b-open")
		o.Write("a-new", Contents("a-new", 10))
		o.Chown("a-new", 1, 100)
		if r, err := u.Release(t.Context(), append(all, "a-new")); err != nil || r.Files != 1 || r.Failed != 3 {
			t.Errorf("release: %+v, %v", r, err)
		}
		o.ExpectState(Released, "a1", "b-secret")
		o.ExpectState(Releasable, "b-open")
		o.ExpectState(Pending, "a-new")
	})
}

// TestUserStagesWithinQuota: the owner of a file pays for its recall, and not the user that asks.
func TestUserStagesWithinQuota(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.EditPolicy("by = []", `by = ["user"]`)
		o.Released("a1", "a2", "b1")
		o.Chmod("b1", 0o644)
		o.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
			return v.AddQuotaRule(c, format.QuotaRule{
				NameVal: [3]uint64{7701, 2, 1}, NameSource: [3]uint8{2: 2}, NameFlags: [3]uint8{2: format.QuotaSelect},
				Limit: 6000, Prio: 1, Op: format.QuotaOpData,
			})
		})
		time.Sleep(30 * time.Second) // until the totals show the release
		o.serve(MaxUserFiles)
		stageAs := func(uid uint32, names ...string) Report {
			u, p, err := o.submit(uid, names...)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = o.Attempt(RunOnce) // Await tells the failures
			r, err := u.Await(t.Context(), p, func(int64) {})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		if r := stageAs(1, "a1", "b1"); r.Files != 2 || r.Failed != 0 {
			t.Errorf("within the quota: %+v", r)
		}
		time.Sleep(30 * time.Second) // each run is a new agent, which knows only the totals
		if r := stageAs(1, "a2"); r.Files != 0 || r.Failed != 1 || !strings.Contains(r.Error, "release other files") {
			t.Errorf("beyond the quota: %+v", r)
		}
		o.ExpectState(Released, "a2")
		if r, err := o.user(1).Release(t.Context(), []string{"a1"}); err != nil || r.Files != 1 {
			t.Fatalf("release: %+v, %v", r, err)
		}
		time.Sleep(30 * time.Second)
		if r := stageAs(1, "a2"); r.Files != 1 || r.Failed != 0 {
			t.Errorf("after a release: %+v", r)
		}
	})
}

func TestUserQueueIsBounded(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.Released("a1", "a2", "a3", "b1")
		o.serve(2)
		if _, p, err := o.submit(1, "a1", "a2", "a3"); err == nil || p.Files != 3 {
			t.Errorf("a request beyond the limit: %+v, %v", p, err)
		}
		a, _, errA := o.submit(1, "a1", "a2")
		_, ofB, errB := o.submit(2, "b1")
		if err := env.First(errA, errB, a.Submit(t.Context(), new(Plan))); err != nil { // a repeated message
			t.Fatal(err)
		}
		if _, _, err := o.submit(1, "a3"); err == nil || !strings.Contains(err.Error(), "3 files") {
			t.Errorf("a further request: %v", err)
		}
		if _, err := a.Cancel(ofB.Request); err == nil {
			t.Error("a user has cancelled the request of another one")
		}
		if r, err := a.Cancel("all"); err != nil || r.Files != 2 {
			t.Errorf("cancel all: %+v, %v", r, err)
		}
		o.Run(RunOnce)
		o.ExpectState(Released, "a1", "a2", "a3")
		o.ExpectState(Releasable, "b1")
	})
}

func TestUsersTakeTurns(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		names := []string{"a1", "a2", "a3", "b1", "b2"}
		o.Released(names...)
		o.Store1.Set(simtest.Condition{Traits: objects.Traits{IsSerial: true}})
		o.serve(MaxUserFiles)
		owners := make(map[format.Ino]string)
		for _, name := range names {
			owners[o.Stat(name).Ino] = name[:1]
			if _, _, err := o.submit(o.Stat(name).UID, name); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		p, order := o.Process(), ""
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Stage" {
				order += owners[c.Ino]
			}
			return do()
		})
		if _, err := RunIn(p, RunOnce); err != nil || order != "ababa" {
			t.Errorf("the order is %q: %v", order, err)
		}
	})
}

func TestUserRequestSurvivesItsAgent(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.Released("a1")
		_, stop := o.serve(MaxUserFiles)
		u, p, err := o.submit(1, "a1")
		if err != nil {
			t.Fatal(err)
		}
		stop()
		o.Vol.PowerCut()
		o.Node = o.Another("rebooted")
		o.serve(MaxUserFiles)
		r, err := u.Await(t.Context(), p, func(int64) { o.Run(RunOnce) })
		if err != nil || r.Files != 1 || r.Failed != 0 {
			t.Errorf("await: %+v, %v", r, err)
		}
	})
}

func TestUserBesideBadClients(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.Released("a1", "b1")
		o.Run(Stage("b1"))
		p, _ := o.serve(MaxUserFiles)
		for _, text := range []string{"", "{", "junk\n", `{"Op":"list"}` + "\n", strings.Repeat("x", 1<<17)} {
			u := o.user(2) // it takes no reply
			go func() { _, _ = io.WriteString(u.Conn(), text) }()
		}
		for _, q := range []UserRequest{{Op: "unknown"}, {Op: OpList, Files: slices.Repeat([]UserFile{{}}, 257)}} {
			if _, err := o.user(2).Call(t.Context(), &q); err == nil {
				t.Errorf("the agent accepts %s", q.Op)
			}
		}
		var hanging []*User
		for range 2 * UserSlots {
			hanging = append(hanging, o.user(2))
		}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Release" {
				<-p.Ctx.Done()
			}
			return do()
		})
		q := UserRequest{Op: OpRelease, Files: []UserFile{{Ino: o.Stat("b1").Ino}}}
		for _, u := range hanging {
			go func() { _, _ = u.Call(t.Context(), &q) }()
		}
		time.Sleep(time.Second)
		if _, plan, err := o.submit(1, "a1"); err != nil || plan.Files != 1 {
			t.Errorf("stage: %+v, %v", plan, err)
		}
	})
}
