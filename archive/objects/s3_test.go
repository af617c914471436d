// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"fmt"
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
