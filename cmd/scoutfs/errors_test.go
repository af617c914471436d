// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/cmd/cmdline"
	"scoutfs/daemon/fenced"
)

// The causes of errors, for a directory of another file system, a missing path, and a path in a
// directory that the user cannot enter.
var (
	opens = [3]string{
		"'PATH' is not in a mounted ScoutFS file system", "'PATH': no such file or directory",
		"'PATH': permission denied",
	}
	asksAgent = [3]string{"'PATH' is not in a mount of a whole ScoutFS volume", opens[1], opens[2]}
	needsRoot = same(": run the command as root")
	needsTape = same("start scoutfs-tape.service")
)

func same(cause string) [3]string { return [3]string{cause, cause, cause} }

// ownErrors has a line for each command that the original lacks. RUN is an empty directory.
var ownErrors = []struct {
	line   string
	code   int
	causes [3]string
}{
	{"mount -o metadev_path=PATH,quorum_slot_nr=0 --run-dir RUN PATH RUN", 1, needsRoot},
	{"setup PATH PATH RUN", 1, needsRoot},
	{"setup --remove PATH", 1, needsRoot},
	{"umount --run-dir RUN PATH", 1, same("nothing is mounted on PATH")},
	{"upgrade --run-dir RUN PATH", 1, needsRoot},
	{"tape call --run-dir /proc/none pool info", 1, needsTape},
	{"tape eject --run-dir /proc/none", 1, needsTape},
	{"tape label --run-dir /proc/none pool A", 1, needsTape},
	{"tape label --run-dir /proc/none --erase pool A", 1, needsTape},
	{"tape eject --run-dir /proc/none --pool pool", 1, needsTape},
	{"tape ls --run-dir /proc/none", 1, needsTape},
	{"tape rebuild --run-dir /proc/none", 1, needsTape},
	{"tape reclaim --run-dir /proc/none A", 1, needsTape},
	{"tape status --run-dir /proc/none", 1, needsTape},
	{"tape test --run-dir /proc/none A", 1, needsTape},
	{"tape verify --run-dir /proc/none A", 1, needsTape},
	{"tape serve --config /proc/none", 1, same("no such file or directory")},
	{"block attach PATH", 1, needsRoot},
	{"block detach PATH", 1, needsRoot},
	{"check PATH PATH", 8,
		[3]string{"'PATH' is neither a block device nor a plain file", opens[1], opens[2]}},
	{"reserve PATH PATH", 1, [3]string{"'PATH' is neither a block device nor a plain file", opens[1], opens[2]}},
	{"health --run-dir RUN -p PATH", 3, same(opens[0])},
	{"mounts --run-dir RUN -p PATH", 1, opens},
	{"lost-jobs --run-dir RUN -p PATH", 1, opens},
	{"cluster-key status --run-dir RUN -p PATH", 1, opens},
	{"top --run-dir RUN -p PATH", 1, opens},
	{"quorum-status --run-dir RUN -p PATH", 1, opens},
	{"watch -p PATH", 1, opens},
	{"cp PATH RUN", 1, [3]string{"it is a directory, so add -r or -a", opens[1], opens[2]}},
	{"rm PATH", 1, [3]string{"is a directory", opens[1], opens[2]}},
	{"tar -xf PATH -C RUN", 2, [3]string{"is a directory", "no such file or directory", "permission denied"}},
	{"project set PATH --limit 1G", 1, asksAgent},
	{"project show PATH", 1, asksAgent},
	{"project list PATH", 1, asksAgent},
	{"project recount PATH", 1, asksAgent},
	{"project remove PATH", 1, asksAgent},
	{"du PATH", 1, [3]string{"'PATH' is not in a mount of a whole ScoutFS volume", opens[1], opens[2]}},
	{"free-prealloc PATH", 1, [3]string{"'PATH' is not in a mount of a whole ScoutFS volume", opens[1], opens[2]}},
	{"find PATH", 1, [3]string{"'PATH' is not in a mount of a whole ScoutFS volume", opens[1], opens[2]}},
	{"export PATH", 1, [3]string{"'PATH' is not in a mount of a whole ScoutFS volume", opens[1], opens[2]}},
	{"fenced --run-dir RUN", 1,
		[3]string{"PATH: is a directory", "PATH: no such file or directory", "PATH: permission denied"}},
	{"fence --registry-dir PATH 0123456789abcdef", 1, same("switch that host off and use --confirm")},
	{"fence --history --run-dir RUN -p PATH", 1, opens},
	{"report --run-dir RUN PATH/.", 1, [3]string{"file exists", "no such file or directory", "permission denied"}},
	{"sysfs-bind --run-dir RUN PATH", 1, [3]string{"is a directory", "no such file or directory", "permission denied"}},
	{"archive init PATH", 1, needsRoot},
	{"archive run PATH", 1, needsRoot},
	{"archive status PATH", 1, needsRoot},
	{"archive ls PATH", 1, asksAgent},
	{"archive top PATH", 1, asksAgent},
	{"archive log PATH", 1, needsRoot},
	{"archive pause PATH", 1, needsRoot},
	{"archive hold PATH", 1, needsRoot},
	{"archive resume PATH", 1, needsRoot},
	{"notify --run-dir RUN --program /proc/none", 1, same("file does not exist")},
	{"archive check PATH", 1, needsRoot},
	{"archive stage PATH", 1, asksAgent},
	{"archive cancel PATH all", 1, asksAgent},
	{"archive release PATH", 1, asksAgent},
	{"archive verify PATH", 1, needsRoot},
	{"archive audit PATH", 1, needsRoot},
	{"archive scrub PATH", 1, needsRoot},
	{"archive accept PATH", 1, needsRoot},
	{"archive read-unchecked PATH", 1, needsRoot},
	{"archive drill PATH", 1, needsRoot},
	{"archive dump PATH", 1, needsRoot},
	{"archive repack PATH", 1, needsRoot},
	{"archive mount --from RUN PATH", 1,
		[3]string{"needs 'scoutfs archive init'", "PATH: no such file or directory", "PATH: permission denied"}},
	{"archive restore --from RUN PATH", 1, needsRoot},
	{"archive test-destination exec:PATH", 1, same("no path or arguments")},
	{"archive undelete PATH", 1, [3]string{asksAgent[0], asksAgent[0], opens[2]}},
	{"archive versions PATH", 1, [3]string{asksAgent[0], asksAgent[0], opens[2]}},
	{"archive manifest PATH", 1, asksAgent},
	{"archive import RUN PATH", 1, needsRoot},
	{"archive reconcile PATH", 1, needsRoot},
}

// TestErrorsEndWithTheirCause: a command of our own fails with one line, which ends with the cause.
func TestErrorsEndWithTheirCause(t *testing.T) {
	dir := t.TempDir()
	paths := [3]string{dir, filepath.Join(dir, "missing"), filepath.Join(dir, "locked", "x")}
	if err := os.Mkdir(filepath.Join(dir, "locked"), 0); err != nil {
		t.Fatal(err)
	}
	runDir, isRoot := t.TempDir(), os.Geteuid() == 0
	for _, v := range ownErrors {
		for i, path := range paths {
			cause := v.causes[i]
			// Root gets further in the archive, and is refused nowhere.
			if isRoot && !strings.Contains(v.line, "exec:") {
				if !strings.HasPrefix(v.line, "archive") || i != 0 {
					continue
				}
				if !strings.HasPrefix(v.line, "archive mount") { // which needs no volume
					cause = "'PATH' is not in a mount of a whole ScoutFS volume"
				}
			}
			t.Setenv(fenced.ConfigEnv, path)
			fill := strings.NewReplacer("PATH", path, "RUN", runDir).Replace
			r := scoutfs(strings.Fields(fill(v.line))...)
			text := r.out + r.errOut // health prints its result
			if r.code != v.code || strings.Count(text, "\n") != 1 || !strings.HasSuffix(text, fill(cause)+"\n") {
				t.Errorf("%s: %+v, want exit code %d and the cause %q", fill(v.line), r, v.code, fill(cause))
			}
		}
	}
	if isRoot {
		c := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		c.Dir, c.Env = "/", []string{}
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("without root: %v\n%s", err, out)
		}
	}
}

// Each command with a path is one of the original, or has a line in ownErrors.
func TestErrorsOfAllCommandsAreTested(t *testing.T) {
	originals := 0
	for _, c := range cmdline.Documented(newRootCommand()) {
		name := strings.TrimPrefix(c.CommandPath(), "scoutfs ")
		tested := c.HasSubCommands() || name == "block list" || name == "tape devices"
		for _, v := range ownErrors {
			tested = tested || strings.HasPrefix(v.line, name+" ")
		}
		if isOriginal(c) {
			originals++
		}
		if tested == isOriginal(c) {
			t.Errorf("%s belongs in either originalCommands or ownErrors", name)
		}
	}
	if originals != len(originalCommands) {
		t.Errorf("%d of the %d commands of the original exist", originals, len(originalCommands))
	}
}

func TestJoinedErrorsAreOneLine(t *testing.T) {
	c, _, err := newRootCommand().Find([]string{"umount"})
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if code := report(&text, c, errors.Join(syscall.EIO, syscall.EBUSY)); code != exitFailure ||
		text.String() != "input/output error; device or resource busy\n" {
		t.Errorf("exit code %d, %q", code, text.String())
	}
}
