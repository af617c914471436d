// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bufio"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	client "github.com/versity/scoutfs-go"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/host/process"
	"scoutfs/host/procfs"
	. "scoutfs/tests/harness"
)

// asyncCalls is more than the kernel's limit on background requests.
const asyncCalls = 600

// greed is what an ordinary user does with a released file.
type greed struct{ Path, Call string }

var greedyRole = NewRole("greedy", serveGreedy)

// serveGreedy is the role of that user. It reports a result, and exits at the next message.
func serveGreedy(in *gob.Decoder, out *gob.Encoder) error {
	var g greed
	if err := in.Decode(&g); err != nil {
		return err
	}
	if err := syscall.Setuid(1000); err != nil {
		return err
	}
	go func() {
		_ = in.Decode(new(bool))
		os.Exit(0)
	}()
	call := submitAsync
	if g.Call == "ioctl" {
		call = ioctlIntoMapping
	}
	n, err := call(g)
	if err == nil {
		err = out.Encode(n)
	}
	if err != nil {
		return err
	}
	select {}
}

// submitAsync submits a direct read or write of each block, and returns their number.
func submitAsync(g greed) (int, error) {
	type iocb struct {
		_                  [2]uint64 // data and key
		opcode, _          uint16
		fd                 uint32
		buf, bytes, offset uint64
		_                  [2]uint64
	}
	fd, err := unix.Open(g.Path, unix.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return 0, err
	}
	buf, err := unix.Mmap(-1, 0, format.SmallSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return 0, err
	}
	var ctx uintptr
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, asyncCalls, uintptr(unsafe.Pointer(&ctx)), 0); errno != 0 {
		return 0, errno
	}
	calls := make([]*iocb, asyncCalls)
	for i := range calls {
		calls[i] = &iocb{
			opcode: map[string]uint16{"read": 0, "write": 1}[g.Call], fd: uint32(fd),
			buf: process.Address(buf), bytes: format.SmallSize, offset: uint64(i) * format.SmallSize,
		}
	}
	n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, ctx, asyncCalls, uintptr(unsafe.Pointer(&calls[0])))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// ioctlIntoMapping has the first extent stored in a mapping of the file, and returns its blocks.
func ioctlIntoMapping(g greed) (int, error) {
	fd, err := unix.Open(g.Path, unix.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	buf, err := unix.Mmap(fd, 0, format.SmallSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
	if err != nil {
		return 0, err
	}
	args := format.IocGetExtentsArgs{ExtentsPtr: process.Address(buf), NrExtents: 1}
	if _, err := Ioctl(fd, format.IocGetExtents, &args); err != nil {
		return 0, err
	}
	e, _ := format.Load[format.IocExtent](buf)
	return int(e.Blocks), nil
}

// startGreedy releases a file of asyncCalls blocks, and has a user make a call on it.
func startGreedy(v *Volume, call string) *Helper {
	v.T.Helper()
	v.Sh(fmt.Sprintf("fallocate -l %d %s; chown 1000 %[2]s", asyncCalls*format.SmallSize, call))
	NoError(v.T, "release", ReleaseRange(v.T, v, call, 0, asyncCalls*format.SmallSize))
	h := StartHelper(v.T, greedyRole)
	NoError(v.T, "start", h.In.Encode(greed{v.On(call), call}))
	return h
}

func expect(h *Helper, t *testing.T, want int) {
	t.Helper()
	var got int
	if err := h.Out.Decode(&got); err != nil || got != want {
		t.Fatalf("the user reports %d, want %d: %v %s", got, want, err, h.Errs.String())
	}
}

// exit returns when the process has closed its files, which follows the replies to its requests.
func exit(h *Helper, t *testing.T) {
	t.Helper()
	NoError(t, "exit", h.In.Encode(true))
	if err := h.Out.Decode(new(int)); err != io.EOF {
		t.Errorf("the user does not exit: %v", err)
	}
}

// TestAsyncWaitersStallNoOthers: readahead needs a background request, and so does each waiter.
func TestAsyncWaitersStallNoOthers(t *testing.T) {
	v := NewVolume(t).Mount()
	for call, places := range map[string]int{"read": asyncCalls, "write": 1} {
		v.Sh("dd if=/dev/zero of=online-" + call + " bs=1M count=1 oflag=direct status=none")
		h := startGreedy(v, call)
		expect(h, t, asyncCalls)
		v.AwaitPlaces(places)
		v.Sh("cmp -n 1M /dev/zero online-" + call)
		exit(h, t)
		v.AwaitPlaces(0)
	}
	v.Umount()
	v.Check()
}

// TestIoctlBufferInReleasedFile: the call waits for the data like any other, and ends with its
// process.
func TestIoctlBufferInReleasedFile(t *testing.T) {
	v := NewVolume(t).Mount()
	h := startGreedy(v, "ioctl")
	v.AwaitPlaces(1)
	exit(h, t)
	v.AwaitPlaces(0)
	v.Sh("rm ioctl")
	h = startGreedy(v, "ioctl")
	v.AwaitPlaces(1)
	_, err := client.StageFile(v.On("ioctl"), DataVersion(t, v, "ioctl"), 0, make([]byte, format.SmallSize))
	NoError(t, "stage", err)
	expect(h, t, asyncCalls)
	exit(h, t)
	v.Umount()
	v.Check()
}

func TestPathsBeyondTheIoctl(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo >first")
	name := strings.Repeat("d", 255)
	dir, err := unix.Open(v.Mnt, unix.O_PATH|unix.O_CLOEXEC, 0)
	const levels = 257
	for i := 0; i < levels && err == nil; i++ {
		NoError(t, "mkdir", unix.Mkdirat(dir, name, 0o755))
		parent := dir
		dir, err = unix.Openat(parent, name, unix.O_PATH|unix.O_CLOEXEC, 0)
		unix.Close(parent)
	}
	NoError(t, "open", err)
	NoError(t, "link", unix.Linkat(unix.AT_FDCWD, v.On("first"), dir, "deep", 0))
	unix.Close(dir)
	ino := strings.TrimSpace(v.Sh("mkdir later; ln first later/last; sync .; stat -c %i first"))
	want := "first\n" + strings.Repeat(name+"/", levels) + "deep\nlater/last\n"
	if got := v.Must("ino-path", "-p", v.Mnt, ino); len(got) != len(want) || !containsLines(got, want) {
		t.Errorf("ino-path prints %d lines with %d bytes", strings.Count(got, "\n"), len(got))
	}
	AwaitText(t, func() string {
		return strings.ReplaceAll(v.Must("watch", "--once", "-p", v.Mnt), name+"/", "")
	}, `"path":"","path_too_long":true`, `"path":"later"`)
	v.Umount()
	v.Check()
}

func containsLines(text, lines string) bool {
	for line := range strings.Lines(lines) {
		if !strings.Contains("\n"+text, "\n"+line) {
			return false
		}
	}
	return true
}

// TestSubordinateIDsShareAnAccount: a user gets no further shares by running as other ids in a
// namespace.
func TestSubordinateIDsShareAnAccount(t *testing.T) {
	c := exec.Command("setpriv", "--reuid=1000", "unshare", "-U", "--keep-caps", "sh", "-c",
		`echo; read x; exec setpriv --reuid=7 sh -c "echo; read x"`)
	in, err := c.StdinPipe()
	NoError(t, "pipe", err)
	out, err := c.StdoutPipe()
	NoError(t, "pipe", err)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { in.Close(); _ = c.Wait() }()
	lines, p := bufio.NewScanner(out), procfs.Process(c.Process.Pid)
	lines.Scan()
	Write(t, p.Path("uid_map"), "7 5000 1")
	fmt.Fprintln(in)
	lines.Scan()
	status, err := p.Status()
	if a := procfs.AccountOf(int32(p)); status.FileUID != 5000 || a != (procfs.Account{User: 1000, Process: p}) {
		t.Errorf("a process with the id %d has the account %+v: %v", status.FileUID, a, err)
	}
}
