// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

const besideSize = 40 << 10

// writeSlowSet writes files whose upload to copy1 takes about so long.
func writeSlowSet(w *World, upload time.Duration) (names []string) {
	w.CopyAtOnce()
	w.Run(RunNow)
	for i := range 6 {
		names = append(names, fmt.Sprint("set/", i))
		w.Write(names[i], Contents(names[i], besideSize))
	}
	w.Store1.Set(simtest.Condition{Bandwidth: 6 * besideSize / int64(upload.Seconds())})
	return names
}

func expectOneCopyOfEach(w *World, names []string) {
	w.T.Helper()
	for i, s := range []*simtest.Store{w.Store1, w.Store2} {
		for _, name := range names {
			n := 0
			for _, key := range s.Keys(destination.ObjectsPrefix) {
				n += bytes.Count(s.Bytes(key), Contents(name, besideSize))
			}
			if n != 1 {
				w.T.Errorf("copy%d has %s %d times", i+1, name, n)
			}
		}
	}
}

// onUpload returns a process that calls fn in place of each upload of an object to copy1, and a
// channel that has a value once the first upload has begun.
func onUpload(h *Node, fn func(p *simtest.Process, do func() error) error) (*simtest.Process, <-chan struct{}) {
	p, begun := h.Process(), make(chan struct{}, 1)
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op != "store.Put" || c.Store != Store1 || !strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
			return do()
		}
		select {
		case begun <- struct{}{}:
		default:
		}
		return fn(p, do)
	})
	return p, begun
}

func justUpload(_ *simtest.Process, do func() error) error { return do() }

func TestBackupWaitsForTheCopiesOfAnAgent(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		upload time.Duration
		blow   func(p *simtest.Process, do func() error) error
		files  int64 // that the command copies
	}{
		"works":  {20 * time.Second, justUpload, 0},
		"crawls": {150 * time.Second, justUpload, 0},
		"is killed before its upload": {time.Second, func(p *simtest.Process, do func() error) error {
			time.Sleep(20 * time.Second)
			p.Kill()
			return do()
		}, 6},
		"is killed after its upload": {20 * time.Second, func(p *simtest.Process, do func() error) error {
			defer p.Kill()
			return do()
		}, 0},
		"hangs with a heartbeat": {time.Second, func(p *simtest.Process, do func() error) error {
			<-p.Ctx.Done()
			return do()
		}, 6},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				names := writeSlowSet(w, c.upload)
				p, begun := onUpload(w.Node, c.blow)
				w.StartAgentIn(p)
				<-begun
				start := time.Now()
				r := w.Run(BackUpOnly)
				if took := time.Since(start); r.Files != c.files || took > 2*c.upload+130*time.Second {
					t.Errorf("the command has copied %d files in %v, want %d", r.Files, took, c.files)
				}
				w.ExpectState(archive.Releasable, names...)
				expectOneCopyOfEach(w, names)
			})
		})
	}
}

func TestOthersLeaveItsFilesToABackup(t *testing.T) {
	for name, other := range NamedCases(map[string]func(w *World){
		"agent":  func(w *World) { w.StartAgent() },
		"backup": func(w *World) { w.Run(BackUpOnly) },
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				names := writeSlowSet(w, 20*time.Second)
				p, begun := onUpload(w.Node, justUpload)
				result := make(chan error)
				go func() { result <- FailureOf(RunIn(p, BackUpOnly)) }()
				<-begun
				time.Sleep(time.Second)
				other(w)
				if err := <-result; err != nil {
					t.Fatal(err)
				}
				w.ExpectState(archive.Releasable, names...)
				time.Sleep(30 * time.Second)
				expectOneCopyOfEach(w, names)
			})
		})
	}
}
