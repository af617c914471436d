// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fenceHost is a run directory with fence requests, and a fence daemon.
type fenceHost struct {
	t     *testing.T
	dir   string
	again chan os.Signal
	limit time.Duration // for a call in a status tree
}

func newFenceHost(t *testing.T, config string) *fenceHost {
	h := &fenceHost{t: t, dir: t.TempDir(), again: make(chan os.Signal), limit: time.Minute}
	t.Setenv(ConfigEnv, filepath.Join(h.dir, "conf"))
	h.write("conf", config, 0o644)
	return h
}

func (h *fenceHost) path(name string) string { return filepath.Join(h.dir, name) }

func (h *fenceHost) write(name, text string, mode os.FileMode) {
	h.t.Helper()
	if err := os.MkdirAll(filepath.Dir(h.path(name)), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(h.path(name), []byte(strings.ReplaceAll(text, "DIR", h.dir)), mode); err != nil {
		h.t.Fatal(err)
	}
}

// request makes a fence request of a mount and returns its directory.
func (h *fenceHost) request(mount, rid string) string {
	h.t.Helper()
	dir := "sysfs/" + mount + "/fence/" + rid
	for name, text := range map[string]string{
		"ipv4_addr": "10.0.0.7", "reason": "client_reconnect", "fenced": "0", "error": "0", "elapsed_secs": "1",
	} {
		h.write(dir+"/"+name, text, 0o644)
	}
	h.write(dir+"/rid", rid, 0o644) // the last file: the daemon ignores a request without it
	return dir
}

// serve runs the daemon until the test ends.
func (h *fenceHost) serve() {
	h.t.Helper()
	d, err := New(Options{RunDir: h.dir, Log: slog.New(slog.DiscardHandler), Output: os.Stderr})
	if err != nil {
		h.t.Fatal(err)
	}
	d.limit = h.limit
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); d.Serve(ctx, h.again) }()
	h.t.Cleanup(func() { cancel(); <-done })
}

// await waits until a file has a text.
func (h *fenceHost) await(name, want string) {
	h.t.Helper()
	var b []byte
	for range 3000 {
		if b, _ = os.ReadFile(h.path(name)); string(b) == want {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	h.t.Fatalf("%s is %q, want %q", name, b, want)
}

const quick = "SCOUTFS_FENCED_DELAY=0.01\nSCOUTFS_FENCED_RUN=DIR/agent\n"

// The agent gets its arguments and the environment of the contract and the configuration; its
// exit code is the answer.
func TestFenced(t *testing.T) {
	h := newFenceHost(t, quick+"echo noise\nexport EXTRA='a  b'\nx='one  *'\nSCOUTFS_FENCED_RUN_ARGS=\"$x\"\n"+
		"[ -e DIR/more ] && . DIR/more\n")
	h.write("agent", `#!/bin/sh
echo "$#,$1,$2,$SCOUTFS_FENCED_REQ_IP,$EXTRA" > DIR/$SCOUTFS_FENCED_REQ_RID
[ $SCOUTFS_FENCED_REQ_RID != 0000000000000002 ]`, 0o755)
	good, bad := h.request("f.1.r.1", "0000000000000001"), h.request("f.2.r.2", "0000000000000002")
	answered := h.request("f.2.r.2", "0000000000000003")
	h.write(answered+"/error", "1", 0o644)
	h.serve()
	h.await(good+"/fenced", "1")
	h.await(good+"/error", "0")
	h.await(bad+"/error", "1")
	h.await(bad+"/fenced", "0")
	h.await("0000000000000001", "2,one,*,10.0.0.7,a  b\n")
	if _, err := os.Stat(h.path("0000000000000003")); err == nil {
		t.Error("the agent ran for an answered request")
	}
}

// A mount calls the daemon, whose polling delay is an hour.
func TestFencedIsCalled(t *testing.T) {
	h := newFenceHost(t, "SCOUTFS_FENCED_DELAY=3600\nSCOUTFS_FENCED_RUN=DIR/agent\n")
	h.write("agent", "#!/bin/sh", 0o755)
	first := h.request("f.1.r.1", "0000000000000001")
	h.serve()
	h.await(first+"/fenced", "1") // the daemon has polled once, and waits
	second := h.request("f.1.r.1", "0000000000000002")
	Call(h.dir, slog.New(slog.DiscardHandler))
	h.await(second+"/fenced", "1")
}

// A slow agent delays no other request and is run once. A mount that it has fenced stays fenced
// when the next leader asks.
func TestFencedSlowAgent(t *testing.T) {
	h := newFenceHost(t, quick)
	h.write("agent", `#!/bin/sh
echo run >> DIR/$SCOUTFS_FENCED_REQ_RID
[ $SCOUTFS_FENCED_REQ_RID = 0000000000000002 ] || until [ -e DIR/go ]; do sleep 0.01; done`, 0o755)
	slow := h.request("f.1.r.1", "0000000000000001")
	h.serve()
	h.await("0000000000000001", "run\n")
	quick := h.request("f.1.r.1", "0000000000000002")
	h.await(quick+"/fenced", "1")
	h.write(slow+"/error", "1", 0o644) // as the server does after 30 s
	time.Sleep(3 * requestPoll)
	h.write("go", "", 0o644)
	h.await(slow+"/fenced", "1")
	if err := os.RemoveAll(h.path(slow)); err != nil { // as when its server stops
		t.Fatal(err)
	}
	next := h.request("f.3.r.3", "0000000000000001")
	h.await(next+"/fenced", "1")
	h.await("0000000000000001", "run\n")
}

// The status tree of a stopped daemon does not answer. The daemon still handles the requests of
// other mounts.
func TestFencedStoppedMount(t *testing.T) {
	h := newFenceHost(t, quick)
	h.limit = 50 * time.Millisecond // the next poll repeats a call that was merely slow
	h.write("agent", "#!/bin/sh", 0o755)
	stuck := h.request("f.1.r.1", "0000000000000001")
	if err := os.Remove(h.path(stuck + "/rid")); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(h.path(stuck+"/rid"), 0o644); err != nil { // without a writer, so that an open blocks
		t.Fatal(err)
	}
	other := h.request("f.2.r.2", "0000000000000002")
	h.serve()
	h.await(other+"/fenced", "1")
	w, err := os.OpenFile(h.path(stuck+"/rid"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	w.Close()
}

// TestProperty08_FencedCopesWithVanishingRequests: requests and whole mounts appear and vanish
// while the daemon reads and answers them. It continues.
func TestProperty08_FencedCopesWithVanishingRequests(t *testing.T) {
	h := newFenceHost(t, quick)
	h.write("agent", "#!/bin/sh", 0o755)
	h.serve()
	r := rand.New(rand.NewPCG(8, 8))
	for i := range 50 {
		dir := h.request(fmt.Sprintf("f.1.r.%d", i%7), fmt.Sprintf("%016x", i+1))
		time.Sleep(time.Duration(r.IntN(3000)) * time.Microsecond) // any moment of the daemon's work
		for _, gone := range [][]string{{"/rid"}, {"/fenced", "/error"}, {""}, {"/../.."}} {
			if r.IntN(2) == 0 {
				continue
			}
			for _, name := range gone {
				if err := os.RemoveAll(h.path(dir + name)); err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
					t.Fatal(err)
				}
			}
		}
	}
	last := h.request("f.9.r.9", "00000000000000ff")
	h.await(last+"/fenced", "1")
}

// SIGHUP reads the configuration again; a bad one is not used.
func TestFencedAgain(t *testing.T) {
	h := newFenceHost(t, quick)
	h.write("agent", "#!/bin/sh\nexit 1", 0o755)
	h.write("better", "#!/bin/sh", 0o755)
	h.serve()
	h.write("conf", "SCOUTFS_FENCED_RUN=DIR/nothing", 0o644)
	h.again <- syscall.SIGHUP
	first := h.request("f.1.r.1", "0000000000000001")
	h.await(first+"/error", "1")
	h.write("conf", quick+"SCOUTFS_FENCED_RUN=DIR/better", 0o644)
	h.again <- syscall.SIGHUP
	second := h.request("f.1.r.1", "0000000000000002")
	h.await(second+"/fenced", "1")
}

// Without a usable configuration the daemon does not start, and returns the reason.
func TestFencedConfigErrors(t *testing.T) {
	for _, tt := range []struct{ name, config, want string }{
		{"no agent", "SCOUTFS_FENCED_DELAY=1", "it does not set SCOUTFS_FENCED_RUN"},
		{"missing agent",
			"SCOUTFS_FENCED_RUN=DIR/nothing", "DIR/nothing\": stat DIR/nothing: no such file or directory"},
		{"not executable", "SCOUTFS_FENCED_RUN=DIR/conf", "DIR/conf\": permission denied"},
		{"directory", "SCOUTFS_FENCED_RUN=DIR", "DIR\": is a directory"},
		{"delay", quick + "SCOUTFS_FENCED_DELAY=soon", `SCOUTFS_FENCED_DELAY is "soon", not a number of seconds`},
		{"no delay", quick + "SCOUTFS_FENCED_DELAY=NaN", `SCOUTFS_FENCED_DELAY is "NaN"`},
		{"garbage", "\x00\x7fELF((", "conf: the shell says: exit status 2"},
		{"CR alone", "# agent\rSCOUTFS_FENCED_RUN=/bin/true\r", "conf: its lines end with CR alone"},
		{"exits", "exit 0", "it ends the shell"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newFenceHost(t, tt.config)
			h.write("agent", "#!/bin/sh", 0o755)
			_, err := New(Options{RunDir: h.dir})
			if want := strings.ReplaceAll(tt.want, "DIR", h.dir); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("no %q in %v", want, err)
			}
		})
	}
}

func TestFencedConfigFromWindows(t *testing.T) {
	newFenceHost(t,
		"\xef\xbb\xbfSCOUTFS_FENCED_DELAY=3\r\n\r\nSCOUTFS_FENCED_RUN=/bin/true\r\nSCOUTFS_FENCED_RUN_ARGS='a b'\r\n")
	c, err := readConfig()
	if err != nil || c.delay != 3*time.Second || strings.Join(c.run, "|") != "/bin/true|a|b" {
		t.Errorf("%+v, %v", c, err)
	}
}
