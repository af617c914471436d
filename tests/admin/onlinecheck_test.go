// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// checkOnline returns the output of the command, and its exit code after that.
func checkOnline(v *Volume) string {
	out, err := v.Scoutfs("check", "--online", v.Mnt)
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		return fmt.Sprint(out, "exit ", exit.ExitCode())
	}
	return fmt.Sprint(out, "exit ", err)
}

func mustMatch(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile("(?m)" + p).MatchString(text) {
			t.Fatalf("no %q in:\n%s", p, text)
		}
	}
}

// Pins end with their holder and with an upgrade, and only root gets one.
func TestPins(t *testing.T) {
	v := NewVolume(t).Mount()
	other := v.FurtherMount().Mount()
	open := func(v *Volume) *client.Mount {
		m, err := client.Open(v.Mnt)
		NoError(t, "open", err)
		return m
	}
	here, there := open(v), open(other)
	defer here.Close()
	// takeAll waits until all pins of the volume are free.
	takeAll := func(m *client.Mount) (pins []*client.Pin) {
		testenv.Await(t, "free pins", func() bool {
			for len(pins) < messages.MaxPins {
				p, err := m.Pin()
				if err != nil {
					return false
				}
				pins = append(pins, p)
			}
			return true
		})
		if _, err := m.Pin(); !errors.Is(err, client.ErrCannotPin) {
			t.Fatalf("one pin too many: %v", err)
		}
		return pins
	}
	closeAll := func(pins []*client.Pin) {
		for _, p := range pins {
			p.Close()
		}
	}
	pins := takeAll(there)
	mustMatch(t, checkOnline(v), `\A[^\n]*too many pins[^\n]*\nexit 8\z`)
	NoError(t, "a pin", pins[0].Err())
	other.MustUpgrade()
	if err := pins[0].Err(); !errors.Is(err, client.ErrPinEnded) {
		t.Errorf("a pin after an upgrade: %v", err)
	}
	closeAll(takeAll(here))
	closeAll(pins)

	dir, err := os.Open(other.Mnt)
	NoError(t, "open", err)
	NoError(t, "take", pinView(dir, format.PinTake))
	NoError(t, "close", dir.Close()) // as the death of its holder does
	there.Close()
	closeAll(takeAll(here))

	v.Sh("touch f")
	file, err := os.Open(v.Mnt + "/f")
	NoError(t, "open", err)
	defer file.Close()
	if err := pinView(file, format.PinTake); err != unix.ENOTDIR {
		t.Errorf("a pin of a file: %v", err)
	}
	out, err := Command(Limit, "setpriv", "--bounding-set=-sys_admin", Bin, "check", "--online", v.Mnt)
	if err == nil || !strings.Contains(out, "root") || strings.Count(out, "\n") != 1 {
		t.Errorf("without CAP_SYS_ADMIN: %v: %s", err, out)
	}
}

// pinView makes the call PIN_VIEW without package client, which would drop the pin.
func pinView(f *os.File, op format.PinOp) error {
	room, err := unix.Mmap(-1, 0, format.SmallSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer unix.Munmap(room)
	arg := format.PinArgs{Op: op, Ptr: uint64(uintptr(unsafe.Pointer(&room[0])))}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), uintptr(format.IocPinView),
		uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return errno
	}
	return nil
}

// The check finds nothing beside writers and merges. The periodic check finds real damage, all
// mounts report it, also after a restart, and a later check clears it.
func TestOnlineCheck(t *testing.T) {
	v := NewVolume(t).Mount()
	other := v.FurtherMount().Mount()
	v.Sh("mkdir d; touch orphan")
	orphan, err := os.Open(v.Mnt + "/orphan")
	NoError(t, "open", err)
	v.Sh("rm orphan")
	written := make(chan error, 1)
	go func() {
		_, err := other.TrySh(`cd d; for i in $(seq 40); do echo $i > f$i; sync f$i; rm -f f$((i - 5)); done`)
		written <- err
	}()
	for range 4 {
		NoError(t, "merge", v.Arm(ForceMerge))
		mustMatch(t, checkOnline(v), `\A\S+: clean, .*\nexit <nil>\z`)
	}
	NoError(t, "writer", errors.Join(<-written, orphan.Close()))

	// No mount reads this block, and no commit replaces it.
	const at = int64(format.SuperBlkno)<<format.SmallShift + 100
	good := Peek(t, v.Data, at, 1)
	Poke(t, v.Data, at, []byte{^good[0]})
	NoError(t, "option", v.Set("mount_options/check_interval_secs", "1"))
	const found = `^critical check_found_damage .*\n  run: scoutfs check --repair /`
	AwaitText(t, other.OutputOf("health"), found)
	mustMatch(t, checkOnline(other), `^error: rule 1: data super`, `scoutfs check --repair /`, `exit 4\z`)
	other.Umount()
	v.Umount()
	Poke(t, v.Data, at, good)
	v.Options = "check_interval_secs=0"
	AwaitText(t, v.Mount().OutputOf("health"), found)
	mustMatch(t, checkOnline(v), `: clean, `)
	AwaitText(t, v.OutputOf("health"), `exit <nil>`)
}

// A leader of release 0.2 never gets the command, and its volume is not overdue.
func TestOnlineCheckBesideRelease(t *testing.T) {
	ours, _ := MountBeside02(t, true)
	mustMatch(t, checkOnline(ours), `\A[^\n]*mount all quorum members with this program[^\n]*\nexit 8\z`)
	mustMatch(t, ours.Get("vitals.json"), `"check": ?\{\s*"interval_secs": ?0,\s*"overdue": ?false`)
	if log := ours.Log(); strings.Contains(log, "connection to the server lost") {
		t.Errorf("the leader has closed the connection:\n%s", log)
	}
}
