// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// growForDu adds directories, hard links, and sparse and preallocated files with odd names.
func growForDu(v *Volume, rng *rand.Rand, dirs, files *[]string) {
	for range 150 {
		odd := []string{"x", "-", " \n", "\xff", "<\u202e"}[rng.IntN(5)]
		name := fmt.Sprintf("%s/%s%x", (*dirs)[rng.IntN(len(*dirs))], odd, rng.Uint64())
		var err error
		switch kind := rng.IntN(10); {
		case kind < 2:
			*dirs, err = append(*dirs, name), os.Mkdir(v.On(name), 0o755)
		case kind < 5:
			err = os.Link(v.On((*files)[rng.IntN(len(*files))]), v.On(name))
		case kind == 5:
			err = os.Symlink(odd, v.On(name))
		default:
			*files, err = append(*files, name), writeWithGap(v.On(name), rng)
		}
		if err != nil {
			v.T.Fatal(err)
		}
	}
}

func writeWithGap(path string, rng *rand.Rand) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, rng.IntN(9000)), rng.Int64N(1<<18)); err != nil || rng.IntN(3) > 0 {
		return err
	}
	return unix.Fallocate(int(f.Fd()), uint32(rng.IntN(2)), rng.Int64N(1<<18), 1<<15)
}

// duSums returns what du(1) prints for each path.
func duSums(v *Volume, args string) map[string]uint64 {
	sums := map[string]uint64{}
	for line := range strings.SplitSeq(strings.TrimSuffix(v.Sh("du -0 -B1 "+args), "\x00"), "\x00") {
		number, path, _ := strings.Cut(line, "\t")
		n, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			v.T.Fatal(err)
		}
		sums[path] = n
	}
	return sums
}

func mustEqualDu(v *Volume, args string) {
	v.T.Helper()
	// Since coreutils 9.2, the apparent size leaves out directories.
	countsDirs := duSums(v, "--apparent-size probe")["probe"] > 0
	blocks, sizes := map[string]uint64{}, map[string]uint64{}
	for d := json.NewDecoder(strings.NewReader(v.Sh(Bin + " du --json " + args))); d.More(); {
		var l struct {
			Path    string
			Raw     []byte `json:"path_base64"`
			DirSize uint64 `json:"dir_size"`
			Online  uint64 `json:"online_bytes"`
			Offline uint64 `json:"offline_bytes"`
			Held    uint64 `json:"held_bytes"`
			Size    uint64
		}
		if err := d.Decode(&l); err != nil {
			v.T.Fatal(err)
		}
		if l.Raw != nil {
			l.Path = string(l.Raw)
		}
		if !countsDirs {
			l.Size -= l.DirSize
		}
		blocks[l.Path], sizes[l.Path] = l.Online-l.Held+l.Offline, l.Size
	}
	for option, got := range map[string]map[string]uint64{"": blocks, "--apparent-size": sizes} {
		if diff := cmp.Diff(duSums(v, option+" "+args), got); diff != "" {
			v.T.Errorf("du %s %s, -want +got:\n%s", option, args, diff)
		}
	}
}

func TestDuEqualsDu(t *testing.T) {
	v := NewVolume(t).Mount()
	other := v.FurtherMount().Mount()
	v.Sh("mkdir -p a/c b probe/empty; head -c 20000 /dev/zero | tee a/released >b/pending")
	v.Must("archive", "init", "--to", t.TempDir(), v.Mnt)
	v.Must("archive", "run", "--now", v.Mnt)
	v.Must("archive", "release", v.On("a/released"))
	v.Sh("echo more >>b/pending")
	states := strings.Join(strings.Fields(v.Sh(Bin+" du --by state a b")), " ")
	if want := "ONLINE OFFLINE SIZE INODES STATE 0 0 16 3 other 20480 0 20005 1 pending 0 20480 20000 1 released " +
		"20480 20480 40021 5 total"; states != want {
		t.Errorf("got  %s\nwant %s", states, want)
	}

	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	dirs, files := []string{"a", "b", "a/c"}, []string{"a/released"}
	for _, trigger := range []string{"log_merge_force_partial", "log_merge_force_finalize_ours"} {
		growForDu(other, rng, &dirs, &files)
		other.Sh("sync .")
		if err := v.Arm(trigger); err != nil {
			t.Fatal(err)
		}
		growForDu(v, rng, &dirs, &files)
	}
	for _, args := range []string{"-d 100 .", "-d 1 b/ a", "-d 2 a/c a/released a"} {
		mustEqualDu(v, args)
	}

	page := v.Beside("page.html")
	v.Must("du", "--html", page, v.Mnt)
	v.Prints("600 1", fmt.Sprintf("echo $(stat -c %%a %s; grep -c '^</html>$' %[1]s)", page))
	v.Refuses(Bin+" du --html "+v.Meta+" "+v.Mnt, "too large to be an earlier page")
	v.Refuses(Bin+" du --html /no/such/directory/page.html "+v.Mnt, "no such file")
	v.Refuses(Bin+" du "+v.On("missing")+" "+v.On("probe"), "missing': no such file", "probe/empty")
}
