// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

const healedSize = 6_000_000

// waysToRead copy the file f to ../got. The kernel's NFS server reads as sendfile does.
var waysToRead = map[string]func(a Archiver) error{
	"buffered":     byScript(`cat f > ../got`),
	"by a user":    byScript(`setpriv --reuid 1000 --regid 1000 --clear-groups cat f > ../got`),
	"direct":       byScript(`dd if=f of=../got iflag=direct bs=1M`),
	"small direct": byScript(`dd if=f of=../got iflag=direct bs=16k`),
	"scoutfs cp":   func(a Archiver) error { return byScript(Bin + ` cp f ../got`)(a) },
	"scoutfs tar":  func(a Archiver) error { return byScript(Bin + ` tar -c f | tar -xO > ../got`)(a) },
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

func byScript(script string) func(Archiver) error {
	return func(a Archiver) error { _, err := a.TrySh(script); return err }
}

func byCall(call func(to, from int) (int, error)) func(Archiver) error {
	return func(a Archiver) error {
		from, err := unix.Open(a.On("f"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		NoError(a.T, "open", err)
		defer unix.Close(from)
		to, err := os.Create(a.On("../got"))
		NoError(a.T, "create", err)
		defer to.Close()
		_, err = call(int(to.Fd()), from)
		return err
	}
}

func TestEachReadHeals(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(fmt.Sprintf(`random %d f; chmod 644 f; cp f ../want; A run --now .; stat -c '%%y %%z' f > ../times`, healedSize))
	kill := a.Agent()
	a.Do(`soon says '^agent .*process' A status`)
	for way, read := range waysToRead {
		at := a.Rot("f", 5<<20)
		NoError(t, way, read(a))
		a.Do(fmt.Sprintf(`cmp ../got ../want; soon says scrub ls lost+found
			soon refuses 'archive_file_healed .*/f", kept in .* byte %d of the data device' scoutfs health .
			rm lost+found/*; stat -c '%%y %%z' f | cmp - ../times`, at))
	}
	a.Rot("f", healedSize-1)
	a.Do(`echo more | tee -a f >> ../want; cmp f ../want; A run --now .`)

	kill()
	at := a.Rot("f", 1<<20)
	for way, read := range waysToRead {
		if read(a) == nil {
			t.Errorf("%s: the read succeeds without an agent", way)
		}
	}
	a.Do(fmt.Sprintf(`refuses Input/output cmp f ../want; cmp -n 1M f ../want
		soon refuses 'archive_damaged .*/f", at byte 1048576 .* byte %d of the data device' scoutfs health .
		A read-unchecked f > ../got; test "$(cmp -l ../got ../want | wc -l || true)" = 1
		says 'healed 1 file' A scrub .; cmp f ../want; all releasable f`, at))
	WantText(t, a.Log(), fmt.Sprint(" offset=1048576 device_offset=", at))
}

// TestScrubOfSmallFilesReadsTheDevice has damage behind cached pages, in the middle of a batch.
func TestScrubOfSmallFilesReadsTheDevice(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir many; for i in {1..20}; do echo $i >many/$i; done
		A run --now .; A scrub .; cat many/* >/dev/null; touch -d 2020-01-01 -a many/8`)
	a.Rot("many/7", 0)
	a.Do(`says 'healed 1 file' A scrub .; test $(stat -c %X many/8) = $(date -d 2020-01-01 +%s)`)
}

// TestRotInNewDataIsNamed spoils files that each way of writing has made, before their first copy.
func TestRotInNewDataIsNamed(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`random 700000 ../want; cp ../want cp; scoutfs cp ../want tree; cp cp copied
		tar -C .. -c want | scoutfs tar -x; mv want tar
		dd if=../want of=direct oflag=direct bs=64k status=none
		truncate -s 700000 sized; dd if=../want of=sized bs=8k conv=notrunc status=none`)
	names := []string{"cp", "tree", "copied", "tar", "direct", "sized"}
	a.Do(`sed -i 's/age = "0" }/age = "1h" }/g' $policy`)
	a.Agent()
	a.Do(`soon says '^agent .*process' A status`)
	for _, name := range names {
		a.Rot(name, 300_000)
		a.Do(`refuses Input/output cmp ../want ` + name)
	}
	a.Do(`soon all damaged ` + strings.Join(names, " ") + `
		soon refuses 'no copy can heal' scoutfs health .
		refuses 'archive accept' A run --now .
		cp ../want cp; rm tree copied tar direct; says 'accepted 1 file' A accept sized
		A run --now .; all releasable cp sized`)
}

// TestHealingKeepsNewLabel has a change that leaves the checksum of its chunk as it was, since the
// super block of ext4 ends in its own CRC-32C.
func TestHealingKeepsNewLabel(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`dd if=/dev/zero of=image bs=1M count=8 status=none
		mkfs.ext4 -q -O metadata_csum -E nodiscard -L first image; A run --now .
		e2label image second; A run --now .; echo changed again >>image; cp image ../want`)
	a.Rot("image", 9000)
	a.Do(`says 'healed 1 file' A scrub .; cmp image ../want; says '^second$' e2label image`)
}
