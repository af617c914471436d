// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"bufio"
	"io"
	"os/exec"
	"regexp"
	"testing"
	"time"
)

// TestProgress gives scripts/ci/progress a command with three children that look like those of
// go test. They wait until the test closes their input.
func TestProgress(t *testing.T) {
	cmd := exec.Command("scripts/ci/progress", "1", "test", "bash", "-c", `
		exec 3<&0
		(cd btree; exec -a /tmp/btree.test bash -c read <&3) &
		(cd archive/tape; exec -a /tmp/tape.test bash -c read <&3) &
		(exec -a /go/compile bash -c read -o x.a -p scoutfs/lock <&3) &
		wait
		exit 7`)
	cmd.Dir = root
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	limit := time.AfterFunc(time.Minute, func() { input.Close(); output.Close() })
	defer limit.Stop()

	want := regexp.MustCompile(`^test: \d+ s, compiling lock, testing archive/tape btree$`)
	lines := bufio.NewScanner(output)
	for lines.Scan() && !want.MatchString(lines.Text()) {
		t.Log(lines.Text())
	}
	if !want.MatchString(lines.Text()) {
		t.Errorf("no line matches %s", want)
	}
	input.Close()
	if _, err := io.Copy(io.Discard, output); err != nil {
		t.Errorf("the reports go on after the command has exited: %v", err)
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("the script returns %v, want the command's exit code 7", err)
	}
}
