// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// serveGuest is the first process of the guest: it never returns.
func serveGuest() {
	out := os.Stdout
	status, err := 1, prepare()
	if err == nil {
		if out, err = openSerial(); err == nil {
			status, err = runTest(out)
		}
	}
	if err != nil {
		fmt.Fprintln(out, "guest:", err)
	}
	fmt.Fprintf(out, "\n%s%d\n", exitMark, status)
	_ = unix.IoctlSetInt(int(out.Fd()), unix.TCSBRK, 1) // wait until the output is sent
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	select {}
}

// prepare loads the modules, and mounts the file systems that programs expect.
func prepare() error {
	if err := loadModules(); err != nil {
		return err
	}
	if _, err := os.Stat(newRoot); err == nil {
		if err := switchRoot(); err != nil {
			return fmt.Errorf("switch to the image of -root: %w", err)
		}
	}
	for _, m := range []struct{ typ, dir string }{
		{"devtmpfs", "/dev"}, {"proc", "/proc"}, {"sysfs", "/sys"}, {"tmpfs", "/run"}, {"tmpfs", "/dev/shm"},
	} {
		if err := mount(m.typ, m.dir, m.typ); err != nil {
			return err
		}
	}
	if err := os.Symlink("/proc/self/fd", "/dev/fd"); err != nil {
		return err
	}
	if err := mountDisk("/dev/vda", "/tmp"); err != nil {
		return err
	}
	if err := os.Chmod("/tmp", 0o1777); err != nil {
		return err
	}
	return loopbackUp()
}

func loadModules() error {
	for n := 0; ; n++ {
		b, err := os.ReadFile(filepath.Join("/modules", strconv.Itoa(n)))
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		if err == nil {
			err = unix.InitModule(b, "")
		}
		if err != nil {
			return fmt.Errorf("load module %d: %w", n, err)
		}
	}
}

// newRoot is a directory that the initial file system has only with the option -root.
const newRoot = "/newroot"

// switchRoot makes the second disk the root, and takes the test and the program along.
func switchRoot() error {
	if err := mount("devtmpfs", "/dev", "devtmpfs"); err != nil {
		return err
	}
	if err := mountDisk("/dev/vdb", newRoot); err != nil {
		return err
	}
	for _, name := range []string{"/test", "/arguments", "/bin/scoutfs"} {
		b, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(newRoot+name, b, 0o755)
		}
		if err != nil {
			return err
		}
	}
	if err := os.Chdir(newRoot); err != nil {
		return err
	}
	if err := unix.Mount(".", "/", "", unix.MS_MOVE, ""); err != nil {
		return err
	}
	return unix.Chroot(".")
}

// mountDisk waits for a disk, which the kernel finds in the background.
func mountDisk(device, dir string) (err error) {
	for range 100 {
		if err = mount(device, dir, "ext4"); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

func mount(source, dir, typ string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(source, dir, typ, 0, ""); err != nil {
		return fmt.Errorf("mount %s on %s: %w", typ, dir, err)
	}
	return nil
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

// openSerial opens the line that carries the test's output, without changes to line ends.
func openSerial() (*os.File, error) {
	f, err := os.OpenFile("/dev/ttyS1", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return os.Stdout, err
	}
	t, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	if err == nil {
		t.Oflag &^= unix.OPOST
		t.Lflag &^= unix.ECHO
		err = unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, t)
	}
	return f, err
}

// runTest runs the test binary and returns its exit code. Daemons whose parents have ended are
// children of this process.
func runTest(out *os.File) (status int, err error) {
	b, err := os.ReadFile("/arguments")
	if err != nil {
		return 1, err
	}
	args := []string{"/test"}
	for _, a := range bytes.Split(b, []byte{0}) {
		if !strings.HasPrefix(string(a), "-test.testlogfile=") && len(a) > 0 { // names a file of the host
			args = append(args, string(a))
		}
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 1, err
	}
	p, err := os.StartProcess(args[0], args, &os.ProcAttr{Dir: "/tmp", Files: []*os.File{null, out, out},
		Env: []string{"PATH=/bin:/sbin", "HOME=/tmp", "SCOUTFS=/bin/scoutfs", "SCOUTFS_TEST_GUEST=1"}})
	if err != nil {
		return 1, err
	}
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, 0, nil)
		switch {
		case err == unix.EINTR || err == nil && pid != p.Pid:
			continue
		case err != nil:
			return 1, err
		case ws.Signaled():
			return 1, fmt.Errorf("the test was ended by signal: %v", ws.Signal())
		}
		return ws.ExitStatus(), nil
	}
}
