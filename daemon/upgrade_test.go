// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/mount"
)

const testID = "f.1.r.1"

// recordedDaemon returns a daemon of this process that has a record, but no volume.
func recordedDaemon(t *testing.T) *Daemon {
	t.Helper()
	a := &Args{Data: "/dev/data", Dir: t.TempDir(), RunDir: t.TempDir(), Options: []string{"acl"}, Say: io.Discard}
	d := newDaemon(new(Program), a)
	d.opts = mount.DefaultOptions()
	var err error
	if d.rec, err = a.runDir().Add(testID, a.Data, a.Dir, mountstate.MountOptions{}); err != nil {
		t.Fatal(err)
	}
	return d
}

// script returns the path of a program with a shell's commands.
func script(t *testing.T, commands string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "program")
	syscall.ForkLock.RLock() // a child that inherits the open file would make it busy
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+commands+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func expectError(t *testing.T, err error, errno syscall.Errno, text string) {
	t.Helper()
	if !errors.Is(err, errno) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "\n") {
		t.Errorf("error %q, want one line with %q and the number of %q", err, text, errno)
	}
}

// The command explains why it cannot even ask a daemon.
func TestUpgradeWithoutSocket(t *testing.T) {
	d := recordedDaemon(t)
	ask := func(dir, program string) error {
		return askUpgrade(d.args.runDir(), dir, program, io.Discard, io.Discard)
	}
	program := script(t, "")
	expectError(t, ask(t.TempDir(), program), syscall.ENOENT, "no daemon serves")
	expectError(t, ask(d.args.Dir, program), syscall.EAGAIN, "not mounted yet")
	if err := d.rec.MarkMounted(); err != nil {
		t.Fatal(err)
	}
	expectError(t, ask(d.args.Dir, t.TempDir()), syscall.ENOEXEC, "not an executable file")
	expectError(t, ask(d.args.Dir, program), syscall.EOPNOTSUPP, "does not offer upgrades")
}

// TestUpgradeSocket runs both sides of the conversation. The test takes the place of the loop.
func TestUpgradeSocket(t *testing.T) {
	d := recordedDaemon(t)
	err := d.rec.MarkMounted()
	if err == nil {
		d.upgrades, err = d.args.runDir().Listen(rundir.Upgrades, testID)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer d.upgrades.Close()
	ctx := t.Context()
	go d.acceptLoop(ctx)
	var out strings.Builder
	ask := func(program string, loop func(*upgrade)) error {
		result := make(chan error, 1)
		go func() { result <- askUpgrade(d.args.runDir(), d.args.Dir, program, &out, io.Discard) }()
		select {
		case e := <-d.loop.events:
			loop(e.upgrade)
			return <-result
		case err := <-result:
			return err
		}
	}
	check := func(u *upgrade) { d.refuse(u, d.checkProgram(ctx, u.program, 2)) }
	err = ask(script(t, `echo "$1 $2 $3 $4 $5"`), check)
	expectError(t, err, syscall.ENOEXEC, `it answers "upgrade --check-state=2 -- -o acl"`)
	expectError(t, ask(script(t, "echo can take over; exit 1"), check), syscall.ENOEXEC, "cannot take a mount over")
	err = ask(script(t, "exec sleep 1000"), func(u *upgrade) {
		stopped, stop := context.WithCancelCause(ctx)
		go stop(errStopping)
		d.refuse(u, d.checkProgram(stopped, u.program, 2))
	})
	expectError(t, err, syscall.EBUSY, "told to end")

	fit := script(t, "echo can take over")
	err = ask(fit, func(u *upgrade) { d.refuse(u, errors.Join(errors.New("one"), errors.New("two"))) })
	expectError(t, err, syscall.EBUSY, "is not upgraded and continues: one; two")
	err = ask(fit, func(u *upgrade) { u.program.Close(); u.reply.Close() })
	expectError(t, err, syscall.ECONNRESET, "without an answer")
	err = ask(fit, func(u *upgrade) {
		defer u.program.Close()
		defer u.reply.Close()
		if err := d.checkProgram(ctx, u.program, 2); err != nil {
			t.Error(err)
		}
		answer(int(u.reply.Fd()), "ok upgraded")
	})
	if err != nil || out.String() != "upgraded\n" {
		t.Errorf("the command prints %q: %v", out.String(), err)
	}
	close(d.loop.exited)
	err = askUpgrade(d.args.runDir(), d.args.Dir, fit, io.Discard, io.Discard)
	expectError(t, err, syscall.EBUSY, fuseconn.ErrNotServed.Error())
}

func TestCheckSuccession(t *testing.T) {
	options := []string{"ro,metadev_path=/dev/meta"}
	for version := range stateVersion + 2 {
		var out strings.Builder
		err := CheckSuccession(&out, version, options)
		fits := version >= oldestStateVersion && version <= stateVersion
		if fits != (err == nil) || fits != (out.String() == fitAnswer) {
			t.Errorf("version %d: %q, %v", version, out.String(), err)
		}
	}
	if CheckSuccession(io.Discard, stateVersion, append(options, "option_of_a_later_release")) == nil {
		t.Error("an unknown option is accepted")
	}
}

// Released programs write and read this text, and these fields of the state.
func TestHandoverFormat(t *testing.T) {
	const text = `{"State":7,"Previous":8,"Args":["mount","-f"],"Foreground":true,"Leave":true,"Failed":true}`
	var n succession
	if err := json.Unmarshal([]byte(text), &n); err != nil {
		t.Fatal(err)
	}
	if again, err := json.Marshal(&n); string(again) != text {
		t.Errorf("the succession is %s, want %s: %v", again, text, err)
	}
	for name := range strings.FieldsSeq("Began Reply Program Meta Conn Kernel FS Status Mount Blocks") {
		if _, ok := reflect.TypeFor[handoverState]().FieldByName(name); !ok {
			t.Errorf("the state lacks the field %s", name)
		}
	}
}
