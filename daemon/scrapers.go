// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"net"
	"net/http"
	"slices"
	"sync"
)

// maxScrapers limits connections, so that strangers cannot use up the daemon's descriptors.
const maxScrapers = 64

// scrapers are the connections to the metrics port. A new one is always accepted. The one that has
// been in its state for longest makes room: it is idle, or sends or reads slowly.
type scrapers struct {
	mu   sync.Mutex
	open []net.Conn // the connections, in the order of their last change; guarded by mu
}

// changed is [http.Server.ConnState].
func (s *scrapers) changed(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.open, c); i >= 0 {
		s.open = slices.Delete(s.open, i, i+1)
	} else if state != http.StateNew {
		return // the connection was closed to make room for another one
	}
	if state == http.StateClosed {
		return
	}
	if s.open = append(s.open, c); len(s.open) > maxScrapers {
		s.open[0].Close()
		s.open = slices.Delete(s.open, 0, 1)
	}
}
