// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// rot changes a byte of a file on the data device, and returns its place there.
func (v *volume) rot(name string, off int64) int64 {
	v.sh("sync " + name)
	for line := range strings.Lines(v.must("get-fiemap", "-b", "--json", v.on(name))) {
		var e struct{ Logical, Physical, Length int64 }
		noError(v.t, "get-fiemap", json.Unmarshal([]byte(line), &e))
		if at := e.Physical + off - e.Logical; e.Logical <= off && off < e.Logical+e.Length {
			dev, err := os.OpenFile(v.data, os.O_RDWR|os.O_SYNC, 0)
			noError(v.t, "open the device", err)
			b := make([]byte, 1)
			_, errRead := dev.ReadAt(b, at)
			_, errWrite := dev.WriteAt([]byte{b[0] ^ 4}, at)
			noError(v.t, "change the device", errors.Join(errRead, errWrite, dev.Close()))
			v.sh("dd iflag=nocache count=0 status=none if=" + name)
			return at
		}
	}
	v.t.Fatalf("byte %d of %s is not on the device", off, name)
	return 0
}

const healedSize = 6_000_000

// waysToRead copy the file f to ../got. The kernel's NFS server reads as sendfile does.
var waysToRead = map[string]func(a archiver) error{
	"buffered":     byScript(`cat f > ../got`),
	"by a user":    byScript(`setpriv --reuid 1000 --regid 1000 --clear-groups cat f > ../got`),
	"direct":       byScript(`dd if=f of=../got iflag=direct bs=1M`),
	"small direct": byScript(`dd if=f of=../got iflag=direct bs=16k`),
	"scoutfs cp":   func(a archiver) error { return byScript(bin + ` cp f ../got`)(a) },
	"scoutfs tar":  func(a archiver) error { return byScript(bin + ` tar -c f | tar -xO > ../got`)(a) },
	"sendfile": byCall(func(to, from int) (int, error) {
		n, err := unix.Sendfile(to, from, nil, healedSize)
		if err == nil && n < healedSize {
			_, err = unix.Sendfile(to, from, nil, healedSize)
		}
		return n, err
	}),
	"mapped": byCall(func(to, from int) (int, error) {
		b, err := unix.Mmap(from, 0, healedSize, unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return 0, err
		}
		n, err := unix.Write(to, b)
		if n < healedSize {
			err = unix.EIO // the kernel's copy ends where a program would get SIGBUS
		}
		return n, errors.Join(err, unix.Munmap(b))
	}),
}

func byScript(script string) func(archiver) error {
	return func(a archiver) error { _, err := a.trySh(script); return err }
}

func byCall(call func(to, from int) (int, error)) func(archiver) error {
	return func(a archiver) error {
		from, err := unix.Open(a.on("f"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		noError(a.t, "open", err)
		defer unix.Close(from)
		to, err := os.Create(a.on("../got"))
		noError(a.t, "create", err)
		defer to.Close()
		_, err = call(int(to.Fd()), from)
		return err
	}
}

func TestEachReadHeals(t *testing.T) {
	a := newArchiver(newVolume(t).mount())
	a.do(fmt.Sprintf(`random %d f; chmod 644 f; cp f ../want; A run --now .; stat -c '%%y %%z' f > ../times`, healedSize))
	kill := a.agent()
	a.do(`soon says '^agent .*process' A status`)
	for way, read := range waysToRead {
		at := a.rot("f", 5<<20)
		noError(t, way, read(a))
		a.do(fmt.Sprintf(`cmp ../got ../want; soon says scrub ls lost+found
			soon refuses 'archive_file_healed .*/f", kept in .* byte %d of the data device' scoutfs health .
			rm lost+found/*; stat -c '%%y %%z' f | cmp - ../times`, at))
	}
	a.rot("f", healedSize-1)
	a.do(`echo more | tee -a f >> ../want; cmp f ../want; A run --now .`)

	kill()
	at := a.rot("f", 1<<20)
	for way, read := range waysToRead {
		if read(a) == nil {
			t.Errorf("%s: the read succeeds without an agent", way)
		}
	}
	a.do(fmt.Sprintf(`refuses Input/output cmp f ../want; cmp -n 1M f ../want
		soon refuses 'archive_damaged .*/f", at byte 1048576 .* byte %d of the data device' scoutfs health .
		A read-unchecked f > ../got; test "$(cmp -l ../got ../want | wc -l || true)" = 1
		says 'healed 1 file' A scrub .; cmp f ../want; all releasable f`, at))
	wantText(t, a.log(), fmt.Sprint(" offset=1048576 device_offset=", at))
}
