// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"scoutfs/bench"
)

func writeJobFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "job.fio")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestParseJobFile(t *testing.T) {
	t.Setenv("SIZE", "8m")
	text := `; as fio's own examples
[global]
ioengine=libaio
filename=/x
size=${SIZE}
direct=1

[first]
rw=randwrite
rate=1m
[second]
# waits
stonewall
rw = read
iodepth=8
[third]
ioengine=psync
directory=/y
rw=write
fsync=10
verify=crc32c
`
	for name, text := range map[string]string{
		"unix": text, "windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
	} {
		jobs, err := bench.ParseJobFile(writeJobFile(t, text))
		if err != nil {
			t.Fatal(name, err)
		}
		groups := bench.Groups(jobs)
		if len(jobs) != 3 || len(groups) != 2 || len(groups[0]) != 1 || len(groups[1]) != 2 {
			t.Fatalf("%s: %d jobs in groups %v", name, len(jobs), groups)
		}
		if j := jobs[0]; j.Name != "first" || j.Engine != "device" || j.RW != "randwrite" || j.Size != 8<<20 ||
			j.Rate != 1<<20 {
			t.Errorf("%s: %+v", name, j)
		}
		if j := jobs[1]; !j.Stonewall || j.RW != "read" || j.Depth != 8 || j.Rate != 0 {
			t.Errorf("%s: %+v", name, j)
		}
		if j := jobs[2]; j.Engine != "path" || j.Op != "write" || j.Fsync != 10 || !j.Verify {
			t.Errorf("%s: %+v", name, j)
		}
	}
	for text, says := range map[string]string{
		"":                                     "no job",
		"rw=read\n":                            "line 1",
		"[a]\nfilename=/x\n[b":                 "line 3",
		"[a]\nfilename=/x\nioscheduler=none\n": "line 3",
		"[a]\nioengine=volume\ndirectory=/x\nverify=1": "verify",
	} {
		if _, err := bench.ParseJobFile(writeJobFile(t, text)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, want %q", text, err, says)
		}
	}
}

// TestVerify: a read finds what another job has written wrong, and names the place.
func TestVerify(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	run := func(args string) ([]*bench.Result, error) {
		jobs, _, err := bench.ParseArgs(
			strings.Fields("--ioengine=psync --direct=0 --verify=1 --size=64k --filename=" + path + " " + args))
		if err != nil {
			t.Fatal(err)
		}
		return bench.Run(context.Background(), &jobs[0], nil)
	}
	begin := time.Now()
	results, err := run("--rw=write --fsync=4 --rate_iops=100")
	if err != nil || results[0].Ops() != 16 {
		t.Fatalf("%+v, %v", results, err)
	}
	if took := time.Since(begin); took < 150*time.Millisecond {
		t.Errorf("16 operations at 100 a second took %v", took)
	}
	if _, err := run("--rw=read"); err != nil {
		t.Error(err)
	}
	var page bytes.Buffer
	if err := bench.Page(&page, results); err != nil || !strings.Contains(page.String(), "<path d=\"M") &&
		len(results[0].Rates) > 1 {
		t.Errorf("page: %v\n%s", err, page.String())
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("x"), 40000); err != nil {
		t.Fatal(err)
	}
	if _, err := run("--rw=read"); err == nil || !strings.Contains(err.Error(), "the byte at 40000") {
		t.Errorf("a damaged file: %v", err)
	}
}

func TestJobWithoutRWReadsAsInFio(t *testing.T) {
	jobs, err := bench.ParseJobFile(writeJobFile(t, "[a]\r\nsize=1.0 MiB\r\nruntime=1d\r\nrate=10MB/s\r\n"))
	if err != nil || jobs[0].Op != "read" || jobs[0].Runtime.Hours() != 24 || jobs[0].Rate != 10<<20 {
		t.Errorf("%+v, %v", jobs, err)
	}
}
