// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// TestWatchDeletes follows one mount from another, and compares the output with the default one.
func TestWatchDeletes(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh(`mkdir d; echo 1 >d/a; echo 22 >d/b; ln d/a link; ln -s target $'\xff<'; mkfifo pipe; sync .`)
	plain := v.Must("watch", "-p", v.Mnt, "--once")
	got := v.Must("watch", "-p", v.Mnt, "--once", "--deletes")
	otherName := regexp.MustCompile(`.*"changed":"metadata".*"path":"d/a".*\n`)
	if got == plain || otherName.ReplaceAllString(got, "") != plain || strings.Count(plain, "\n") < 5 {
		t.Errorf("with --deletes:\n%s\nwithout:\n%s", got, plain)
	}
	other := v.FurtherMount().Mount()

	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	defer cancel()
	c := exec.CommandContext(ctx, Bin, "watch", "-p", other.Mnt, "--deletes", "--from=1", "--interval=20ms")
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := json.NewDecoder(bufio.NewReader(out))
	expect := func(want string) {
		t.Helper()
		for {
			var l struct {
				Changed, Path, Reason string
				Old                   string `json:"old_path"`
			}
			if err := lines.Decode(&l); err != nil {
				t.Fatalf("instead of %q: %v", want, err)
			}
			if l.Changed != "data" && l.Changed != "metadata" {
				if got := fmt.Sprint(l.Changed, " ", l.Reason, l.Old, ">", l.Path); got != want {
					t.Fatalf("got %q, want %q", got, want)
				}
				return
			}
		}
	}
	expect("gap resumed>")
	v.Sh("mv d e; sync .")
	expect("renamed d>e")
	v.Sh("mv e/a e/b; sync .")
	expect("renamed e/a>e/b")
	expect("deleted >e/b")
	other.Sh("rm link; sync .")
	expect("deleted >link")
	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("watch: %v", err)
	}
}
