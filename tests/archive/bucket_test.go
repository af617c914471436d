// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// An archive in a real S3 server, behind a proxy that makes it slow, busy, full or cold, cuts
// connections, and returns wrong data.
func TestArchiverBucket(t *testing.T) {
	a, addr := archiverWithServer(t)
	dir := filepath.Dir(a.Mnt)
	var requests, reads atomic.Int32
	is := func(state string) bool { _, err := os.Stat(filepath.Join(dir, state)); return err == nil }
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	forward.ModifyResponse = func(r *http.Response) error {
		if path := r.Request.URL.Path; is("lying") &&
			(strings.HasSuffix(path, ".tar") || strings.HasSuffix(path, ".zst")) {
			r.Body = struct {
				io.Reader
				io.Closer
			}{io.LimitReader(zeros{}, r.ContentLength), r.Body}
		}
		return nil
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse := func(status int, code string) { http.Error(w, "<Error><Code>"+code+"</Code></Error>", status) }
		read := r.Method == "GET" && strings.HasSuffix(r.URL.Path, ".tar")
		switch n := requests.Add(1); {
		case is("shaky") && n%7 == 0:
			refuse(503, "SlowDown")
		case is("shaky") && n%11 == 0:
			time.Sleep(300 * time.Millisecond)
			panic(http.ErrAbortHandler)
		case is("full") && r.Method == "PUT":
			refuse(507, "InsufficientStorage")
		case is("cold") && read:
			refuse(403, "InvalidObjectState")
		default:
			if read {
				reads.Add(1)
			}
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	address := "'s3://bucket?endpoint=" + proxy.URL + "'"
	a.Do(SampleTree + `A init --to ` + address + ` .
		touch ../full; refuses 'no space' A run --now .; all pending t/d; rm ../full
		touch ../cold; A run --now .; says unverified A ls t/big; refuses pending A release t; rm ../cold
		touch ../shaky; random 40M t/parts; cp t/parts ../want; A run --now .; A release t; A dump .; A drill --sample 5 .; rm ../shaky`)
	// The objects of t/sparse, t/big and t/parts take one, two and ten ranges of about 4 MiB. The
	// last two also have a table of pieces.
	reads.Store(0)
	a.Do(`A stage t; diff -r ../want t`)
	if reads.Load() != 1+2+10+2 {
		t.Errorf("the recall of three objects took %d reads", reads.Load())
	}
	a.Do(
		`rm ../s3/bucket/objects/*/$(copy copy1 t/big | cut -d' ' -f1).tar; refuses '32 failures' A verify --rate 1G .; A run --now .
		touch ../lying; echo new > new; refuses 'read back' A run --now .; all pending new; refuses 'dump .*: the checksum is wrong' A dump .; rm ../lying; touch ../shaky`)
	a.ReplaceVolume()
	a.Do(`A restore --from ` + address + ` .; A stage t; diff -r ../want t`)

	a.ReplaceVolume()
	address = "'s3://bucket/sealed?indexes=warm&endpoint=" + proxy.URL + "'"
	a.Do(`cp -a ../want t; A init --compress --encrypt --save-key ../key --to ` + address + ` .
		A run --now .; A release t; A repack .; A drill --sample 5 --key ../key .`)
	a.ReplaceVolume()
	a.Do(`A restore --key ../key --from ` + address + ` .; A stage t; diff -r ../want t`)
}

// archiverWithServer returns a mount without an archive, and a server for ../s3/bucket.
func archiverWithServer(t *testing.T) (Archiver, string) {
	GatewayProgram(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	addr := fmt.Sprint("127.0.0.1:", FreePort(t))
	startGateway(t, filepath.Dir(a.Mnt)+"/s3", addr)
	return a, addr
}

// startGateway serves dir/bucket until kill is called or the test ends.
func startGateway(t *testing.T, dir, addr string) (kill func()) {
	server := exec.Command(GatewayProgram(t), "--port", addr, "--access", "test", "--secret", "test-secret",
		"posix", dir)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	NoError(t, "make the bucket", os.MkdirAll(dir+"/bucket", 0o755))
	NoError(t, "start the server", server.Start())
	kill = func() { _, _ = server.Process.Kill(), server.Wait() }
	t.Cleanup(kill)
	testenv.Await(t, "the server listens", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	return kill
}
