// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func headerOf(op uint32) []byte {
	b := make([]byte, inHeaderSize)
	binary.LittleEndian.PutUint32(b[4:], op)
	binary.LittleEndian.PutUint32(b[32:], uint32(os.Getpid()))
	return b
}

func (s *Stats) count(header []byte, n int, deferred bool) {
	var sp span
	s.begin(&sp, header)
	sp.deferred = deferred
	s.begin(&sp, header)
	s.end(&sp, 17, outHeaderSize+n, []byte{7, 0, 0, 0})
}

func TestStats(t *testing.T) {
	s, read := new(Stats), headerOf(opRead)
	if n := testing.AllocsPerRun(9, func() { s.count(read, 100, false) }); n != 0 {
		t.Errorf("%v allocations for a request", n)
	}
	s.count(read, 5, true)
	s.count(headerOf(opWrite), 8, false)
	s.count(headerOf(opWrite), 0, false) // an error
	s.count(headerOf(4096), 0, false)
	got := s.Operations()
	if len(got) != 4 || got["read"].Count() != 10 || got["read"].Read != 1000 || got["offline"].Read != 5 ||
		got["write"].Count() != 2 || got["write"].Written != 7 || got["other"].Count() != 1 {
		t.Errorf("%+v", got)
	}
}

func TestCallersOnlyOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, read := new(Stats), headerOf(opRead)
		s.count(read, 1, false)
		s.Callers()
		s.count(read, 10, false)
		if got := s.Callers(); len(got) != 1 || got[0].Read != 10 || got[0].UID != int64(os.Geteuid()) ||
			got[0].Program != "fuseconn.test" {
			t.Errorf("%+v", got)
		}
		time.Sleep(CallersTime + time.Second)
		if s.callers.Load() != nil {
			t.Error("requests are still counted by caller")
		}
	})
}

func BenchmarkStats(b *testing.B) {
	s, read := new(Stats), headerOf(opRead)
	for b.Loop() {
		s.count(read, 4096, false)
	}
}
