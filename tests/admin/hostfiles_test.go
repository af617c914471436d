// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client/rundir"
	. "scoutfs/tests/harness"
)

// TestHostFiles mounts with two umasks, and with directories that a user controls.
func TestHostFiles(t *testing.T) {
	v := NewVolume(t)
	var top string
	place := func() {
		top = OpenDir(t)
		v.Run, v.Flags = top+"/run", []string{"--registry-dir=" + top + "/registry"}
	}
	for _, c := range []struct{ path, change, reason string }{
		{"run", "chown 1000", "belongs to user 1000"}, {"run/sockets/upgrade", "chown 1000", "belongs to user 1000"},
		{"run/log", "chmod 1777", "mode 1777"}, {"registry", "chmod 775", "mode 775"},
	} {
		place()
		path := filepath.Join(top, c.path)
		v.Sh("umask 022; mkdir -p " + path + "; " + c.change + " " + path)
		Refused(t, []string{path + " ", c.reason, "chmod go-w"}, v.MountArgs()...)
	}
	for _, umask := range []string{"000", "077"} {
		place()
		script := "umask " + umask + "; SCOUTFS_LOG_FILE=" + top + "/system.log exec " + Bin +
			" " + strings.Join(v.MountArgs(), " ")
		if out, err := Command(Limit, "sh", "-c", script); err != nil {
			t.Fatalf("mount: %v: %s", err, out)
		}
		if umask == "000" {
			v.Umount() // which waits for the last line of the log
			checkHostModes(t, top)
			continue
		}
		checkHostModes(t, top)
		checkControlSockets(t, v)
		v.Umount()
	}
}

func checkHostModes(t *testing.T, top string) {
	NoError(t, "walk", filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return nil // a temporary file
		}
		want := fs.FileMode(0o644)
		switch parent := filepath.Base(filepath.Dir(path)); {
		case parent == "sysfs" || parent == "debugfs":
			return fs.SkipDir // the daemon serves these modes
		case d.Type() == fs.ModeSocket, parent == "looks": // a user's lock there would hold an unmount up
			want = 0o600
		case parent == "jobs":
			want = 0o600
		case strings.Contains(path, "/run/sockets"), d.Name() == "looks":
			want = 0o700
		case d.IsDir():
			want = 0o755
		case d.Name() == "system.log":
			want = 0o640
		}
		if info.Mode().Perm() != want {
			t.Errorf("%s has the mode %o, want %o", path, info.Mode().Perm(), want)
		}
		return nil
	}))
}

// checkControlSockets opens the sockets to all users, so that only the check of the peer is left.
func checkControlSockets(t *testing.T, v *Volume) {
	v.Sh("chmod 755 " + v.Run + "/sockets{,/*}; chmod 666 " + v.Run + "/sockets/*/*")
	id := rundir.Dir(v.Run).Records()[0].ID
	ask := func(service rundir.Service, user uintptr) (reply []byte) {
		NoError(t, "connect", AsUser(user, nil, func() error {
			c, err := net.Dial("unix", filepath.Join(v.Run, "sockets", string(service), id))
			if err != nil {
				return err
			}
			defer c.Close()
			if service == rundir.Blocks {
				_ = json.NewEncoder(c).Encode(map[string]int{"Detach": 1 << 19}) // the daemon may have hung up
			} else {
				_, _, _ = c.(*net.UnixConn).WriteMsgUnix([]byte{0}, unix.UnixRights(0), nil) // no program
			}
			reply, _ = io.ReadAll(c)
			return nil
		}))
		return reply
	}
	for _, service := range []rundir.Service{rundir.Blocks, rundir.Upgrades, rundir.Connection} {
		if user, root := ask(service, SomeUser), ask(service, 0); len(user) > 0 || len(root) == 0 {
			t.Errorf("the socket %s answers %q to a user and %q to root", service, user, root)
		}
	}

	dir := filepath.Join(v.Run, "sockets", string(rundir.Upgrades))
	NoError(t, "chmod", os.Chmod(dir, 0o777))
	var l net.Listener
	if !NoError(t,
		"listen", AsUser(SomeUser, nil, func() (err error) { l, err = net.Listen("unix", dir+"/false"); return err })) {
		return
	}
	defer l.Close()
	if _, err := rundir.Dir(v.Run).Dial(rundir.Upgrades, "false"); !strings.Contains(fmt.Sprint(err), "of user 1000") {
		t.Errorf("a command trusts the socket of a user: %v", err)
	}
	if out, _ := v.Scoutfs("health", "--run-dir", v.Run); !strings.HasPrefix(out,
		"SCOUTFS UNKNOWN: "+dir+" has the mode 777") {
		t.Errorf("health with an open run directory: %s", out)
	}
	NoError(t, "chmod", os.Chmod(dir, 0o700))
}

// oddName has each kind of character that must not reach a terminal, and tries to forge a line.
const oddName = "odd\x1b[1m\x7f\u009b\u202e\xff\r\nFORGED"

func checkText(t *testing.T, what, out string) {
	t.Helper()
	for _, bad := range []string{"\x1b", "\x7f", "\u009b", "\u202e", "\xff", "\r", "\nFORGED"} {
		if strings.Contains(out, bad) {
			t.Errorf("%s prints %q: %q", what, bad, out)
		}
	}
	if !strings.Contains(out, "odd") {
		t.Errorf("%s prints no name: %q", what, out)
	}
}

// onTerminal returns what the program writes to a terminal.
func onTerminal(t *testing.T, args ...string) string {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	NoError(t, "unlock the terminal", unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	fd, _, e := unix.Syscall(unix.SYS_IOCTL, master.Fd(), unix.TIOCGPTPEER, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC)
	if e != 0 {
		t.Fatal(e)
	}
	terminal := os.NewFile(fd, "terminal")
	NoError(t, "switch off carriage returns", unix.IoctlSetTermios(int(fd), unix.TCSETS, &unix.Termios{}))
	c := exec.Command(Bin, args...)
	c.Stdout = terminal
	NoError(t, "run", c.Run())
	terminal.Close()
	out, _ := io.ReadAll(master) // which finishes with EIO
	return string(out)
}

// TestOddNames runs the commands that print names of files, xattrs, processes and mount points.
func TestOddNames(t *testing.T) {
	v := NewVolume(t)
	top := filepath.Dir(v.Mnt)
	link := v.Mnt // for the harness, which does not quote
	point := filepath.Join(top, oddName)
	NoError(t, "rename", os.Rename(link, point))
	NoError(t, "symlink", os.Symlink(point, link))
	NewArchiver(v.Mount())
	file := filepath.Join(link, oddName)
	NoError(t, "write", os.WriteFile(file, []byte("data"), 0o644))
	NoError(t, "setxattr", unix.Setxattr(file, "scoutfs.hide."+oddName, []byte("1"), 0))
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	ino := fmt.Sprint(info.Sys().(*syscall.Stat_t).Ino)
	v.Must("archive", "run", "--now", link)
	v.Must("archive", "dump", link)
	v.Sh("sync .")
	run := func(lines ...[]string) {
		t.Helper()
		for _, args := range lines {
			out, _ := v.Scoutfs(args...) // some fail, and name the file then
			checkText(t, fmt.Sprintf("%q", args), out)
		}
	}
	type args = []string
	for _, a := range []args{
		{"list-hidden-xattrs", file}, {"archive", "ls", link}, {"archive", "check", link}, {"health"},
		{"archive", "init", point},
	} {
		run(a, append(a, "--json"))
	}
	AwaitText(t, func() string { return v.Must("watch", "--once", "-p", link) }, "odd")
	run(args{"watch", "--once", "-p", link}, args{"top", "-n1", "-d0.1"}, args{"ino-path", "--json", "-p", link, ino},
		args{"get-referring-entries", "--json", "-p", link, ino}, args{"stat", file + "x"},
		args{"df", "-p", file + "x"}, args{"release", "-V", "99", file}, args{"block", "detach", file},
		args{"check", file, file}, args{oddName}, args{"top", "--by", oddName}, args{"umount", file},
		args{"mounts", "-p", top}, args{"upgrade", link})
	for _, name := range []string{"ino-path", "get-referring-entries"} {
		checkText(t, name+" on a terminal", onTerminal(t, name, "-p", link, ino))
		if out := v.Must(name, "-p", link, ino); !strings.HasSuffix(out, oddName+"\n") {
			t.Errorf("%s changes a name for a script: %q", name, out)
		}
	}

	v.Must("archive", "release", file)
	v.Sh("mv ../one/objects ../objects1; mv ../two/objects ../objects2")
	run(args{"archive", "stage", link}, args{"archive", "verify", link}, args{"archive", "ls", link},
		args{"archive", "drill", link}, args{"archive", "status", link})
	v.Sh("rm -rf ../one/objects ../two/objects; mv ../objects1 ../one/objects; mv ../objects2 ../two/objects")
	NoError(t, "remove", os.Remove(file))
	run(args{"archive", "undelete", "-n", link}, args{"archive", "undelete", "-n", "--json", link})

	sleep, err := exec.LookPath("sleep")
	NoError(t, "find sleep", err)
	program := filepath.Join(OpenDir(t), "odd\x1b\x7f\nFORGED")
	NoError(t, "symlink", os.Symlink(sleep, program))
	user := &exec.Cmd{Path: program, Args: args{"sleep", "1000"}, Dir: link}
	if err := user.Start(); err != nil {
		t.Fatal(err)
	}
	stop := func() {
		_ = user.Process.Kill()
		_ = user.Wait()
	}
	defer stop()
	AwaitText(t, func() string { // the search for processes has a time limit
		out, _ := v.Scoutfs("umount", link)
		checkText(t, "umount", out)
		return out
	}, regexp.QuoteMeta(`"odd\x1b\x7f\nFORGED" (pid`))
	stop()
	v.Umount()
	log, err := os.ReadFile(rundir.Dir(v.Run).Log(point))
	NoError(t, "read the log", err)
	checkText(t, "the log", string(log))
}
