// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// These tests compare the space and the extents of files with those on ext4.

// measuredFS is a directory on a volume or on ext4.
type measuredFS struct {
	t      *testing.T
	dir    string
	isExt4 bool
}

// besideExt4 returns a volume and an ext4, with 1 GiB each.
func besideExt4(t *testing.T) (v *Volume, ours, ext4 measuredFS) {
	v = NewVolume(t, 32<<30, 1<<30).Mount()
	return v, measuredFS{t, v.Mnt, false}, measuredFS{t, LocalFS(t), true}
}

func (fs measuredFS) must(err error) {
	fs.t.Helper()
	if err != nil {
		fs.t.Fatal(err)
	}
}

func (fs measuredFS) sh(script string) string {
	fs.t.Helper()
	out, err := BashIn(fs.dir, script)
	if err != nil {
		fs.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// free commits, and returns the free bytes.
func (fs measuredFS) free() int64 {
	fs.sh("sync -f .; sync .")
	var st unix.Statfs_t
	fs.must(unix.Statfs(fs.dir, &st))
	if fs.isExt4 {
		return int64(st.Bfree) * st.Frsize // with the blocks that are reserved for root
	}
	return int64(st.Bavail) * st.Frsize // without the metadata device
}

func (fs measuredFS) extents(name string) (n int) {
	if fs.isExt4 {
		n, err := strconv.Atoi(strings.Fields(fs.sh("filefrag -s " + name))[1])
		fs.must(err)
		return n
	}
	f, err := os.Open(fs.dir + "/" + name)
	fs.must(err)
	defer f.Close()
	for _, err := range (client.File{Fd: int(f.Fd())}).Extents() {
		fs.must(err)
		n++
	}
	return n
}

func (fs measuredFS) open(name string, flags int) *os.File {
	f, err := os.OpenFile(fs.dir+"/"+name, os.O_WRONLY|os.O_CREATE|flags, 0o644)
	fs.must(err)
	return f
}

var filling = []byte(strings.Repeat("x", 128<<10))

// write adds n bytes to a file as cp does.
func (fs measuredFS) write(name string, n int64, flags int) {
	f := fs.open(name, flags)
	for ; n > 0; n -= int64(len(filling)) {
		_, err := f.Write(filling[:min(n, int64(len(filling)))])
		fs.must(err)
	}
	fs.must(f.Close())
}

// sizeBetween returns a size whose logarithm is uniformly distributed.
func sizeBetween(rng *rand.Rand, least, most float64) int64 {
	return int64(least * math.Pow(most/least, rng.Float64()))
}

func TestSpaceBesideExt4(t *testing.T) {
	v, ours, ext4 := besideExt4(t)
	for i, sizes := range [][2]float64{{1e3, 1e5}, {1e4, 2e6}, {2e6, 12e6}, {4.2e6, 4.2e6}} {
		taken := func(fs measuredFS) int64 {
			rng := rand.New(rand.NewPCG(1, 0))
			before := fs.free()
			for j := range testenv.Size(20, 4) {
				fs.write(fmt.Sprint(i, "-", j), sizeBetween(rng, sizes[0], sizes[1]), 0)
			}
			fs.sh(fmt.Sprintf("fallocate --keep-size -l 200000 %d-0", i))
			return before - fs.free()
		}
		got, want := taken(ours), taken(ext4)
		t.Logf("files of %.0f bytes take %d bytes, and %d on ext4", sizes, got, want)
		if want == 0 || got*100 > want*102 || got*100 < want*98 {
			t.Error("that differs by more than 2 %")
		}
	}

	// A crash leaves nothing with files that were open, not even if they had runways.
	before := ours.free()
	files := []*os.File{ours.open("a", 0), ours.open("b", 0)}
	for i := range 66 {
		_, err := files[i%2].Write(filling)
		ours.must(err)
	}
	ours.must(files[0].Sync())
	v.Kill()
	for _, f := range files {
		f.Close()
	}
	v.Mount()
	if taken := before - ours.free(); taken != int64(66*len(filling)) {
		t.Errorf("after a crash, %d bytes take %d", 66*len(filling), taken)
	}
}

func TestExtentsBesideExt4(t *testing.T) {
	v, ours, ext4 := besideExt4(t)
	const piece, perMiB = 64 << 10, 16
	n := testenv.Size(64, 32) * perMiB
	shuffled := rand.New(rand.NewPCG(testenv.Seed(t), 0)).Perm(n)
	v.Sh("mkdir project")
	ext4.sh("mkdir project")
	v.Must("project", "set", v.On("project"), "--limit", "100M")
	for name, place := range map[string]func(i int) int{
		"parts":         func(i int) int { return i%4*n/4 + i/4 },
		"project/parts": func(i int) int { return i%4*n/4 + i/4 },
		"small-parts":   func(i int) int { return i - i%(4*perMiB) + i%4*perMiB + i/4%perMiB },
		"holes":         func(i int) int { return i + (1+i/(2*perMiB))*1000 },
		"backwards":     func(i int) int { return n - 1 - i },
		"shuffled":      func(i int) int { return shuffled[i] },
	} {
		count := func(fs measuredFS) int {
			f := fs.open(name, 0)
			for i := range n {
				_, err := f.WriteAt(filling[:piece], int64(place(i))*piece)
				fs.must(err)
				if i%8 == 0 {
					fs.write(fmt.Sprint(name, i), 5000, 0) // another program takes blocks in between
				}
				if i%200 == 199 {
					fs.must(f.Sync())
				}
			}
			fs.must(f.Close())
			return fs.extents(name)
		}
		got := count(ours)
		t.Logf("%s: %d extents, and %d on ext4", name, got, count(ext4))
		if got == 0 || got > n/perMiB {
			t.Errorf("%s: %d extents in %d MiB", name, got, n/perMiB)
		}
	}
}

// Two logs are opened for each line, beside other new files and commits.
func TestLogsStayWhole(t *testing.T) {
	_, ours, ext4 := besideExt4(t)
	for _, fs := range []measuredFS{ours, ext4} {
		for i := range 1000 {
			fs.write(fmt.Sprint("log", i%2), 3000, os.O_APPEND)
			if i%5 == 0 {
				fs.write(fmt.Sprint(i), 9000, 0)
			}
			if i%100 == 0 {
				fs.free()
			}
		}
	}
	for _, name := range []string{"log0", "log1"} {
		got := ours.extents(name)
		t.Logf("%s: %d extents, and %d on ext4", name, got, ext4.extents(name))
		if got == 0 || got > 3 {
			t.Errorf("%s has %d extents", name, got)
		}
	}
}

type sizedFile struct {
	name string
	size int64
}

// writeInTurns makes files as several programs would, but in an order that can be repeated.
func (fs measuredFS) writeInTurns(writers int, files []sizedFile) {
	type output struct {
		*os.File
		left int64
	}
	var open []output
	for len(files)+len(open) > 0 {
		for ; len(open) < writers && len(files) > 0; files = files[1:] {
			open = append(open, output{fs.open(files[0].name, 0), files[0].size})
		}
		f := open[0]
		open = open[1:]
		n, err := f.Write(filling[:min(f.left, int64(len(filling)))])
		fs.must(err)
		f.left -= int64(n)
		if f.left > 0 {
			open = append(open, f)
		} else {
			fs.must(f.Close())
		}
	}
}

// age fills a file system to 95 % and deletes half of its files, five times. It returns the mean
// number of extents of the files above 1 MiB after the last filling.
func (fs measuredFS) age(rng *rand.Rand, writers int, size func(*rand.Rand) int64) float64 {
	var files []sizedFile
	empty := fs.free()
	for round := range 6 {
		rng.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
		for _, f := range files[len(files)/2:] {
			fs.must(os.Remove(fs.dir + "/" + f.name))
		}
		files = files[:len(files)/2]
		room := empty * 95 / 100
		for _, f := range files {
			room -= f.size
		}
		testenv.Await(fs.t, "the space of deleted files is free", func() bool { return fs.free() > room+empty/25 })
		kept := len(files)
		for room > 0 {
			f := sizedFile{fmt.Sprint(round, "-", len(files)), min(room, (size(rng)+4095)&^4095)}
			files = append(files, f)
			room -= f.size
		}
		fs.writeInTurns(writers, files[kept:])
		fs.free()
	}
	var large, extents float64
	for _, f := range files {
		if f.size > 1<<20 {
			large++
			extents += float64(fs.extents(f.name))
		}
	}
	return extents / large
}

func TestAgeingBesideExt4(t *testing.T) {
	testenv.Slow(t)
	wide := func(rng *rand.Rand) int64 { return sizeBetween(rng, 4e3, 32e6) }
	narrow := func(rng *rand.Rand) int64 { return sizeBetween(rng, 1e5, 8e6) }
	mostlySmall := func(rng *rand.Rand) int64 { return 1 + int64(math.Exp(11+2*rng.NormFloat64())) }
	for _, c := range []struct {
		name    string
		size    func(*rand.Rand) int64
		writers int
		bound   float64
	}{
		{"mostly small", mostlySmall, 1, 1.5}, {"mostly small in parallel", mostlySmall, 4, 1.5},
		{"wide", wide, 1, 1.5}, {"wide in parallel", wide, 4, 1.5},
		// ext4 places a file when it knows its size, and here nearly each one fits into some gap.
		{"narrow", narrow, 1, 1.75},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, ours, ext4 := besideExt4(t)
			seed := testenv.Seed(t)
			got := ours.age(rand.New(rand.NewPCG(seed, 0)), c.writers, c.size)
			want := ext4.age(rand.New(rand.NewPCG(seed, 0)), c.writers, c.size)
			t.Logf("a large file has %.2f extents, and %.2f on ext4", got, want)
			if !(got <= c.bound*want) {
				t.Errorf("that is more than %v times as many", c.bound)
			}
		})
	}
}

// The files of the original or of an old release give their spare blocks back, and stay archived.
func TestFreePrealloc(t *testing.T) {
	v := NewKeylessVolume(t)
	v.MountWith(Release02(t))
	fs := measuredFS{t: t, dir: v.Mnt}
	v.Sh(`mkdir t; for size in 9000 300000 4200000; do head -c $size /dev/urandom | tee ../$size > t/$size; done
		ln t/9000 t/link; echo data > t/asked; fallocate --keep-size -l 1M t/asked`)
	const data, asked = (3 + 74 + 1026 + 1) << 12, 255 << 12
	v.Remount()
	a := NewArchiver(v)
	const describe = `stat -c '%n %s %y %z' t/*; for f in t/*; do scoutfs stat -s data_version $f; done`
	a.Do("A run --now .; (" + describe + ") > ../before")
	space := func() (online, held int64) {
		var sum struct {
			Online int64 `json:"online_bytes"`
			Held   int64 `json:"held_bytes"`
		}
		fs.must(json.Unmarshal([]byte(v.Must("du", "--json", v.On("t"))), &sum))
		return sum.Online, sum.Held
	}
	before := fs.free()
	WantText(t, v.Must("free-prealloc", "-n", v.On("t")), "would free")
	online, held := space()
	if online-held != data || held < asked+1<<20 {
		t.Fatalf("du shows %d bytes, of which %d are held", online, held)
	}
	other := v.FurtherMount().Mount()
	WantText(t, other.Must("free-prealloc", other.On("t")), "in 3 files")
	if online, _ := space(); online != data+asked || fs.free()-before != held-asked {
		t.Errorf("du shows %d bytes, and df has gained %d of %d", online, fs.free()-before, held-asked)
	}
	WantText(t, v.Must("free-prealloc", v.On("t")), "in 0 files")
	v.Must("free-prealloc", "--all", v.On("t"))
	if online, _ := space(); online != data {
		t.Errorf("du shows %d bytes after --all", online)
	}
	a.Do("alike ../before <(" + describe + "); for f in t/[0-9]*; do cmp $f ../${f#t/}; done; all releasable t")
}
