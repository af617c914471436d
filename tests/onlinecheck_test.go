// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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
	"scoutfs/tests/rig/testenv"
)

// checkOnline returns the output of the command, and its exit code after that.
func (v *volume) checkOnline() string {
	out, err := v.scoutfs("check", "--online", v.mnt)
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
	v := newVolume(t).mount()
	other := v.furtherMount().mount()
	open := func(v *volume) *client.Mount {
		m, err := client.Open(v.mnt)
		noError(t, "open", err)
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
	mustMatch(t, v.checkOnline(), `\A[^\n]*too many pins[^\n]*\nexit 8\z`)
	noError(t, "a pin", pins[0].Err())
	other.mustUpgrade()
	if err := pins[0].Err(); !errors.Is(err, client.ErrPinEnded) {
		t.Errorf("a pin after an upgrade: %v", err)
	}
	closeAll(takeAll(here))
	closeAll(pins)

	dir, err := os.Open(other.mnt)
	noError(t, "open", err)
	noError(t, "take", pinView(dir, format.PinTake))
	noError(t, "close", dir.Close()) // as the death of its holder does
	there.Close()
	closeAll(takeAll(here))

	v.sh("touch f")
	file, err := os.Open(v.mnt + "/f")
	noError(t, "open", err)
	defer file.Close()
	if err := pinView(file, format.PinTake); err != unix.ENOTDIR {
		t.Errorf("a pin of a file: %v", err)
	}
	out, err := command(limit, "setpriv", "--bounding-set=-sys_admin", bin, "check", "--online", v.mnt)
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
	v := newVolume(t).mount()
	other := v.furtherMount().mount()
	v.sh("mkdir d; touch orphan")
	orphan, err := os.Open(v.mnt + "/orphan")
	noError(t, "open", err)
	v.sh("rm orphan")
	written := make(chan error, 1)
	go func() {
		_, err := other.trySh(`cd d; for i in $(seq 40); do echo $i > f$i; sync f$i; rm -f f$((i - 5)); done`)
		written <- err
	}()
	for range 4 {
		noError(t, "merge", v.arm(forceMerge))
		mustMatch(t, v.checkOnline(), `\A\S+: clean, .*\nexit <nil>\z`)
	}
	noError(t, "writer", errors.Join(<-written, orphan.Close()))

	// No mount reads this block, and no commit replaces it.
	const at = int64(format.SuperBlkno)<<format.SmallShift + 100
	good := peek(t, v.data, at, 1)
	poke(t, v.data, at, []byte{^good[0]})
	noError(t, "option", v.set("mount_options/check_interval_secs", "1"))
	const found = `^critical check_found_damage .*\n  run: scoutfs check --repair /`
	awaitText(t, other.outputOf("health"), found)
	mustMatch(t, other.checkOnline(), `^error: rule 1: data super`, `scoutfs check --repair /`, `exit 4\z`)
	other.umount()
	v.umount()
	poke(t, v.data, at, good)
	v.options = "check_interval_secs=0"
	awaitText(t, v.mount().outputOf("health"), found)
	mustMatch(t, v.checkOnline(), `: clean, `)
	awaitText(t, v.outputOf("health"), `exit <nil>`)
}

// A leader of release 0.2 never gets the command, and its volume is not overdue.
func TestOnlineCheckBesideRelease(t *testing.T) {
	ours, _ := mountBeside02(t, true)
	mustMatch(t, ours.checkOnline(), `\A[^\n]*mount all quorum members with this program[^\n]*\nexit 8\z`)
	mustMatch(t, ours.get("vitals.json"), `"check": ?\{\s*"interval_secs": ?0,\s*"overdue": ?false`)
	if log := ours.log(); strings.Contains(log, "connection to the server lost") {
		t.Errorf("the leader has closed the connection:\n%s", log)
	}
}
