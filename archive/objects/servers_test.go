// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build bucket

package objects

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// realServer is an S3 server on a fixed port. `make suite NAME=bucket` gives the tests a network
// namespace that has only loopback.
type realServer struct {
	endpoint string
	buckets  int
}

func startServer(t *testing.T, port int, variable string, args ...string) *realServer {
	var log bytes.Buffer
	c := exec.Command(os.Getenv(variable), args...)
	c.Dir = t.TempDir()
	c.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + c.Dir, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + os.Getenv("AWS_ACCESS_KEY_ID"),
		"AWS_SECRET_ACCESS_KEY=" + os.Getenv("AWS_SECRET_ACCESS_KEY"),
		"MINIO_ROOT_USER=" + os.Getenv("AWS_ACCESS_KEY_ID"),
		"MINIO_ROOT_PASSWORD=" + os.Getenv("AWS_SECRET_ACCESS_KEY"),
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on", // the last one allows drives on the root disk
	}
	c.Stdout, c.Stderr = &log, &log
	if err := c.Start(); err != nil {
		t.Fatalf("%s must name the program, see make suite NAME=bucket: %v", variable, err)
	}
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
		if t.Failed() {
			t.Logf("the server said last:\n%s", log.Bytes()[max(log.Len()-4096, 0):])
		}
	})
	return &realServer{endpoint: fmt.Sprint("http://127.0.0.1:", port)}
}

// newBucket makes a bucket as soon as the server is up, and returns a function that opens it.
func (r *realServer) newBucket(t *testing.T, hasLock bool) func(options string) Store {
	r.buckets++
	address := fmt.Sprintf("s3://bucket%d/a/prefix?endpoint=%s", r.buckets, r.endpoint)
	a, err := parseAddress(address)
	b := &bucket{s3Address: a}
	if err != nil || b.connect(t.Context()) != nil {
		t.Fatal(address, err)
	}
	for start := time.Now(); ; time.Sleep(time.Second) {
		_, err := b.client.CreateBucket(t.Context(), &s3.CreateBucketInput{
			Bucket: &b.bucket, ObjectLockEnabledForBucket: &hasLock,
		})
		if err == nil {
			break
		}
		if time.Since(start) > 2*time.Minute {
			t.Fatal(err)
		}
	}
	return func(options string) Store {
		s, err := Open(t.Context(), address+options, Options{})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
}

func (r *realServer) test(t *testing.T) {
	defer func(old int64) { partSize = old }(partSize)
	partSize = 5 << 20 // the least that servers take
	t.Run("plain", func(t *testing.T) {
		testStore(t, func(t *testing.T) Store { return r.newBucket(t, false)("") })
	})
	t.Run("parts", func(t *testing.T) {
		open, data := r.newBucket(t, false), content(1, 2*int(partSize)+1)
		put(t, open(""), Marker, nil)
		for _, verify := range []string{"read", "upload"} {
			s := open("&verify=" + verify)
			put(t, s, verify, data)
			if !bytes.Equal(get(t, s, verify, 0, -1), data) {
				t.Errorf("%s: other bytes came back", verify)
			}
		}
		u := &s3Upload{bucket: open("").(*bucket), key: "a", id: "a"}
		mustDo(t, u.prove(t.Context(), digest{}, "not an MD5"))
		if err := open("&lock=1d").Put(t.Context(), "a", bytes.NewReader(nil), 0, Options{}); err == nil {
			t.Error("a bucket without Object Lock has taken an object that should be locked")
		}
	})
	t.Run("versions", func(t *testing.T) { testVersions(t, r.newBucket(t, true)) })
}

func TestRealGateway(t *testing.T) {
	startServer(t, 7070, "VERSITYGW", "--port", "127.0.0.1:7070", "--access", os.Getenv("AWS_ACCESS_KEY_ID"),
		"--secret", os.Getenv("AWS_SECRET_ACCESS_KEY"), "posix", "--versioning-dir", t.TempDir(), t.TempDir()).test(t)
}

func TestRealSeaweedFS(t *testing.T) {
	dir := t.TempDir()
	startServer(t, 8333, "WEED", "server", "-s3", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=200", "-volume.minFreeSpace=0",
		"-s3.port.iceberg=0", "-filer.localSocket="+filepath.Join(dir, "filer.sock"),
		"-s3.localSocket="+filepath.Join(dir, "s3.sock")).test(t)
}

// startMinIO returns a server with four drives, of which it needs two, and their directory.
func startMinIO(t *testing.T) (_ *realServer, drives string) {
	drives = t.TempDir()
	return startServer(t, 9000, "MINIO", "server", "--address", "127.0.0.1:9000", drives+"/{1...4}"), drives
}

func TestRealMinIO(t *testing.T) {
	server, _ := startMinIO(t)
	server.test(t)
}

// spoil overwrites four bytes in the files of three drives, at some percent of their size.
func spoil(t *testing.T, drives, pattern string, percent int) {
	files, _ := filepath.Glob(filepath.Join(drives, "[1-3]/bucket1/a/prefix", pattern))
	if len(files) != 3 {
		t.Fatalf("%s matches %q", pattern, files)
	}
	for _, name := range files {
		b, err := os.ReadFile(name)
		mustDo(t, err)
		copy(b[len(b)*percent/100:], "rot!")
		mustDo(t, os.WriteFile(name, b, 0o600))
	}
}

func TestRealMinIOWithDamagedShards(t *testing.T) {
	defer func(old int64) { partSize = old }(partSize)
	partSize = 5 << 20
	server, drives := startMinIO(t)
	s, data := server.newBucket(t, false)(""), content(1, 4<<20)
	put(t, s, Marker, nil)
	for _, key := range []string{"good", "middle", "start", "record"} {
		put(t, s, key, data)
	}
	spoil(t, drives, "middle/*/part.1", 60)
	spoil(t, drives, "start/*/part.1", 1)
	spoil(t, drives, "record/xl.meta", 50)
	read := func(key string, off int64) error {
		r, err := s.Open(t.Context(), key, off, int64(len(data))-off, Options{})
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(io.Discard, r)
		return err
	}
	for _, c := range []struct {
		key string
		off int64
	}{{"middle", 0}, {"middle", 2 << 20}, {"start", 0}} {
		if err := read(c.key, c.off); !errors.Is(err, syscall.EIO) {
			t.Errorf("a read of %s from byte %d gives %v", c.key, c.off, err)
		}
	}
	_, statErr := s.Stat(t.Context(), "record", Options{})
	for _, err := range []error{statErr, read("record", 0)} {
		t.Log(err)
		if err == nil || errors.Is(err, ErrBusy) {
			t.Errorf("an object without a good record gives %v", err)
		}
	}
	if !bytes.Equal(get(t, s, "good", 0, -1), data) {
		t.Error("other bytes came back")
	}
}
