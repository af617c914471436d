// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"net"
	"net/http"
	"testing"
)

type scraper struct {
	net.Conn
	closed bool
}

func (s *scraper) Close() error {
	s.closed = true
	return nil
}

func TestOldestScraperMakesRoom(t *testing.T) {
	for _, state := range []http.ConnState{http.StateNew, http.StateActive, http.StateIdle} {
		var all scrapers
		connect := func() *scraper {
			c := new(scraper)
			all.changed(c, http.StateNew)
			all.changed(c, state)
			return c
		}
		regular, oldest, second := connect(), connect(), connect()
		for range maxScrapers - 3 {
			connect()
		}
		all.changed(regular, http.StateActive)
		newest := connect()
		all.changed(oldest, http.StateIdle)
		all.changed(oldest, http.StateClosed)
		if !oldest.closed || regular.closed || second.closed || newest.closed || len(all.open) != maxScrapers {
			t.Errorf("%v: closed are the oldest %t, one in use %t, the second %t, the newest %t; %d are open",
				state, oldest.closed, regular.closed, second.closed, newest.closed, len(all.open))
		}
		all.changed(newest, http.StateClosed)
		connect()
		if second.closed {
			t.Errorf("%v: a connection that was closed keeps its place", state)
		}
	}
}
