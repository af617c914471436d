// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/tests/rig/testenv"
)

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// installProgram makes a script the program of exec:test, and returns its path.
func installProgram(t *testing.T, script string) string {
	dir := t.TempDir()
	t.Setenv(programDirEnv, dir)
	mustDo(t, os.Chmod(dir, 0o755))
	syscall.ForkLock.RLock() // a child that inherits the open file would cause ETXTBSY
	defer syscall.ForkLock.RUnlock()
	mustDo(t, os.WriteFile(dir+"/test", []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	return dir + "/test"
}

// example is the shipped example program, whose calls a test can intercept.
type example struct {
	*program
	t          *testing.T
	dir, hooks string
}

func newExample(t *testing.T, hook string) *example {
	text, err := os.ReadFile("../../packaging/example-destination")
	mustDo(t, err)
	e := &example{t: t, dir: t.TempDir(), hooks: t.TempDir()}
	installProgram(t,
		fmt.Sprintf("STORE='%s' HOOKS='%s'\nsync() { :; }\nreal() {\n%s\n}\n. \"$HOOKS/hook\"\nreal \"$@\"",
			e.dir, e.hooks, text))
	e.hook(hook)
	e.program, err = openProgram(t.Context(), "exec:test")
	mustDo(t, err)
	return e
}

// hook sets the cases that run before each call. They match "VERB ARGUMENTS".
func (e *example) hook(cases string) {
	mustDo(e.t, os.WriteFile(e.hooks+"/hook", []byte("case \"$*\" in\n"+cases+"\nesac\n"), 0o644))
}

// seed stores an object and the marker without the program.
func (e *example) seed(key string, b []byte) {
	mustDo(e.t, os.MkdirAll(filepath.Dir(filepath.Join(e.dir, key)), 0o755))
	mustDo(e.t, os.WriteFile(filepath.Join(e.dir, key), b, 0o644))
	mustDo(e.t, os.WriteFile(filepath.Join(e.dir, Marker), nil, 0o644))
}

// treeOf returns the contents of the files below a directory, and "/" for each directory.
func treeOf(t *testing.T, dir string) map[string]string {
	tree := make(map[string]string)
	mustDo(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if tree[path] = "/"; err == nil && !d.IsDir() {
			var b []byte
			b, err = os.ReadFile(filepath.Join(dir, path))
			tree[path] = string(b)
		}
		return err
	}))
	return tree
}

func TestProgram(t *testing.T) {
	testenv.Slow(t)
	testStore(t, func(t *testing.T) Store { return newExample(t, "").program })
}

// wantFailure wants one line with a text, and no errno that says that an object is lost.
func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "\n") ||
		errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.EIO) || errors.Is(err, io.EOF) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

func TestProgramTrust(t *testing.T) {
	const script = "echo protocol 1"
	for _, address := range []string{"exec:", "exec:/bin/sh", "exec:../test", "exec:test x", "exec://test", "exec:.."} {
		_, err := Open(t.Context(), address, Options{})
		wantFailure(t, err, "only the name of a program")
	}
	link := func(mode fs.FileMode) func(string) error {
		return func(path string) error {
			dir := filepath.Dir(path) + "/sub"
			return errors.Join(os.MkdirAll(dir+"/deep", 0o755), os.Chmod(dir, mode), os.Rename(path, dir+"/deep/real"),
				os.Symlink("sub/deep/../deep/real", path))
		}
	}
	for _, c := range []struct {
		change func(path string) error
		want   string
	}{
		{link(0o755), ""},
		{link(0o757), "sub has the mode 757"},
		{os.Remove, "this host has no program"},
		{func(path string) error { return os.Chmod(path, 0o757) }, "lets other users write"},
		{func(path string) error { return os.Chmod(filepath.Dir(path), 0o777) }, "lets other users write"},
		{func(path string) error { return os.Chmod(path, 0o644) }, "not an executable file"},
		{func(path string) error { return errors.Join(os.Remove(path), os.Symlink("test", path)) }, "too many levels"},
	} {
		path := installProgram(t, script)
		s, err := openProgram(t.Context(), "exec:test")
		mustDo(t, errors.Join(err, c.change(path)))
		if _, err = s.call(t.Context(), 0, "info"); c.want == "" {
			mustDo(t, err)
		} else {
			wantFailure(t, err, c.want)
		}
	}
	if path := installProgram(t, script); os.Geteuid() == 0 {
		mustDo(t, os.Chown(path, 1234, 0))
		_, err := Open(t.Context(), "exec:test", Options{})
		wantFailure(t, err, "belongs to user 1234")
	}
}

func TestProgramDeclaration(t *testing.T) {
	d, err := parseDeclaration("protocol 1\nstreams 2\ntimeout 900\ndelay 120\nordered yes")
	if want := (declaration{streams: 2, timeout: 900 * time.Second, delay: 2 * time.Minute, ordered: true}); d != want {
		t.Errorf("got %+v, %v", d, err)
	}
	d, err = parseDeclaration("protocol 1\nindexes warm\nverify upload")
	if got := d.Traits(); !got.WarmIndexes || !got.TrustsUploads {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, text := range []string{"", "protocol 2", "streams 0", "stream 1", "timeout 1h", "delay 300", "ordered"} {
		if text != "" && text != "protocol 2" {
			text = "protocol 1\n" + text
		}
		_, err := parseDeclaration(text)
		wantFailure(t, err, "the program")
	}
}

func TestProgramFailsToPut(t *testing.T) {
	testenv.Slow(t)
	e := newExample(t, "")
	e.seed("objects/old", []byte("old"))
	for hook, want := range map[string]string{
		`put*) head -c 5 >/dev/null; echo received 300000; exit ;;`:       "before it had read its input",
		`put*) head -c 299999 | real "$@"; cat >/dev/null; exit ;;`:       "the program",
		`put*) real "$@" >/dev/null; exit ;;`:                             `instead of "received 300000"`,
		`put*) real "$@"; yes ;;`:                                         "instead of a short answer",
		`put*) real "$@"; kill -9 $$ ;;`:                                  "signal: killed",
		`put*) printf 'noise\nno drive\033\n' >&2; exit 110 ;;`:           `(exit status 110): no drive\x1b`,
		`put*) exit 113 ;;`:                                               "no space left",
		`commit*) exit ;;`:                                                `instead of "durable 300000"`,
		`commit*) echo durable 299999; exit ;;`:                           `instead of "durable 300000"`,
		`commit*) echo durable 300000; exit 1 ;;`:                         "exit status 1",
		`stat*new) echo 1 1 ready - objects/old; exit ;;`:                 "the line of this key",
		`stat*new) echo 1 1 ready - $2; exit ;; commit*) rm -r $STORE ;;`: "file exists",
	} {
		e.hook(hook)
		wantFailure(t, e.Put(t.Context(), "objects/new", bytes.NewReader(content(1, 300_000)), -1, Options{}), want)
		tree := treeOf(t, e.dir)
		maps.DeleteFunc(tree, func(_, text string) bool { return text == "/" })
		if !maps.Equal(tree, map[string]string{Marker: "", "objects/old": "old"}) {
			t.Errorf("%s has left %q", hook, slices.Sorted(maps.Keys(tree)))
		}
	}
}

func TestProgramFailsToRead(t *testing.T) {
	e := newExample(t, "")
	e.seed("objects/a", []byte("0123456789"))
	for hook, want := range map[string]string{
		`get*) printf 01234; exit ;;`:         "5 bytes were missing",
		`get*) exit ;;`:                       "10 bytes were missing",
		`get*) echo loading the tape ;;`:      "more bytes than were asked for",
		`get*) printf 0123456789; exit 2 ;;`:  "exit status 2",
		`get*) printf 01234; kill -9 $$ ;;`:   "signal: killed",
		`stat*) exit ;;`:                      "instead of SIZE",
		`stat*) exit 110 ;;`:                  "no object " + Marker,
		`stat*) echo -1 1 ready - $2; exit;;`: "instead of SIZE",
	} {
		e.hook(hook)
		r, err := e.Open(t.Context(), "objects/a", 0, -1, Options{})
		if err == nil {
			_, err = io.ReadFull(r, make([]byte, 10))
			r.Close()
		}
		wantFailure(t, err, want)
	}
	for hook, want := range map[string]string{
		`list*) echo 10 1 ready - objects/a; exit ;;`: "last line is end",
		`list*) echo end ;;`:                          "last line is end",
		`list*) echo end; exit 1 ;;`:                  "exit status 1",
		`list*) yes ;;`:                               "instead of SIZE",
		`list*) cat /dev/zero ;;`:                     "last line is end",
	} {
		e.hook(hook)
		var errs []error
		for _, err := range e.List(t.Context(), "objects/", Options{}) {
			errs = append(errs, err)
			wantFailure(t, err, want)
		}
		if len(errs) != 1 {
			t.Errorf("%s: %v", hook, errs)
		}
	}
}

func (e *example) pid(name string) int {
	var pid int
	testenv.Await(e.t, "the number of a process", func() bool {
		b, _ := os.ReadFile(filepath.Join(e.hooks, name))
		pid, _ = strconv.Atoi(strings.TrimSpace(string(b)))
		return pid > 0
	})
	return pid
}

func awaitExit(t *testing.T, pid int) {
	testenv.Await(t, "the exit of a process", func() bool {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || bytes.Contains(b, []byte(") Z "))
	})
}

func TestProgramLeavesChildren(t *testing.T) {
	e := newExample(t, "")
	e.seed("meta/a", []byte("data"))
	mustDo(t, unix.Mkfifo(e.hooks+"/ready", 0o600))
	e.hook(`get*) sleep 1000 & echo $! >$HOOKS/child
		setsid sh -c "echo >$HOOKS/ready; exec sleep 1000" & echo $! >$HOOKS/daemon; read x <$HOOKS/ready ;;`)
	got := get(t, e, "meta/a", 0, -1)
	mustDo(t, syscall.Kill(e.pid("daemon"), syscall.SIGKILL))
	awaitExit(t, e.pid("child"))
	if string(got) != "data" {
		t.Errorf("got %q", got)
	}
}

func TestProgramHangs(t *testing.T) {
	testenv.Slow(t)
	e := newExample(t, "")
	e.seed("objects/a", []byte("data"))
	e.hook(`get*) trap '' TERM; sleep 1000 & echo $! >$HOOKS/child; wait ;; put* | list* | warm*) exec sleep 1000 ;;`)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { _, err := e.Open(ctx, "objects/a", 0, -1, Options{}); result <- err }()
	child := e.pid("child")
	_, err := e.Stat(t.Context(), "objects/a", Options{}) // other calls go on
	mustDo(t, err)
	cancel()
	wantError(t, <-result, context.Canceled)
	awaitExit(t, child)

	e.timeout = time.Millisecond // only calls that hang follow
	_, err = e.upload(t.Context(), "u", "objects/b", bytes.NewReader(content(1, 4<<20)))
	wantError(t, err, syscall.ETIMEDOUT)
	err = e.each(t.Context(), "", func(placed) {})
	wantError(t, err, syscall.ETIMEDOUT)
	_, err = e.call(t.Context(), 0, "warm", "a")
	wantError(t, err, syscall.ETIMEDOUT)
	if e.medium.isWanted() || e.medium.free != e.streams || e.uploads.free != e.streams {
		t.Errorf("%d and %d streams are free", e.medium.free, e.uploads.free)
	}
}

// TestProgramWithOneStream does what a repack does, and opens a second object beside the first.
func TestProgramWithOneStream(t *testing.T) {
	testenv.Slow(t)
	e := newExample(t, `info) printf 'protocol 1\nstreams 1\n'; exit ;;`)
	a := content(1, 300_000)
	e.seed("objects/a", a)
	e.hook(`get* | commit*) mkdir $HOOKS/drive || exit 1; trap 'rmdir $HOOKS/drive' EXIT; (real "$@"); exit ;;`)
	var source io.ReadCloser
	mustDo(t, e.Put(t.Context(), "objects/b", container.ReaderFunc(func(b []byte) (n int, err error) {
		if source == nil {
			source, err = e.Open(t.Context(), "objects/a", 0, -1, Options{})
			mustDo(t, err)
		}
		return source.Read(b)
	}), -1, Options{}))
	defer source.Close()
	e.hook("")
	first, err := e.Open(t.Context(), "objects/a", 0, -1, Options{})
	mustDo(t, err)
	defer first.Close()
	second := get(t, e, "objects/b", 0, -1)
	if rest, err := io.ReadAll(first); err != nil || !bytes.Equal(rest, a) || !bytes.Equal(second, a) {
		t.Errorf("got %d and %d other bytes, %v", len(rest), len(second), err)
	}
}

func TestStreamsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &streams{free: 1}
		mustDo(t, s.acquire(t.Context(), "4", 0))
		order := make(chan string, 10)
		gone, cancel := context.WithCancel(t.Context())
		go func() { wantError(t, s.acquire(gone, "5", 0), context.Canceled) }()
		for _, position := range []string{"2", "9", "4", "6", "1"} {
			go func() {
				mustDo(t, s.acquire(t.Context(), position, 0))
				order <- position
				s.release()
			}()
		}
		synctest.Wait()
		cancel()
		synctest.Wait()
		s.release()
		if got := <-order + <-order + <-order + <-order + <-order; got != "69124" {
			t.Errorf("the order is %s", got)
		}
	})
}

// TestKeepWaiting shows when a watchdog hears of a program that is silent.
func TestKeepWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, reports := time.Now(), make(chan time.Duration)
		defer keepWaiting(WithProgress(t.Context(), func() { reports <- time.Since(start) }), 2*time.Second)()
		for _, want := range []time.Duration{1, 2, 32, 62} {
			if got := <-reports; got != want*time.Second {
				t.Errorf("a report after %v, want %d s", got, want)
			}
		}
	})
}

func TestProgramPositions(t *testing.T) {
	e := newExample(t, `info) printf 'protocol 1\nordered yes\n'; exit ;;
		stat*) echo "1 1 cold T1:${2#*/} $2"; exit ;;
		list*) printf '1 1 cold T1:%s objects/%s\n' 9 9 10 10; echo end; exit ;;`)
	for _, n := range []int{1, maxStats} {
		got, err := e.Positions(t.Context(), "objects/", slices.Repeat([]string{"objects/10", "objects/9"}, n))
		if err != nil || got["objects/9"] == "" || got["objects/9"] >= got["objects/10"] {
			t.Errorf("%v, %v", got, err)
		}
	}
}

func TestProgramRemovesOldUploads(t *testing.T) {
	e := newExample(t, "")
	e.seed(uploadsPrefix+"old", nil)
	e.seed(uploadsPrefix+"new", nil)
	e.seed("objects/old", nil)
	for _, key := range []string{uploadsPrefix + "old", "objects/old"} {
		mustDo(t, os.Chtimes(filepath.Join(e.dir, key), time.Time{}, time.Now().Add(-2*uploadAge)))
	}
	put(t, e, "objects/a", nil)
	want := []string{".", ".uploads", ".uploads/new", "objects", "objects/a", "objects/old", Marker}
	if got := slices.Sorted(maps.Keys(treeOf(t, e.dir))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSelfTestLeavesAnArchiveAlone(t *testing.T) {
	testenv.Slow(t)
	const cold = `stat*objects/*) [ ! -f "$STORE/$2" ] || [ -f $HOOKS/warm ] || { echo "100000 1 cold - $2"; exit; } ;;`
	e := newExample(t, "")
	e.seed("objects/0/0.tar", []byte("precious"))
	before := treeOf(t, e.dir)
	for _, c := range []struct {
		address, hook string
		wait          time.Duration
		want, err     string
	}{
		{e.dir, "", 0, "ok", ""},
		{"exec:test", cold, 0, "cold", ""},
		{"exec:test", cold + "warm*) : >$HOOKS/warm ;;", time.Hour, "ok", ""},
		{"exec:test", `get*) head -c $4 /dev/zero; exit ;;`, 0, "failed", "failed 1 of 1 checks"},
		{"exec:test", `stat*) echo "1 1 ready - $2"; exit ;;`, 0, "", "nothing has written"},
	} {
		e.hook(c.hook)
		got := ""
		err := runSuite(t.Context(), c.address, suite[len(suite)-1:], c.wait, func(_, s string, _ error) { got += s })
		if c.err != "" {
			wantFailure(t, err, c.err)
		} else {
			mustDo(t, err)
		}
		if after := treeOf(t, e.dir); got != c.want || !maps.Equal(after, before) {
			t.Errorf("%s: the result is %q, and the store has %q", c.hook, got, slices.Sorted(maps.Keys(after)))
		}
	}
}

func TestSelfTestOfBucket(t *testing.T) {
	f := newFakeS3(t)
	s := f.open(t, "")
	put(t, s, Marker, nil)
	put(t, s, "objects/0/0.tar", []byte("precious"))
	mustDo(t, runSuite(t.Context(), s.String(), suite[len(suite)-1:], 0, func(string, string, error) {}))
	if got := listed(t, s, ""); !slices.Equal(got, []string{"objects/0/0.tar", Marker}) {
		t.Errorf("the bucket has %q", got)
	}
}

// TestAdapterUnmovedUpload: rclone moves nothing, and succeeds, if it takes the upload for a
// directory. The archiver would take "exists" for the work of another agent.
func TestAdapterUnmovedUpload(t *testing.T) {
	script := installProgram(t, `[ "$1" != lsf ] || echo "1 2020-01-01 00:00:00 upload"`)
	dir := filepath.Dir(script)
	mustDo(t, os.Rename(script, dir+"/rclone"))
	cmd := exec.Command("../../packaging/scoutfs-rclone", "remote:", "commit", "upload", "key")
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), "has not moved") {
		t.Errorf("%v: %s", err, out)
	}
}
