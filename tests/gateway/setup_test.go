// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package gateway tests the S3 gateway of the original, built as it is released, on a mount. It is
// a module of its own, since the gateway brings a hundred others. See doc/design/testing.md.
package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"
)

// The gateway listens on loopback only, and accepts only these users.
const (
	rootUser, rootSecret       = "gateway-test", "gateway-test-secret"
	projectUser, projectSecret = "project-user", "project-user-secret"
	project                    = "42"
)

// gateway serves a directory of a mounted volume.
type gateway struct {
	*testing.T
	scoutfs, program string // programs
	mnt, root        string // root has a directory for each bucket
	url              string
	s3               *s3.Client

	meta, data, users string
	options           []string // of the gateway's backend
	stop              func()   // ends the gateway
}

// start builds everything, makes a volume and mounts it, and starts a gateway on it with options
// for its backend.
func start(t *testing.T, options ...string) *gateway {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("this test mounts a volume, which needs root")
	}
	dir, err := os.MkdirTemp("", "scoutfs-gateway")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	g := &gateway{
		T: t, scoutfs: filepath.Join(dir, "scoutfs"), program: filepath.Join(dir, "versitygw"),
		mnt: filepath.Join(dir, "mnt"), meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"),
		users: filepath.Join(dir, "users"), options: options,
	}
	g.root = filepath.Join(g.mnt, "buckets")
	g.run(10*time.Minute, "go", "build", "-C", "../..", "-o", g.scoutfs, "./cmd/scoutfs")
	g.run(30*time.Minute, "go", "build", "-o", g.program, "github.com/versity/versitygw/cmd/versitygw")

	for path, size := range map[string]int64{g.meta: 32 << 30, g.data: 16 << 30} {
		f, err := os.Create(path)
		if err == nil {
			err = f.Truncate(size)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	if err := os.Mkdir(g.mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	g.must("mkfs", "-A", "-Q", "0,"+strings.Replace(free(t), ":", ",", 1), g.meta, g.data)
	t.Cleanup(func() { g.must("check", "--no-progress", g.meta, g.data) })
	g.mount()
	t.Cleanup(func() { g.must("umount", g.mnt) })
	if err := os.Mkdir(g.root, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(g.users, 0o700); err != nil {
		t.Fatal(err)
	}
	g.serve()
	return g
}

func (g *gateway) mount() {
	g.must("mount", "-o", "quorum_slot_nr=0,metadev_path="+g.meta, g.data, g.mnt)
}

// killDaemon returns when the daemon that has the record of this mount has exited.
func (g *gateway) killDaemon() {
	records, _ := filepath.Glob("/run/scoutfs/mounts/*.json")
	for _, path := range records {
		var r struct {
			PID int
			Dir string
		}
		if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &r) != nil || r.Dir != g.mnt {
			continue
		}
		fd, err := unix.PidfdOpen(r.PID, 0)
		if err == nil {
			defer unix.Close(fd)
			err = unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0)
		}
		for exited := 0; exited <= 0 && (err == nil || err == unix.EINTR); {
			exited, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1)
		}
		if err != nil {
			g.Fatal("kill the daemon: ", err)
		}
		return
	}
	g.Fatal("the mount has no record")
}

// restart does what the supervisor and systemd do after the death of a daemon.
func (g *gateway) restart() {
	g.stop()
	g.mount()
	g.serve()
}

// free is an address of loopback on which no program listens.
func free(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// serve runs the gateway until g.stop is called or the test ends.
func (g *gateway) serve() {
	g.Helper()
	addr := free(g.T)
	g.url = "http://" + addr
	args := append([]string{
		"sysfs-bind", g.program, "--port", addr, "--access", rootUser, "--secret", rootSecret, "--iam-dir", g.users,
		"--iam-cache-disable", // it forgets the projects of users
		"--quiet", "scoutfs", "--object-lock-mode", "local",
	}, g.options...)
	c := exec.Command(g.scoutfs, append(args, g.root)...)
	c.Env = plainEnv(g.users)
	var log bytes.Buffer
	c.Stdout, c.Stderr = &log, &log
	if err := c.Start(); err != nil {
		g.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	g.stop = sync.OnceFunc(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
		case <-time.After(time.Minute):
			_ = c.Process.Kill()
			g.Error("the gateway does not end")
			<-ended
		}
		if g.Failed() {
			g.Logf("the gateway said:\n%s", log.String())
		}
	})
	g.Cleanup(g.stop)
	g.s3 = client(g.url, rootUser, rootSecret)
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
			return
		}
		select {
		case err := <-ended:
			ended <- err
			g.Fatalf("the gateway ended: %v", err)
		default:
		}
		if time.Since(began) > time.Minute {
			g.Fatal("the gateway does not listen")
		}
	}
}

// plainEnv is the environment without this host's settings for S3 clients.
func plainEnv(home string) []string { return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home} }

func client(url, user, secret string) *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: aws.String(url), Region: "us-east-1", UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(user, secret, ""),
	})
}

// run runs a program with a time limit.
func (g *gateway) run(limit time.Duration, name string, args ...string) string {
	g.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		g.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (g *gateway) must(args ...string) string {
	g.Helper()
	return g.run(2*time.Minute, g.scoutfs, args...)
}

// blocks are the numbers of the blocks in which a file has its data.
func (g *gateway) blocks(path string) map[int]bool {
	g.Helper()
	list := map[int]bool{}
	for line := range strings.Lines(g.must("get-fiemap", path)) {
		var nr, logical, physical, n int
		if _, err := fmt.Sscanf(line, "%d: offset: %d %d length: %d", &nr, &logical, &physical, &n); err != nil {
			continue // the last line
		}
		for i := range n {
			list[physical+i] = true
		}
	}
	return list
}
