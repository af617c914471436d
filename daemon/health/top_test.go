// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"encoding/json"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/stats"
	"scoutfs/client/rundir"
	"scoutfs/fusefs/fuseconn"

	"github.com/google/go-cmp/cmp"
)

// usage is n requests of the same duration.
func usage(n int, took time.Duration, read uint64) fuseconn.Usage {
	var h stats.Histogram
	for range n {
		h.Observe(took)
	}
	return fuseconn.Usage{Counts: h.Counts(), Read: read}
}

// Frames come at the interval, with the slowest rows first and without idle ones. In a long
// interval the daemon is asked often enough to go on counting.
func TestFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 2 * fuseconn.CallersTime
		start := time.Now()
		last := start
		read := func() (Totals, error) {
			if pause := time.Since(last); pause >= fuseconn.CallersTime {
				t.Errorf("the daemon was not asked for %v", pause)
			}
			last = time.Now()
			if time.Since(start) > 2*interval {
				return nil, syscall.ENOENT
			}
			secs := int(time.Since(start) / time.Second)
			return Totals{
				"read":  usage(5+4*secs, time.Millisecond, uint64(100*secs)),
				"fsync": usage(secs, time.Second, 0),
				"idle":  usage(9, time.Second, 0),
			}, nil
		}
		frames := 0
		for f, err := range Frames(read, interval) {
			if err != nil {
				if err != syscall.ENOENT || frames != 2 {
					t.Errorf("%v after %d frames", err, frames)
				}
				return
			}
			frames++
			if f.Time.Sub(start) != time.Duration(frames)*interval || f.Interval != interval.Seconds() ||
				len(f.Rows) != 2 {
				t.Fatalf("frame %d: %+v", frames, f)
			}
			slow, fast := f.Rows[0], f.Rows[1]
			if slow.Name != "fsync" || slow.Requests != 1 || slow.Mean != 1 || fast.Requests != 4 || fast.Read != 100 {
				t.Errorf("frame %d: %+v", frames, f.Rows)
			}
		}
		t.Error("the error was not delivered")
	})
}

func TestReader(t *testing.T) {
	const id, uid = "f.1.r.2", 3_999_999_999 // a user without a name
	runDir := rundir.Dir(t.TempDir())
	caller := func(uid int64, program string, read uint64) (c fuseconn.CallerUsage) {
		c.UID, c.Program, c.Read = uid, program, read
		return c
	}
	b, err := json.Marshal([]fuseconn.CallerUsage{caller(uid, "cp", 1), caller(uid, "dd", 2),
		caller(-1, "(kernel)", 4)})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(runDir.DebugTree(id), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(runDir.DebugTree(id), CallersFile), b, 0o600); err != nil {
		t.Fatal(err)
	}
	for by, want := range map[Grouping]Totals{
		ByUser:    {"3999999999": {Read: 3}, "(kernel)": {Read: 4}},
		ByProgram: {"3999999999/cp": {Read: 1}, "3999999999/dd": {Read: 2}, "(kernel)": {Read: 4}},
	} {
		got, err := TopReader(runDir, id, by)()
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("by %s: %v, -want +got:\n%s", by, err, diff)
		}
	}
}
