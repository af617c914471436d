// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

func said(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(Golden + "original-v2/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestGoldenVolume(t *testing.T) {
	v := GoldenVolume(t)
	v.Check()
	// Structures that the original does not print come after all others.
	if got, want := v.Must("print", v.Meta), said(t, "print.txt"); !strings.HasPrefix(got, want) {
		t.Errorf("print differs:\n%s", FirstDifference(want, got))
	}
	v.Mount()
	t.Run("files", func(t *testing.T) { goldenFiles(t, v) })
	t.Run("xattrs", func(t *testing.T) { goldenXattrs(t, v) })
	t.Run("hidden xattrs", func(t *testing.T) { goldenHidden(t, v) })
	t.Run("ls", func(t *testing.T) {
		// By number: this host may know the names of other users.
		got, err := v.TrySh("LC_ALL=C TZ=UTC ls -lnRi --full-time")
		got = spaces.ReplaceAllString(got, " ")
		want := strings.ReplaceAll(spaces.ReplaceAllString(said(t, "ls-lRi.txt"), " "), " root", " 0")
		want = symlinks.ReplaceAllStringFunc(want, func(line string) string { // the original counts a NUL
			m := symlinks.FindStringSubmatch(line)
			return fmt.Sprint(m[1], len(m[4]), m[3], m[4])
		})
		// it does not count the 8 MiB of sparse/prealloc
		want = strings.Replace(want, "./sparse:\ntotal 136\n", "./sparse:\ntotal 8328\n", 1)
		if err != nil || got != want {
			t.Errorf("%v\n%s", err, FirstDifference(want, got))
		}
	})
	t.Run("stat", func(t *testing.T) { goldenStat(t, v) })
	t.Run("extents", func(t *testing.T) { goldenExtents(t, v) })
	for _, index := range []string{"meta_seq", "data_seq"} {
		t.Run("walk "+index, func(t *testing.T) {
			got := v.Must("walk-inodes", "-p", v.Mnt, "--", index, "0", "-1")
			if want := said(t, "walk_"+index+".txt"); got != want {
				t.Errorf("%s", FirstDifference(want, got))
			}
		})
	}
	for cmd, file := range map[string]string{"read-xattr-totals": "xattr_totals.txt",
		"read-xattr-index": "xattr_index.txt",
		"quota-list":       "quota-list.txt", "get-allocated-inos -i1": "allocated_inos.txt"} {
		t.Run(cmd, func(t *testing.T) {
			if got, want := v.Must(append(strings.Fields(cmd), "-p", v.Mnt)...), said(t, file); got != want {
				t.Errorf("%s", FirstDifference(want, got))
			}
		})
	}
	t.Run("search", func(t *testing.T) {
		goldenNames(t, said(t, "search_xattrs.txt"), func(name string) string {
			return v.Must("search-xattrs", "-p", v.Mnt, name)
		})
	})
	t.Run("list-hidden-xattrs", func(t *testing.T) {
		goldenNames(t, said(t, "hidden_xattrs.txt"), func(path string) string {
			return v.Must("list-hidden-xattrs", v.On(path))
		})
	})
	t.Run("paths", func(t *testing.T) {
		ino := Inode(t, v, "files/f0002")
		got := v.Must("ino-path", "-p", v.Mnt, ino) + v.Must("get-referring-entries", "-p", v.Mnt, ino)
		if want := said(t, "ino_path.txt"); got != want {
			t.Errorf("%s", FirstDifference(want, got))
		}
	})
	v.T = t
	goldenWrite(v)
}

// symlinks are the lines of ls for them: the size is the second group, the target the last.
var symlinks = regexp.MustCompile(`(?m)^(\d+ l\S+ \d+ \d+ \d+ )(\d+)( .* -> )(.*)$`)

// spaces pad columns; some directories' lines start with them.
var spaces = regexp.MustCompile(`(?m)^ +| +`)

func goldenFiles(t *testing.T, v *Volume) {
	n := 0
	for line := range strings.Lines(said(t, "sha256.txt")) {
		want, path, ok := strings.Cut(strings.TrimSpace(line), "  ")
		if !ok {
			continue
		}
		f, err := os.Open(filepath.Join(v.Mnt, path))
		if err != nil {
			t.Error(err)
			continue
		}
		h := sha256.New()
		_, err = io.Copy(h, f)
		f.Close()
		if got := hex.EncodeToString(h.Sum(nil)); err != nil || got != want {
			t.Errorf("%s: sha256 %s, want %s (%v)", path, got, want, err)
		}
		n++
	}
	if n < 300 {
		t.Errorf("only %d files compared", n)
	}
}

func goldenXattrs(t *testing.T, v *Volume) {
	var path string
	want := map[string][]string{}
	sc := bufio.NewScanner(strings.NewReader(said(t, "getfattr.txt")))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		if p, ok := strings.CutPrefix(sc.Text(), "# file: "); ok {
			path = p
			continue
		}
		name, val, ok := strings.Cut(sc.Text(), "=0x")
		if !ok {
			continue
		}
		want[path] = append(want[path], name)
		b, err := hex.DecodeString(val)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Xattr(filepath.Join(v.Mnt, path), name); err != nil || got != string(b) {
			t.Errorf("%s %s: %d bytes, want %d (%v)", path, name, len(got), len(b), err)
		}
	}
	for path, names := range want {
		buf := make([]byte, 1<<16)
		n, err := unix.Llistxattr(filepath.Join(v.Mnt, path), buf)
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		got := strings.Split(strings.TrimSuffix(string(buf[:n]), "\x00"), "\x00")
		slices.Sort(got)
		slices.Sort(names)
		if !slices.Equal(got, names) {
			t.Errorf("%s: lists %q, want %q", path, got, names)
		}
	}
}

// goldenHidden reads the values of hidden xattrs by name: no list contains them.
func goldenHidden(t *testing.T, v *Volume) {
	n := 0
	for line := range strings.Lines(said(t, "hidden_xattr_values.txt")) {
		f := strings.Fields(line)
		if len(f) != 3 {
			continue
		}
		want := strings.TrimSuffix(strings.TrimPrefix(f[2], "b'"), "'")
		if got, err := Xattr(filepath.Join(v.Mnt, f[0]), f[1]); err != nil || got != want {
			t.Errorf("%s %s: %q, want %q (%v)", f[0], f[1], got, want, err)
		}
		n++
	}
	if n == 0 {
		t.Error("nothing compared")
	}
}

// goldenNames compares what a command prints for each name of a record, where it
// follows a line with the name.
func goldenNames(t *testing.T, record string, run func(name string) string) {
	list := strings.Split("\n"+record, "\n# ")[1:]
	for _, sec := range list {
		name, want, _ := strings.Cut(strings.TrimSuffix(sec, "\n"), "\n")
		if got := strings.TrimSuffix(run(name), "\n"); got != want {
			t.Errorf("%s:\n%s", name, FirstDifference(want, got))
		}
	}
	if len(list) == 0 {
		t.Error("nothing compared")
	}
}

// goldenStat compares `scoutfs stat`; in the record, another command's lines
// with colons follow for each file.
func goldenStat(t *testing.T, v *Volume) {
	sections := strings.Split(said(t, "stat.txt"), "## ")[1:]
	if len(sections) == 0 {
		t.Error("nothing compared")
	}
	for _, sec := range sections {
		path, rest, _ := strings.Cut(sec, "\n")
		var want strings.Builder
		for line := range strings.Lines(rest) {
			if !strings.Contains(line, ": ") {
				want.WriteString(line)
			}
		}
		if got := v.Must("stat", filepath.Join(v.Mnt, path)); got != want.String() {
			t.Errorf("%s:\n%s", path, FirstDifference(want.String(), got))
		}
	}
}

// filefragLine is an extent as `filefrag -v` prints it: number, first and last block in the
// file, first one on the device, flags.
var filefragLine = regexp.MustCompile(`^ *(\d+): *(\d+)\.\. *(\d+): *(\d+)\.\. *\d+: *\d+:.*?([a-z_,]*)$`)

func goldenExtents(t *testing.T, v *Volume) {
	files := 0
	for _, sec := range strings.Split(said(t, "fiemap.txt"), "File size of ")[1:] {
		path, _, _ := strings.Cut(sec, " ")
		var want strings.Builder
		nr := 0
		for line := range strings.Lines(sec) {
			m := filefragLine.FindStringSubmatch(strings.TrimRight(line, " \n"))
			if m == nil {
				continue
			}
			flags := []byte("...")
			for i, f := range []string{"unknown_loc", "unwritten", "last"} {
				if strings.Contains(m[5], f) {
					flags[i] = "OUL"[i]
				}
			}
			first, _ := strconv.Atoi(m[2])
			last, _ := strconv.Atoi(m[3])
			fmt.Fprintf(&want, "%s: offset: %d %s length: %d flags: %s\n", m[1], first, m[4], last-first+1, flags)
			nr++
		}
		fmt.Fprintf(&want, "extents: %d\n", nr)
		if got := v.Must("get-fiemap", v.On(path)); got != want.String() {
			t.Errorf("%s:\n%s", path, FirstDifference(want.String(), got))
		}
		files++
	}
	if files < 5 {
		t.Errorf("only %d files compared", files)
	}
}

// goldenWrite changes the original's files in many ways, including tagged inodes; the check at
// the end must still find an undamaged volume.
func goldenWrite(v *Volume) {
	v.T.Helper()
	v.Sh(`
		cp -a files files2; rm -rf files/f00[0-4]*; echo more >> files/f0050; truncate -s 5 files/f0051; truncate -s 100000 files/f0052
		mv dirs/second dirs/a/third; ln dirs/a/third dirs/fourth; mv dirs/a srch/a; rmdir empty
		setfattr -n user.big -v 0x$(head -c 3000 /dev/zero | xxd -p | tr -d '\n') xattrs/x; setfattr -x trusted.t xattrs/x
		rm srch/s1 srch/s10; setfattr -n scoutfs.hide.srch.tag1 -v new srch/s12; setfattr -x scoutfs.hide.srch.tag2 srch/s11
		rm -r totl indx; rm srch/combo; chmod 600 srch/s14; cp -a big/16m big/copy; rm big/16m; rm hsm/rel; rm -rf sparse special/[!r]*
		refuses 'not permitted' rm -f special/retained
		dd if=/dev/urandom of=new bs=1M count=20 conv=fsync status=none; sync -f .`)
	want := v.Sh("find . -type f -not -path './hsm/*' -print0 | sort -z | xargs -0 sha256sum")
	v.Umount()
	v.Check()
	v.Mount()
	if got := v.Sh("find . -type f -not -path './hsm/*' -print0 | sort -z | xargs -0 sha256sum"); got != want {
		v.T.Errorf("after remount:\n%s", FirstDifference(want, got))
	}
	v.Umount()
	v.Must("print", v.Meta)
}
