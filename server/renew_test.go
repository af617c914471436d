// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/quorum"
	"scoutfs/server"
)

func stay(server.FenceStatus) bool { return true }

// TestFailedRequestIsRenewed lets an agent fail twice and then not answer. The server stays, and
// takes a success that comes while the request shows the error.
func TestFailedRequestIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		fences := server.NewFenceTable(server.FenceOptions{Stay: stay})
		s := v.start(func(o *server.Options) { o.Fences = fences })
		m := v.mount(s, 7, 0, nil)
		must(t, m.open(t.Context()))
		m.l.Close()
		time.Sleep(lostAfter)
		expect := func(after time.Duration, failed bool, failures int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if l := fences.List(); len(l) != 1 || l[0].Error != failed || l[0].Failures != failures || s.Err() != nil {
				t.Fatalf("requests %+v, error of the server %v", l, s.Err())
			}
		}
		for failures := 1; failures <= 2; failures++ {
			must(t, fences.MarkError(7))
			must(t, fences.MarkError(7))
			expect(time.Duration(2*failures-1)*time.Second, true, failures)
			expect(time.Second, false, failures)
		}
		expect(30*time.Second, true, 3)
		must(t, fences.MarkFenced(7))
		time.Sleep(10 * time.Second)
		if l := fences.List(); len(l) != 0 || s.Err() != nil || s.Metrics().Mounts != 0 {
			t.Errorf("requests %+v, error of the server %v", l, s.Err())
		}
		s.Stop()
		v.audit()
	})
}

// unlucky is a fencer that fails at first.
type unlucky struct{ failures atomic.Int32 }

func (f *unlucky) Fence(context.Context, server.Request) error {
	if f.failures.Add(-1) >= 0 {
		return syscall.EIO
	}
	return nil
}

// TestStartOutlastsFailedFences needs five tries to fence an earlier leader.
func TestStartOutlastsFailedFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, began := newVolume(t, 1), time.Now()
		var f unlucky
		f.failures.Store(4)
		s := v.start(func(o *server.Options) {
			o.Fences = server.NewFenceTable(server.FenceOptions{Fencer: &f, Stay: stay})
			o.Suspects = func() ([]quorum.Suspect, bool, error) {
				return []quorum.Suspect{{Rid: 5, Term: 3}}, false, nil
			}
		})
		if took, want := time.Since(began), (2+4+6+8)*time.Second+300*time.Millisecond; took != want {
			t.Errorf("the server started after %v, want %v", took, want)
		}
		s.Stop()
		v.audit()
	})
}
