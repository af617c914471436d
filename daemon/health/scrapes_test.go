// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// deafClient does not read its response until leave is closed.
type deafClient struct {
	http.ResponseWriter
	leave <-chan struct{}
}

func (c deafClient) Write([]byte) (int, error) {
	<-c.leave
	return 0, io.ErrClosedPipe
}

func TestScrapeBehindClientsThatDoNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := queueScrapes(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			_, _ = io.WriteString(w, "figures")
		}))
		leave := make(chan struct{})
		defer close(leave)
		for range 2 * maxScrapes {
			go h.ServeHTTP(deafClient{httptest.NewRecorder(), leave}, httptest.NewRequest("GET", "/metrics", nil))
		}
		synctest.Wait()
		start, w := time.Now(), httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		if took := time.Since(start); w.Code != http.StatusOK || w.Body.String() != "figures" || took != 3*time.Second {
			t.Errorf("status %d and %q after %v, want the third turn", w.Code, w.Body, took)
		}
	})
}
