// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"slices"
	"strings"
	"testing"
)

func TestOversizedJobs(t *testing.T) {
	if _, err := ParseJobFile("/dev/zero"); err == nil || !strings.Contains(err.Error(), "limit of 1 MiB") {
		t.Errorf("an endless file: %v", err)
	}
	for text, want := range map[string]string{
		strings.Repeat("[a]\n", maxJobs+1): "more than 4096 jobs",
		"[a]\nnumjobs=1000000000":          "numjobs has the limit",
		"[a]\niodepth=1000000000":          "iodepth 32768",
		"[a]\niodepth=64\nbs=1g":           "lower numjobs, iodepth or bs",
	} {
		if _, err := parseJobs("job.fio", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v", text, err)
		}
	}
}

// A job that is accepted has an operation of its engine, and numbers with which it can run.
func FuzzJobFile(f *testing.F) {
	f.Add(
		[]byte("[global]\nbs=4k\nsize=1GiB ; all\nruntime=1.5\ntime_based\n[a]\nrw=randrw\nrwmixread=70\nnumjobs=2\n" +
			"[b]\nstonewall\nioengine=io_uring\ndirect=1\niodepth=8\nfilename=f\nrate=1m\nruntime=2m"))
	f.Add([]byte("[a]\nruntime=1e30"))
	f.Add([]byte("[a]\nioengine=volume\nop=create\nnrfiles=10\nbudget=64m\nverify=0"))
	f.Fuzz(func(t *testing.T, text []byte) {
		jobs, err := parseJobs("job.fio", text)
		if err != nil {
			return
		}
		if len(jobs) == 0 || len(slices.Concat(Groups(jobs)...)) != len(jobs) {
			t.Fatalf("%d jobs in the groups %v", len(jobs), Groups(jobs))
		}
		for _, j := range jobs {
			if !slices.Contains(Operations[j.Engine], j.operation()) {
				t.Errorf("engine %q with operation %q", j.Engine, j.operation())
			}
			if min(j.BlockSize, j.Depth, j.NumJobs) < 1 || min(j.Size, j.Rate, j.Budget, int64(j.Runtime)) < 0 {
				t.Errorf("job %+v", j)
			}
		}
	})
}
