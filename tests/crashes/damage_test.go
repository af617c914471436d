// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

const (
	damageLimit  = 90 * time.Second // for each program
	mountLimit   = 15               // seconds until a mount that waits is interrupted
	damageMemory = 6 << 20          // KiB of address space
	largeBlock   = 64 << 10
)

func checksum(b []byte) uint32 {
	return ^crc32.Checksum(b[4:], crc32.MakeTable(crc32.Castagnoli))
}

// goodBlocks finds the metadata blocks of a device file that are in use:
// offset and length.
func goodBlocks(t *testing.T, path string) (list [][2]int64) {
	t.Helper()
	printed, err := Command(Limit, Bin, "print", path)
	if err != nil {
		t.Fatalf("print: %v %s", err, printed[:min(len(printed), 1000)])
	}
	used := map[string]bool{}
	for _, m := range regexp.MustCompile(`blkno (\d+) seq`).FindAllStringSubmatch(printed, -1) {
		used[m[1]] = true
	}
	if len(used) == 0 {
		t.Fatalf("print names no blocks: %.1000s", printed)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	add := func(off, n int64) {
		b := make([]byte, n)
		if n == largeBlock && !used[fmt.Sprint(off/n)] {
			return
		}
		if _, err := f.ReadAt(b, off); err == nil && binary.LittleEndian.Uint32(b) == checksum(b) &&
			binary.LittleEndian.Uint32(b[4:]) != 0 {
			list = append(list, [2]int64{off, n})
		}
	}
	add(SuperOff, PageSize)
	add(SuperOff+PageSize, PageSize) // the quorum block of slot 0
	for off := int64(2 * largeBlock); ; off += largeBlock {
		data, err := unix.Seek(int(f.Fd()), off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return list
		}
		if err != nil {
			t.Fatal(err)
		}
		off = data &^ (largeBlock - 1)
		add(off, largeBlock)
	}
}

// damage changes bytes in some blocks of a device file, mostly with a corrected checksum.
func damage(t *testing.T, path string, good [][2]int64, rng *rand.Rand) (text string) {
	t.Helper()
	for range 1 + rng.IntN(6) {
		at := good[rng.IntN(len(good))]
		b := Peek(t, path, at[0], int(at[1]))
		for range 1 + rng.IntN(4) {
			off := 4 + rng.IntN(len(b)-4)
			if rng.IntN(2) == 0 {
				off = 32 + rng.IntN(2000)
			}
			if rng.IntN(2) == 0 {
				b[off] ^= 1 << rng.IntN(8)
			} else {
				b[off] = []byte{0, 1, 0x7f, 0x80, 0xff, byte(rng.Uint32())}[rng.IntN(6)]
			}
		}
		repaired := rng.IntN(5) > 0
		if repaired {
			binary.LittleEndian.PutUint32(b, checksum(b))
		}
		Poke(t, path, at[0], b)
		text += fmt.Sprintf(" %d bytes at %d, checksum repaired %v;", at[1], at[0], repaired)
	}
	return text
}

// limited runs a program with little memory and time, and checks for signs of a crash.
func limited(t *testing.T, what string, args ...string) (string, error) {
	t.Helper()
	out, err := Command(damageLimit,
		"bash", append([]string{"-c", fmt.Sprintf("ulimit -v %d; exec \"$@\"", damageMemory), "limited"}, args...)...)
	crashless(t, what+": "+strings.Join(args, " "), out)
	if err != nil && strings.Contains(err.Error(), "no end within") {
		t.Errorf("%s: %s: %v", what, strings.Join(args, " "), err)
	}
	return out, err
}

func crashless(t *testing.T, what, out string) {
	t.Helper()
	for _, sign := range []string{
		"panic:", "fatal error:", "goroutine 1 [", "SIGSEGV", "SIGBUS", "out of memory", "cannot allocate memory",
	} {
		if i := strings.Index(out, sign); i >= 0 {
			t.Errorf("%s:\n%s", what, out[max(0, i-500):min(len(out), i+6000)])
			return
		}
	}
}

// TestDamagedMetadata changes bytes of metadata at random, then checks, prints,
// mounts, reads and changes the volume: errors are fine, crashes and hangs are not.
func TestDamagedMetadata(t *testing.T) {
	seed, _ := Seeded(t)
	v := NewVolume(t).Mount()
	v.Damaged = true
	l := begin(v, "d", seed, nil)
	l.hurry(2 * time.Second)
	v.Sh("cp -a " + filepath.Join(GoRoot(t),
		"src/net") + " net; for i in $(seq 300); do echo $i > f$i; setfattr -n user.a -v $i f$i; done; sync f1")
	dir := OpenDir(t)
	base := [2][2]string{}
	for i, how := range []string{"killed", "unmounted"} {
		if i == 0 {
			v.Kill()
			l.wait()
		} else {
			v.Mount().Umount()
		}
		for j, p := range []string{v.Meta, v.Data} {
			base[i][j] = filepath.Join(dir, how+fmt.Sprint(j))
			CopyImage(t, p, base[i][j])
		}
	}
	good := [2][][2]int64{goodBlocks(t, base[0][0]), goodBlocks(t, base[1][0])}
	mounted := 0
	n := max(Rounds(t), len(base))
	for round := range n {
		k := round % 2
		c := *v
		c.Meta, c.Data = filepath.Join(dir, "meta"), filepath.Join(dir, "data")
		for j, p := range []string{c.Meta, c.Data} {
			CopyImage(t, base[k][j], p)
		}
		what := fmt.Sprintf("round %d:%s", round,
			damage(t, c.Meta, good[k], rand.New(rand.NewPCG(seed, uint64(round)))))
		if survive(&c, t, what) {
			mounted++
		}
		if t.Failed() {
			t.Fatalf("%s\nlog:\n%s", what, c.Log()[max(0, len(c.Log())-5000):])
		}
	}
	t.Logf("campaign: damaged metadata: seed %d, %d and %d blocks, %d rounds, %d of them could be mounted", seed,
		len(good[0]), len(good[1]), n, mounted)
}

// survive runs the programs on a damaged volume. It reports whether the volume could be mounted.
func survive(v *Volume, t *testing.T, what string) (mounted bool) {
	t.Helper()
	logged := len(v.Log())
	_, _ = limited(t, what, Bin, "check", "--no-progress", v.Meta, v.Data)
	_, _ = limited(t, what, "bash", "-c", "exec \"$0\" print "+v.Meta+" > /dev/null", Bin)
	_, err := limited(t, what,
		append([]string{"timeout", "-s", "INT", fmt.Sprint(mountLimit), Bin}, v.MountArgs()...)...)
	if mounted = err == nil; mounted {
		script := "find . -xdev -print0 2>/dev/null | xargs -0 -n 20 stat >/dev/null 2>&1; find . " +
			"-type f -print0 2>/dev/null | xargs -0 -n 20 cat >/dev/null 2>&1; getfattr -R -d -m - . >/dev/null 2>&1"
		out, err := Command(damageLimit, "bash", "-c", "cd "+v.Mnt+"; "+script)
		if err != nil && strings.Contains(err.Error(), "no end within") {
			t.Errorf("%s: reading everything: %v %s", what, err, out)
		}
		script = "mkdir new; echo a > new/a; rm -rf net/http; mv d-0 d-9; timeout 10 sync new; timeout 10 df ."
		// The server retries a commit that fails for ever, so an operation that needs its space
		// may wait for ever too.
		_, _ = Command(15*time.Second, "bash", "-c", "cd "+v.Mnt+"; "+script)
	}
	if pid := v.PID(); pid != 0 {
		if _, err := Command(20*time.Second, Bin, "umount", v.Mnt); err != nil {
			if out, err := Command(damageLimit, Bin, "umount", "-f", v.Mnt); err != nil && v.PID() != 0 {
				t.Errorf("%s: forced unmount: %v %s", what, err, out)
			}
		}
		if Running(pid) {
			t.Errorf("%s: the daemon is still there after a forced unmount", what)
		}
	}
	crashless(t, what+": the log", v.Log()[logged:])
	return mounted
}
