// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// planFor returns what .ci/run tests after a change of the files. ok is false if it runs all.
func planFor(files string) (packages []string, system *regexp.Regexp, ok bool) {
	cmd := exec.Command("bash", "-ec", `plan=$(.ci/plan); eval "$plan"; echo -n "$packages;$system"`)
	cmd.Dir = root
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(files, " ", "\n"))
	out, err := cmd.Output()
	list, pattern, _ := strings.Cut(string(out), ";")
	return strings.Fields(list), regexp.MustCompile(pattern), err == nil
}

func TestPlanOfCI(t *testing.T) {
	testenv.Slow(t)
	for _, files := range []string{"", "go.mod", "README.md Makefile", "scripts/build", "scripts/tools/go.mod", "new"} {
		if _, _, ok := planFor(files); ok {
			t.Errorf("a change of %q does not run everything", files)
		}
	}
	for _, c := range []struct{ files, runs, leaves string }{
		{"doc/start/tutorial.md", "TestTutorial", "TestHosts TestReleasedTapes volume archive"},
		{"archive/tape/server.go", "TestReleasedTapes archive/tape", "TestHosts volume tests/sim"},
		{"archive/archive.go", "TestReleasedRestore TestRecall cmd/scoutfs", "TestHosts volume cluster/server"},
		{"btree/new_test.go", "btree", "TestHosts volume"},
		{"archive/archive.go btree/new.go", "TestHosts volume tests/sim", "iouring"},
		{"tests/harness/volume.go", "TestHosts TestPosix", "volume"},
		{"tests/posix/find_test.go", "TestPosix", "TestHosts volume"},
	} {
		packages, system, ok := planFor(c.files)
		if !ok {
			t.Fatalf("there is no plan for %q", c.files)
		}
		for want, names := range map[bool]string{true: c.runs, false: c.leaves} {
			for name := range strings.FieldsSeq(names) {
				isTest := strings.HasPrefix(name, "Test")
				runs := slices.Contains(packages, "scoutfs/"+name) || isTest && system.MatchString(name)
				if runs != want {
					t.Errorf("after a change of %s, %s runs: %t", c.files, name, runs)
				}
			}
		}
	}
}

func TestPlanNamesChangedParts(t *testing.T) {
	testenv.Slow(t)
	cmd := exec.Command(filepath.Join(root, ".ci/plan"))
	cmd.Stdin = strings.NewReader("archive/recall/heal.go\narchive/gone/gone.go\nbtree/new.go\n")
	if out, err := cmd.Output(); !strings.Contains(string(out), "parts='./archive/recall'\n") {
		t.Errorf("the plan is %q: %v", out, err)
	}
}
