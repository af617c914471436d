// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command guest runs a test binary in an emulated machine that has another kernel. Built without
// cgo, it is what `go test` calls for a test that was built so, too:
//
//	export CGO_ENABLED=0
//	go build -o bin/ ./tests/guest
//	go test -exec "$PWD/bin/guest -kernel 6.12" -v ./PACKAGE -run TEST
//
// The guest has the scoutfs program, kernel modules, and an empty ext4 file system on /tmp. Its
// output and exit code are the test's. The first process there is this program again.
//
//	host: guest --- qemu --- kernel: guest (process 1) --- the test binary
//	        ^                   |  ttyS0: the kernel's messages, shown if something fails
//	        `-------------------'  ttyS1: the test's output, then a line with the exit code
package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// options of a run.
type options struct {
	kernel  string // a version that scripts/guest/fetch-kernel knows, or the directory of an unpacked package
	modules string // names, separated by commas
	with    string // more programs of the host, separated by commas
	files   string // files of the host, separated by commas, by their paths in the project
	boot    string // more parameters of the kernel
	qemu    string // more arguments of the emulator, separated by spaces
	root    string // an image of ext4 with a whole system, if any
	memory  int    // MiB
	steady  bool   // the clock counts instructions
	limit   time.Duration
	command []string // a static program of the host, and its arguments
}

func main() {
	if os.Getpid() == 1 {
		serveGuest()
	}
	var o options
	flag.StringVar(&o.kernel,
		"kernel", "6.1", "`version` of Debian's kernel, or a directory that scripts/guest/fetch-kernel made")
	flag.StringVar(&o.modules, "modules", "fuse,loop", "kernel `modules` to load")
	flag.StringVar(&o.with, "with", "", "more `programs` for the guest")
	flag.StringVar(&o.files, "files", "", "`files` that the test reads, by their paths in the project")
	flag.StringVar(&o.boot, "boot", "", "more `parameters` for the kernel")
	flag.StringVar(&o.qemu, "qemu", "", "more `arguments` for the emulator, separated by spaces")
	flag.StringVar(&o.root, "root", "", "`image` of ext4 that becomes the root, and stays unchanged")
	flag.BoolVar(&o.steady, "steady", false, "use one processor, whose clock counts instructions and skips idle time")
	flag.IntVar(&o.memory, "memory", 2048, "`MiB` of the guest")
	flag.DurationVar(&o.limit, "limit", 15*time.Minute, "`time` after which the guest is ended")
	flag.Parse()
	if o.command = flag.Args(); len(o.command) == 0 {
		fmt.Fprintln(os.Stderr, "usage: guest [-kernel VERSION] [OPTION...] PROGRAM [ARGUMENT...]")
		os.Exit(2)
	}
	status, err := run(&o)
	if err != nil {
		fmt.Fprintf(os.Stderr, "guest with kernel %s: %v\n", o.kernel, err)
		status = 1
	}
	os.Exit(status)
}

// run boots a guest, and returns the exit code of the command there.
func run(o *options) (status int, err error) {
	dir, err := os.MkdirTemp("", "scoutfs-guest")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	k, err := findKernel(o.kernel)
	if err != nil {
		return 0, err
	}
	initrd, disk, console := filepath.Join(dir, "initrd"), filepath.Join(dir, "disk"), filepath.Join(dir, "console")
	if err := makeInitrd(initrd, dir, k, o); err != nil {
		return 0, err
	}
	if err := makeDisk(disk); err != nil {
		return 0, err
	}
	for {
		if status, err = boot(o, k, initrd, disk, console); err != nil || status != powerCut {
			return status, err
		}
		// The disk has no journal. Exit code 1 says that it was repaired.
		fsck := exec.Command("e2fsck", "-fy", disk)
		if out, err := fsck.CombinedOutput(); err != nil && fsck.ProcessState.ExitCode() != 1 {
			return 0, fmt.Errorf("e2fsck after the power cut: %w\n%s", err, out)
		}
	}
}

// powerCut is the exit code by which a test has the guest switched off without a sync, and booted
// again with the same disk.
const powerCut = 75

func boot(o *options, k *kernel, initrd, disk, console string) (status int, err error) {
	// Emulation does the instruction cmpxchg16b wrong in QEMU 7.2, so that Linux 6.12 panics.
	processors := "-accel tcg,thread=multi -cpu max,-cx16 -smp 2"
	if o.steady {
		processors = "-accel tcg -cpu Westmere,-cx16 -icount shift=0,sleep=off"
	}
	// Without no_timer_check a kernel panics on a busy host.
	qemu := exec.Command("qemu-system-x86_64", "-m", strconv.Itoa(o.memory),
		"-nodefaults", "-display", "none", "-no-reboot", "-kernel", k.image, "-initrd", initrd,
		"-append", "console=ttyS0 loglevel=5 panic=-1 mitigations=off random.trust_cpu=on no_timer_check "+o.boot,
		"-drive", "if=virtio,format=raw,cache=unsafe,file="+disk, "-serial", "file:"+console, "-serial", "stdio")
	if o.root != "" {
		qemu.Args = append(qemu.Args, "-drive", "if=virtio,format=raw,snapshot=on,file="+o.root)
	}
	qemu.Args = append(qemu.Args, strings.Fields(processors+" "+o.qemu)...)
	status, err = relay(qemu, o.limit)
	if err != nil || status != 0 && status != powerCut {
		fmt.Fprintf(os.Stderr, "the last messages of kernel %s:\n%s\n", k.release, tail(console, 8192))
	}
	return status, err
}

// relay starts the emulator, copies the guest's output to standard output, and returns the exit
// code in its last line.
func relay(qemu *exec.Cmd, limit time.Duration) (status int, err error) {
	runtime.LockOSThread() // the emulator ends with this thread
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	qemu.Stderr = os.Stderr
	out, err := qemu.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := qemu.Start(); err != nil {
		return 0, err
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	ended, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		select {
		case <-ended:
		case <-time.After(limit):
			stopped <- fmt.Errorf("no end within %v: see -limit", limit)
		case s := <-stop:
			stopped <- fmt.Errorf("ended by signal: %v", s)
		}
		_ = qemu.Process.Kill() // the guest has no data to lose
	}()
	status, err = copyOutput(os.Stdout, out)
	close(ended)
	_ = qemu.Wait()
	select {
	case err = <-stopped:
	default:
	}
	return status, err
}

// exitMark begins the guest's last line.
const exitMark = "guest: exit code "

func copyOutput(to io.Writer, from io.Reader) (status int, err error) {
	r := bufio.NewReader(from)
	for {
		line, err := r.ReadString('\n')
		if code, ok := strings.CutPrefix(line, exitMark); ok {
			return strconv.Atoi(strings.TrimSpace(code))
		}
		if _, err := io.WriteString(to, line); err != nil {
			return 0, err
		}
		if err != nil {
			return 0, errors.New("it ended without an exit code")
		}
	}
}

// tail is the end of a file.
func tail(path string, n int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(b[max(len(b)-n, 0):])
}
