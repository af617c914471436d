// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	. "scoutfs/tests/harness"
)

// refuseReads makes the bucket answer "slow down" to each read of data, and counts these answers.
// It serves all other requests.
func (s *modelSite) refuseReads() (refused *atomic.Int64, undo func()) {
	s.stopServer()
	listener, err := net.Listen("tcp", s.server)
	s.require(err)
	behind := &url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", FreePort(s.t))}
	stopGateway, gateway := startGateway(s.t, s.dir+"/s3", behind.Host), httputil.NewSingleHostReverseProxy(behind)
	refused = new(atomic.Int64)
	front := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !strings.HasPrefix(r.URL.Path, "/bucket/objects/") {
			gateway.ServeHTTP(w, r)
			return
		}
		refused.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, "<Error><Code>SlowDown</Code></Error>")
	})}
	go func() { _ = front.Serve(listener) }() // it returns an error after Close
	s.t.Cleanup(func() { front.Close() })
	return refused, func() {
		s.require(front.Close())
		stopGateway()
		s.stopServer = startGateway(s.t, s.dir+"/s3", s.server)
	}
}

// readBesideRefusals recalls a file whose first copy is in a bucket that refuses reads and takes
// writes. The reader must get the second copy, and the first one must not count as damaged.
func (s *modelSite) readBesideRefusals() {
	undoRule := s.editPolicy(`rule 'name = "*.far"\ncopies = [{ to = "copy2" }, { to = "copy1" }]'`)
	name, _ := s.archiveAlone(".far")
	want := s.users[0].names[name].data
	s.require(s.archive(s.live[0].On(name), "release"))
	refused, undoRefusals := s.refuseReads()
	s.startAgents()
	// Uploads that succeed must not keep the reader waiting.
	stop := s.repeatChange(200*time.Millisecond, func(int) error {
		return s.users[1].write(s.live[1].Mnt, s.users[1].freshName(), 1)
	})
	var got []byte
	var err error
	Within(s.t, s.live, Limit, func() { got, err = os.ReadFile(filepath.Join(s.live[0].Mnt, name)) })
	stop()
	if err != nil || string(got) != want || refused.Load() == 0 {
		s.t.Fatalf("after %d refusals the reader has %d bytes, or wrong ones: %v", refused.Load(), len(got), err)
	}
	Archiver{Volume: s.live[0]}.Do("lacks damaged A ls " + name)
	undoRefusals()
	undoRule()
}
