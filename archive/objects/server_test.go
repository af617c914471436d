// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestServer runs the conformance tests against a real S3 server, versitygw, on loopback.
// `make suite NAME=bucket` builds it and sets VERSITYGW.
func TestServer(t *testing.T) {
	program := os.Getenv("VERSITYGW")
	if program == "" {
		t.Skip("VERSITYGW does not name the program: see make suite NAME=bucket")
	}
	old := partSize
	partSize = 5 << 20 // the least that the server takes
	defer func() { partSize = old }()
	root := t.TempDir()
	addr := serve(t, program, root)
	testStore(t, func(t *testing.T) Store {
		bucket := "test-" + filepath.Base(t.TempDir()) + time.Now().Format("150405.000000")
		if err := os.Mkdir(filepath.Join(root, bucket), 0o755); err != nil {
			t.Fatal(err)
		}
		s, err := Open(t.Context(), "s3://"+bucket+"/a/prefix?endpoint=http://"+addr, Options{})
		if err != nil {
			t.Fatal(err)
		}
		return s
	})
	t.Run("parts", func(t *testing.T) {
		if err := os.Mkdir(filepath.Join(root, "parts"), 0o755); err != nil {
			t.Fatal(err)
		}
		s, err := Open(t.Context(), "s3://parts?endpoint=http://"+addr, Options{})
		if err != nil {
			t.Fatal(err)
		}
		put(t, s, Marker, nil)
		b := content(1, 4*int(partSize)+1)
		for _, size := range []int64{int64(len(b)), -1} {
			if err := s.Put(t.Context(), "a/b", bytes.NewReader(b), size, Options{}); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(get(t, s, "a/b", 0, -1), b) || !bytes.Equal(get(t, s, "a/b", partSize-1, 2),
				b[partSize-1:partSize+1]) {
				t.Error("other content came back")
			}
			wantError(t, s.Put(t.Context(), "a/b", bytes.NewReader(b), size, Options{}), syscall.EEXIST)
			if err := s.Delete(t.Context(), "a/b", Options{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// serve starts the server for a directory with buckets until the test ends.
func serve(t *testing.T, program, root string) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr = l.Addr().String()
	l.Close()
	var log bytes.Buffer
	c := exec.Command(program, "--port", addr, "--access", os.Getenv("AWS_ACCESS_KEY_ID"),
		"--secret", os.Getenv("AWS_SECRET_ACCESS_KEY"), "posix", root)
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + root}
	c.Stdout, c.Stderr = &log, &log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
		if t.Failed() {
			t.Logf("the server said:\n%s", log.String())
		}
	})
	for range 600 {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			return addr
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("the server does not listen")
	return ""
}
