// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// fakeSysfs returns a directory with the files of a list of NAME=TEXT.
func fakeSysfs(t *testing.T, files string) string {
	dir := t.TempDir()
	for file := range strings.FieldsSeq(files) {
		name, text, _ := strings.Cut(file, "=")
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestOnlyWholeDisks(t *testing.T) {
	const mpath = "dm/uuid=mpath-36001405 "
	for files, want := range map[string]string{
		"size=100":                                              "",
		"size=100 slaves/sda/size=100":                          "",
		"size=100 partition=1":                                  "partition",
		"size=90 slaves/sda/size=100":                           "only a part of sda",
		"dm/name=gone":                                          "sysfs",
		"size=9 slaves/a/size=9 slaves/b/size=9":                "several disks",
		mpath + "size=9 slaves/a/size=9 slaves/b/size=10":       "",
		"size=9 slaves/a1/size=9 slaves/a1/partition=1":         "partition",
		"size=9 slaves/dm/size=9 slaves/dm/slaves/sda/size=100": "only a part of sda",
		"size=9 dm/uuid=part1-mpath-3 slaves/dm-0/size=10":      "only a part of dm-0",
	} {
		if why := whyNotWhole(fakeSysfs(t, files)); !strings.Contains(why, want) || (why == "") != (want == "") {
			t.Errorf("%s: %q, want %q", files, why, want)
		}
	}
	if _, err := Open(t.TempDir(), "dir").State(); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a directory: %v", err)
	}
}

func TestKeysAreNeverCutOff(t *testing.T) {
	for _, n := range []int{0, usualKeys, usualKeys + 1, maxKeys, maxKeys + 1} {
		keys, err := allKeys(func(room int) ([]Key, int, error) { return make([]Key, min(n, room)), n, nil })
		if (err != nil) != (n > maxKeys) || err == nil && len(keys) != n {
			t.Errorf("%d keys: got %d, %v", n, len(keys), err)
		}
	}
}

func TestWorkingPaths(t *testing.T) {
	for below, want := range map[string]string{
		"a/device/state=running b/size=1":            "a b",
		"a/device/state=blocked b/device/state=live": "b",
		"dm-0/dm/name=lower dm-0/slaves/a/size=1":    "a",
		"dm-0/dm/name=empty":                         "",
		"a/device/state=offline":                     "",
	} {
		top := fakeSysfs(t, strings.ReplaceAll("dm/name=top "+below, " ", " slaves/"))
		if err := os.Symlink("../nothing", top+"/slaves/removed"); err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, dir := range workingPaths(top) {
			names = append(names, filepath.Base(dir))
		}
		if strings.Join(names, " ") != want {
			t.Errorf("%s: the paths are %v, want %s", below, names, want)
		}
	}
}

// fakePath answers as its kind says, and adds that to a list for each command.
type fakePath struct {
	kind  string
	tried *[]string
}

func (p fakePath) State() (State, error) {
	return State{}, map[string]error{"down": errStatus, "hidden": errHiddenPath}[p.kind]
}

func (p fakePath) Do(Command) (status int, err error) {
	*p.tried = append(*p.tried, p.kind)
	if p.kind == "hidden" {
		return 0, errHiddenPath
	}
	return map[string]int{"down": 0x10000, "bad": 2, "conflict": StatusConflict}[p.kind], nil
}

func TestCommandFindsItsPaths(t *testing.T) {
	for _, c := range []struct {
		op           Op
		kinds, tried string
		status       int
		err          error
	}{
		{Register, "ok ok", "ok ok", 0, nil},
		{Register, "down ok down ok down", "ok ok", 0, nil},
		{Register, "down down", "", 0, errNoPath},
		{Register, "ok bad ok", "ok bad", 2, nil},
		{Register, "conflict ok", "conflict", StatusConflict, nil},
		{Register, "ok hidden", "ok", 0, errHiddenPath},
		{Preempt, "down ok ok", "down ok", 0, nil},
		{PreemptAbort, "hidden bad conflict ok", "hidden bad conflict ok", 0, nil},
		{PreemptAbort, "conflict hidden", "conflict hidden", StatusConflict, nil},
		{PreemptAbort, "bad", "bad", 2, nil},
		{PreemptAbort, "hidden", "hidden", 0, errHiddenPath},
		{PreemptAbort, "", "", 0, errNoPath},
	} {
		var tried []string
		var paths pathSet
		for kind := range strings.FieldsSeq(c.kinds) {
			paths = append(paths, fakePath{kind, &tried})
		}
		status, err := paths.do(Command{Op: c.op})
		if strings.Join(tried, " ") != c.tried || status != c.status || !errors.Is(err, c.err) {
			t.Errorf("%s on %s: status %#x and %v after %v", c.op, c.kinds, status, err, tried)
		}
	}
}

// A plain file stands for the map, and fails each command that reaches it with ENOTTY.
func TestMapServesForHiddenPaths(t *testing.T) {
	dir := fakeSysfs(t, "dm/name=top slaves/no-such-disk/size=1")
	f, err := os.Open(dir + "/dm/name")
	if err != nil {
		t.Fatal(err)
	}
	d := &device{file: f, mapDir: dir}
	defer d.Close()
	for op, want := range map[Op]error{Register: unix.ENOTTY, Preempt: unix.ENOTTY, PreemptAbort: errHiddenPath} {
		if _, err := d.Do(Command{Op: op}); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", op, err, want)
		}
	}
}
