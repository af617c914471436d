// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/gob"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	client "github.com/versity/scoutfs-go"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

const (
	manyReaders  = 10_000
	waitersLimit = 100 << 20 // bytes of memory that they may use in a mount's daemon
	wakeStep     = 100       // blocks that are staged at once
)

var readersRole = NewRole("readers", serveReaders)

// serveReaders is the role of a process whose threads read one block each of a file. It reports
// the block of each read that has ended.
func serveReaders(in *gob.Decoder, out *gob.Encoder) error {
	debug.SetMaxThreads(manyReaders + 1000)
	// Go takes milliseconds to notice that a thread waits in a system call, and looks at so many at
	// once
	runtime.GOMAXPROCS(1000)
	var path string
	if err := in.Decode(&path); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	type result struct {
		block int
		err   error
	}
	results := make(chan result, manyReaders)
	for i := range manyReaders {
		go func() {
			b := make([]byte, format.SmallSize)
			n, err := 0, error(unix.EINTR)
			for err == unix.EINTR { // the Go runtime sends signals to its threads
				n, err = unix.Pread(int(f.Fd()), b, int64(i)*format.SmallSize)
			}
			if err == nil && (n != len(b) || b[0] != byte(i) || b[1] != byte(i>>8)) {
				err = fmt.Errorf("block %d: %d bytes that begin with %x", i, n, b[:2])
			}
			results <- result{i, err}
		}()
	}
	for range manyReaders {
		r := <-results
		if r.err != nil {
			return r.err
		}
		if err := out.Encode(r.block); err != nil {
			return err
		}
	}
	return nil
}

// TestManyWaiters has 10,000 programs wait for offline data: the memory of the mount's daemon
// stays small, and each program continues when its part is staged, without the other parts.
func TestManyWaiters(t *testing.T) {
	v := NewVolume(t).Mount()
	data := make([]byte, manyReaders*format.SmallSize)
	for i := range manyReaders {
		data[i*format.SmallSize], data[i*format.SmallSize+1] = byte(i), byte(i>>8)
	}
	NoError(t, "write", os.WriteFile(v.On("f"), data, 0o600))
	version := DataVersion(t, v, "f")
	NoError(t, "release", ReleaseRange(t, v, "f", 0, uint64(len(data))))
	before := resident(v)
	h := StartHelper(t, readersRole)
	NoError(t, "start", h.In.Encode(v.On("f")))
	began := time.Now()
	waiting := func() int { return strings.Count(v.Must("data-waiting", "-p", v.Mnt, "-I", "0", "-B", "0"), "\n") }
	for n := 0; n < manyReaders; n = waiting() {
		if time.Since(began) > Limit {
			t.Fatalf("%d of %d reads wait; the readers say: %s", n, manyReaders, h.Errs.String())
		}
		time.Sleep(20 * time.Millisecond)
	}
	cost := resident(v) - before
	t.Logf("%d programs wait after %v and cost %d MiB", manyReaders,
		time.Since(began).Round(time.Millisecond), cost>>20)
	if cost > waitersLimit {
		t.Errorf("they may cost %d MiB", waitersLimit>>20)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", v.PID()))
	if NoError(t, "threads of the daemon", err) && len(threads) >= manyReaders/10 {
		t.Errorf("they have left %d threads in the daemon", len(threads))
	}
	for first := 0; first < manyReaders; first += wakeStep {
		part := data[first*format.SmallSize:][:wakeStep*format.SmallSize]
		if _, err := client.StageFile(v.On("f"), version, uint64(first*format.SmallSize), part); err != nil {
			t.Fatal("stage:", err)
		}
		Within(t, []*Volume{v}, Limit, func() {
			for range wakeStep {
				var block int
				if err := h.Out.Decode(&block); err != nil || block < first || block >= first+wakeStep {
					t.Errorf("after the stage from block %d on, the read of %d has ended: %v; the readers say: %s",
						first, block, err, h.Errs.String())
					return
				}
			}
		})
		if t.Failed() {
			return
		}
	}
	v.Umount()
	v.Check()
}

// resident is the resident memory of a mount's daemon.
func resident(v *Volume) (bytes int) {
	v.T.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", v.PID()))
	NoError(v.T, "memory of the daemon", err)
	_, rss, _ := strings.Cut(string(b), "\nVmRSS:")
	_, err = fmt.Sscan(rss, &bytes)
	NoError(v.T, "memory of the daemon", err)
	return bytes << 10
}
