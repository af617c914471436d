// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// eraseData makes the data device of an unmounted volume a new one.
func eraseData(v *Volume) {
	info, err := os.Stat(v.Data)
	NoError(v.T, "stat the device", err)
	NoError(v.T, "erase the device", errors.Join(os.Truncate(v.Data, 0), os.Truncate(v.Data, info.Size())))
}

// guideToLostData returns the commands of the guide's steps, for a volume.
func guideToLostData(v *Volume) (commands []string) {
	page, err := os.ReadFile("../doc/guide/repair.md")
	NoError(v.T, "read the guide", err)
	_, section, _ := strings.Cut(string(page), "## Recover from lost file data")
	section, _, _ = strings.Cut(section, "\n## ")
	paths := strings.NewReplacer("/mnt/archive/projects", v.On("t"), "/mnt/archive", v.Mnt,
		"META", v.Meta, "DATA", v.Data)
	for line := range strings.Lines(section) {
		if command, ok := strings.CutPrefix(line, "       "); ok && !strings.HasPrefix(command, "systemctl") {
			commands = append(commands, paths.Replace(strings.TrimSpace(command)))
		}
	}
	if len(commands) != 7 {
		v.T.Fatalf("the guide has the commands %q", commands)
	}
	return commands
}

func TestGuideToLostData(t *testing.T) {
	v := NewVolume(t).Mount()
	a, guide := Archiver{Volume: v}, guideToLostData(v)
	a.Do(`mkdir ../one ../two t; A init --to ../one --to ../two --encrypt --save-key ../key .
		setting min_age '"0"'; setting high 77; setting low 66; cp $policy ../policy
		for f in current released log reverted; do random 1000000 t/$f; done; random 9000000 t/large
		A run --now .; cp -a t ../want; A release t/released; sleep 1; date '+%F %T' > ../then; sleep 1
		echo today | tee -a t/log t/reverted; random 5000 t/new; random 5000 t/replaced`)
	v.Umount()
	eraseData(v)
	if out, err := BashIn("/", strings.Replace(guide[0], "scoutfs", Bin, 1)); err != nil {
		t.Fatalf("%s: %v\n%s", guide[0], err, out)
	}
	v.Mount()
	a.Do(`refuses 'archive_damaged .*replaced or erased' scoutfs health .
		` + strings.Join(guide[1:3], "\n") + `; cmp $policy ../policy
		refuses '^4 failures' ` + guide[3] + `; all released t/current t/large
		refuses '^4 failures' ` + guide[4] + `
		` + guide[5] + `; A stage t
		alike <(` + guide[6] + ` | sed 's|.*/||' | sort) <(printf '%s\n' log new replaced reverted)
		refuses 'archive accept' A run --now .
		cmp t/current ../want/current; cmp t/large ../want/large; cmp -n 896K t/log ../want/log`)
	a.Agent()
	a.Do(`cmp t/released ../want/released
		A undelete --at "$(cat ../then)" --to old t/reverted; mv old/reverted t/reverted; rm -r old
		cmp t/reverted ../want/reverted; echo again > t/replaced; rm t/new; says 'accepted 1 file' A accept t/log
		test "$(du -sk lost+found | cut -f1)" -lt 100; rm -r lost+found
		A run --now .; all releasable t/log t/replaced; soon lacks '(warning|critical) archive_' scoutfs health .`)
}

// waysToChange change the file $f, but not its second MiB.
var waysToChange = map[string]string{
	"append":    `echo more >> $f`,
	"overwrite": `printf '7 bytes' | dd of=$f bs=1 seek=5 conv=notrunc status=none`,
	"direct":    `dd if=../part of=$f bs=4k count=2 seek=3 oflag=direct conv=notrunc status=none`,
	"synced":    `dd if=../part of=$f bs=4k count=2 seek=3 oflag=dsync conv=notrunc status=none`,
	"scattered": `for n in 0 2 4 17 19; do dd if=../part of=$f bs=128k seek=$n conv=notrunc status=none; done`,
	"far-write": `dd if=../part of=$f bs=4k seek=2000 conv=notrunc status=none`,
	"cut":       `truncate -s 2500001 $f`,
	"extension": `truncate -s 5000000 $f`,
	"fallocate": `fallocate -l 5000000 $f`,
	"hole":      `fallocate -p -o 100 -l 300000 $f`,
	"zeros":     `fallocate -z -o 100 -l 300000 $f`,
}

func TestNoChangeArchivesRot(t *testing.T) {
	const rotAt = 1<<20 + 5000
	a := NewArchiver(NewVolume(t).Mount())
	names := "mapped move-in move-out moved-rot"
	for name := range waysToChange {
		names += " " + name
	}
	a.Do(`mkdir t; random 8192 ../part; for f in ` + names + `; do random 3M t/$f; done; A run --now .; cp -a t ../want`)
	for name := range strings.FieldsSeq(names) {
		a.Rot("t/"+name, rotAt)
	}
	a.Agent()
	a.Do(`soon says '^agent .*process' A status`)
	for name, script := range waysToChange {
		a.Do(fmt.Sprintf(`f=t/%s; %s; f=../want/%[1]s; %[2]s`, name, script))
	}
	for _, dir := range []string{"t", "../want"} {
		f, err := os.OpenFile(a.On(dir+"/mapped"), os.O_RDWR, 0)
		NoError(t, "open", err)
		b, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		NoError(t, "mmap", err)
		NoError(t, "madvise", unix.Madvise(b, unix.MADV_RANDOM))
		_, err = unix.Pread(int(f.Fd()), b[5:12], 100) // the kernel stores, so no thread of Go waits for a page
		NoError(t, "store", errors.Join(err, unix.Msync(b, unix.MS_SYNC), unix.Munmap(b), f.Close()))
	}
	a.Do(`move() { scoutfs move-blocks t/$1 -f $2 -l $3 t/$4 -t $5
			dd if=../want/$1 of=../want/$4 iflag=skip_bytes,count_bytes oflag=seek_bytes skip=$2 count=$3 seek=$5 \
				conv=notrunc status=none
			fallocate -p -o $2 -l $3 ../want/$1; }
		move move-out 0 8192 move-in 3145728; touch t/taker; move moved-rot 1048576 1048576 taker 0
		soon A run --now .; A release t; A stage t; diff -r t ../want`)
}

// Release 0.2 keeps no record of changes, like the original.
func TestChangesBesideRelease(t *testing.T) {
	t.Run("last", func(t *testing.T) { changesBeside(t, ReleaseProgram(t), false) })
	t.Run("0.2", func(t *testing.T) { changesBeside(t, Release02(t), true) })
}

// changesBeside changes archived files on a mount of this program and on one of an old program, and
// kills both daemons. Nothing rots, so a scrub must heal nothing. A program that overwrites in
// place commits first, since its crash would look like rot.
func changesBeside(t *testing.T, old string, overwritesInPlace bool) {
	const files, size, changesPerRound = 8, 4 << 20, 200
	rng := testenv.Rand(t)
	ours, theirs := MountBeside(t, old, NewKeylessVolume(t), false)
	a := NewArchiver(ours)
	a.Do(fmt.Sprintf(`for f in $(seq 0 %d); do random %d $f; done`, files-1, size))
	for range testenv.Size(10, 2) {
		a.Do(`A run --now .`)
		for n := range changesPerRound {
			v, name := ours, fmt.Sprint(rng.IntN(files))
			if n > changesPerRound/2 && rng.IntN(25) == 0 {
				v = theirs
			}
			NoError(t, "change", changeAnyhow(rng, v.On(name), size))
		}
		if overwritesInPlace {
			theirs.Sh("sync .")
		}
		for _, v := range []*Volume{theirs, ours} {
			NoError(t, "kill", syscall.Kill(v.PID(), syscall.SIGKILL))
		}
		for _, v := range []*Volume{theirs, ours} {
			testenv.Await(t, "the daemon exits", func() bool { return v.PID() == 0 })
			NoError(t, "unmount", syscall.Unmount(v.Mnt, syscall.MNT_DETACH))
		}
		ours.Mount()
		theirs.MountWith(old)
		a.Do(`for f in [0-9]; do A read-unchecked $f > ../raw$f; done; says 'healed 0 files' A scrub --rate 10G .
			for f in [0-9]; do cmp $f ../raw$f; done; lacks '^damaged' A ls .`)
	}
}

// changeAnyhow makes one change of a file of about a size. Direct writes reach the device before
// their commit.
func changeAnyhow(rng *rand.Rand, path string, size int64) error {
	kind, flags := rng.IntN(10), os.O_WRONLY
	if kind < 5 {
		flags |= unix.O_DIRECT
	}
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	off := rng.Int64N(size) &^ 4095
	data, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer unix.Munmap(data)
	copy(data, bytes.Repeat([]byte{byte(rng.Uint32())}, len(data)))
	switch kind {
	case 5:
		_, err = f.WriteAt(data[:7], off+9)
		return errors.Join(err, unix.Fdatasync(int(f.Fd())))
	case 6:
		_, err = f.WriteAt(data[:100], size)
	case 7:
		return f.Truncate(size - rng.Int64N(300_000))
	case 8:
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off+9, 9000)
	default:
		_, err = f.WriteAt(data, off)
	}
	return err
}
