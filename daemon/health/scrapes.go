// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"bytes"
	"net/http"
)

// maxScrapes limits scrapes that collect at once.
const maxScrapes = 4

// queueScrapes lets further scrapes wait for their turn. A response is sent after the turn, so that
// a client that does not read keeps no other one waiting.
func queueScrapes(h http.Handler) http.Handler {
	turns := make(chan struct{}, maxScrapes)
	collect := func(w http.ResponseWriter, r *http.Request) {
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
			h.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kept := keptBody{ResponseWriter: w}
		collect(&kept, r)
		_, _ = kept.body.WriteTo(w) // fails if the client has left
	})
}

// keptBody is a response whose body stays in memory.
type keptBody struct {
	http.ResponseWriter
	body bytes.Buffer
}

// Write implements [http.ResponseWriter].
func (k *keptBody) Write(b []byte) (int, error) { return k.body.Write(b) }
