// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"scoutfs/bench/figures"
	"scoutfs/cmd/cmdline"
)

// asProgram makes the test binary act as scoutfs-bench, which compare starts for each round.
const asProgram = "SCOUTFS_BENCH_TEST_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

// runJSON runs a command line and decodes its output.
func runJSON(args string, into any) error {
	var out bytes.Buffer
	c := newRootCommand()
	c.SetArgs(strings.Fields(args))
	c.SetOut(&out)
	if err := c.Execute(); err != nil {
		return err
	}
	return json.Unmarshal(out.Bytes(), into)
}

func TestCompareDirectories(t *testing.T) {
	t.Setenv(asProgram, "1")
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	a, b := t.TempDir(), t.TempDir()
	compare := "compare --json --rounds=6 " + a + " " + b + " -- --ioengine=path "
	var all []figures.Comparison
	if err := runJSON(compare+"--op=unlink --nrfiles=20", &all); err != nil || len(all) != 2 || all[1].Rounds != 6 ||
		all[1].Low <= 0 {
		t.Errorf("%+v, %v", all, err)
	}
	for job, says := range map[string]string{"--filename=" + a + "/f": "--filename", "--op=fly": "fly"} {
		if err := runJSON(compare+job, &all); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", job, err)
		}
	}
	for _, dir := range []string{a, b} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	}
}

func TestJobFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const text = `[global]
size=80k ; no multiple of a batch
verify=crc32c
fsync=16
group_reporting
[calls]
rw=randrw
numjobs=2
[ring]
stonewall
ioengine=io_uring
direct=1
iodepth=4
bs=8k
rw=readwrite
`
	if err := os.WriteFile("job.fio", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	type direction struct {
		Clat struct{ Bins map[int64]int } `json:"clat_ns"`
	}
	var report struct {
		Jobs []struct {
			GroupID           int
			Read, Write, Trim *direction
		}
	}
	if err := runJSON("job.fio --output-format=json+ --html=page.html", &report); err != nil || len(report.Jobs) != 2 {
		t.Fatalf("%+v, %v", report, err)
	}
	for i, want := range []int{40, 10} {
		j, ops := report.Jobs[i], 0
		for _, d := range []*direction{j.Read, j.Write, j.Trim} {
			for _, n := range d.Clat.Bins {
				ops += n
			}
		}
		if ops != want || j.GroupID != i {
			t.Errorf("job %d: group %d, %d operations in the histograms, want %d", i, j.GroupID, ops, want)
		}
	}
	for _, name := range []string{"calls.0.0", "calls.1.0", "ring.0.0"} {
		if _, err := os.Stat(name); err != nil {
			t.Error(err)
		}
	}
	page, err := os.ReadFile("page.html")
	if err != nil || !bytes.Contains(page, []byte(">16 KiB<")) || bytes.Contains(page, []byte("NaN")) {
		t.Errorf("%v\n%s", err, page)
	}
}

func TestHelpFits(t *testing.T) {
	for _, command := range []string{"", "null", "slowdisk", "figures", "compare"} {
		var page strings.Builder
		root := newRootCommand()
		root.SetOut(&page)
		root.SetArgs(strings.Fields(command + " --help"))
		if err := root.Execute(); err != nil || !strings.Contains(page.String(), "scoutfs-bench "+command) {
			t.Errorf("the help of %q gives %v:\n%s", command, err, &page)
		}
		for line := range strings.Lines(page.String()) {
			if len(line) > cmdline.HelpWidth+1 || strings.Contains(line, "[=true") {
				t.Errorf("the help of %q has %q", command, line)
			}
		}
	}
}
