// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// TestMain keeps this host's settings for S3 away from the tests, and lets them fail sooner.
func TestMain(m *testing.M) {
	for _, e := range os.Environ() {
		if strings.HasPrefix(e, "AWS_") {
			name, _, _ := strings.Cut(e, "=")
			os.Unsetenv(name)
		}
	}
	os.Setenv("HOME", filepath.Join(os.TempDir(), "no-such-home"))
	os.Setenv("AWS_ACCESS_KEY_ID", "objects-test")
	os.Setenv("AWS_SECRET_ACCESS_KEY", "objects-test-secret")
	maxBackoff, retryTime, partSize = 10*time.Millisecond, time.Hour, largeSize/2
	// Requests for loopback bypass a proxy. Any other ends at this one, and fails the tests.
	var strays atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		strays.Add(1)
		fmt.Fprintln(os.Stderr, "a request for a server that is not a test's:", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	for name, value := range map[string]string{
		"HTTP_PROXY": proxy.URL, "HTTPS_PROXY": proxy.URL, "NO_PROXY": "", "no_proxy": "",
	} {
		os.Setenv(name, value)
	}
	code := m.Run()
	os.Exit(max(code, min(int(strays.Load()), 1)))
}

func TestFakeS3(t *testing.T) {
	testStore(t, func(t *testing.T) Store { return newFakeS3(t).open(t, "") })
}

// TestS3Huge: a sparse file of any size is refused before memory is taken for its parts.
func TestS3Huge(t *testing.T) {
	s := newFakeS3(t).open(t, "")
	put(t, s, Marker, nil)
	wantError(t, s.Put(t.Context(), "a", strings.NewReader(""), 1<<59, Options{}), syscall.EFBIG)
	wantError(t, s.Put(t.Context(), "a", strings.NewReader(""), -1, Options{SizeHint: 1 << 59}), syscall.EFBIG)
}

// TestNoDefaultChain: the module whose chain of providers asks a cloud's metadata address unbidden
// is not part of the program.
func TestNoDefaultChain(t *testing.T) {
	mod, err := os.ReadFile("../../go.mod")
	if err != nil || !strings.Contains(string(mod), "aws-sdk-go-v2") ||
		strings.Contains(string(mod), "aws-sdk-go-v2/config") {
		t.Errorf("go.mod has the module config of AWS, or none of AWS: %v", err)
	}
}

// TestMarkerReplacesListing: the read of the marker alone tells whether the bucket exists.
func TestMarkerReplacesListing(t *testing.T) {
	f := newFakeS3(t)
	s := f.open(t, "")
	put(t, s, Marker, []byte("marker"))
	put(t, s, "a", []byte("data"))
	read := func(bucket string, keys ...string) error {
		s, err := Open(t.Context(), "s3://"+bucket+"/a/prefix?endpoint="+f.url, Options{ReadsMarker: true})
		for i := 0; i < len(keys) && err == nil; i++ {
			var r io.ReadCloser
			if r, err = s.Open(t.Context(), keys[i], 0, -1, Options{}); err == nil {
				r.Close()
			}
		}
		return err
	}
	clear(f.requests)
	if err := read("bucket", Marker, "a"); err != nil || !maps.Equal(f.requests, map[string]int{"GET": 2}) {
		t.Errorf("requests: %v, %v", f.requests, err)
	}
	err := read("other", Marker)
	if errors.Is(err, syscall.ENOENT) || !strings.Contains(fmt.Sprint(err), "NoSuchBucket") {
		t.Errorf("without the bucket: %v", err)
	}
}
