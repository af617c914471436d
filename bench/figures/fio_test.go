// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// TestFioHasHugePages asks the kernel about the buffers of a running fio. TestHugePages of package
// block does the same for our side. Neither depends on how many huge pages are free.
func TestFioHasHugePages(t *testing.T) {
	if _, err := exec.LookPath("fio"); err != nil || !hasHugePages() {
		testenv.Missing(t, "the test needs fio and transparent huge pages")
	}
	f := &figures{dir: t.TempDir()}
	t.Chdir(f.dir) // fio puts the output of its hooks there
	_, err := f.fio("--name=job", "--filename=data", "--size=1m", "--bs=64k", "--iodepth=16",
		"--exec_prerun=du -k fio-*/buffers", "--exec_postrun=cat /proc/$PPID/smaps")(t.Context())
	if errors.Is(err, os.ErrPermission) {
		testenv.Missing(t, "the test needs root: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	maps, err := os.ReadFile("job.postrun.txt")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?s)/buffers\n.*?Rss: +(\d+).*?THPeligible:\s+(\d)`).FindStringSubmatch(string(maps))
	if m == nil || m[1] == "0" || m[2] != "1" {
		t.Errorf("fio does not use buffers that may be huge pages: %q", m)
	}
	// fio's own page faults would not wait for huge pages, so the whole file must be allocated.
	used, err := os.ReadFile("job.prerun.txt")
	if err != nil || !strings.HasPrefix(string(used), fmt.Sprint(fioMemorySize>>10, "\t")) {
		t.Errorf("KiB that are allocated before the job: %q, %v", used, err)
	}
	if left, _ := filepath.Glob("fio-*"); len(left) > 0 {
		t.Errorf("the job has left %v", left)
	}
}
