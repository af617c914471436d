// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"scoutfs/format/treecall"
	"scoutfs/tests/rig/testenv"
)

func openFiles(t *testing.T) int {
	list, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	return len(list)
}

// The recall of released files walks a tree a second time, and needs the same order.
func TestReadersKeepTheOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	t.Chdir(t.TempDir())
	dirs := []string{"top"}
	must(t, os.Mkdir("top", 0o755), os.Symlink("nowhere", "top/dangling"))
	for i := range 400 {
		path := fmt.Sprint(dirs[rng.IntN(len(dirs))], "/", i)
		if i%5 == 0 {
			dirs = append(dirs, path)
			must(t, os.Mkdir(path, 0o755))
		} else {
			must(t, os.WriteFile(path, bytes.Repeat([]byte(path), i%3), 0o644))
		}
	}
	buf := make([]byte, treecall.MaxFile+1)
	walk := func(score int32, limit int) (lines []string) {
		all := &selection{volumes: new(volumes), followsAll: true, followsOperands: true}
		all.sources = sourcesOf([]string{"top/dangling", "top", "missing", "top/0"}, "")
		w := &walker{selection: all, room: func() []byte { return buf }}
		w.readers.score.Store(score)
		w.yield = func(e *entry) bool {
			w.readers.score.Store(score)
			lines = append(lines, fmt.Sprint(e.number, e.path, e.mode, string(e.data), e.err))
			return len(lines) < limit
		}
		w.run()
		return lines
	}
	want := walk(0, 1000)
	before := openFiles(t)
	for _, limit := range []int{1, 2, 50, 200, 1000} {
		if got := walk(maxScore, limit); len(want) < 405 || !slices.Equal(got, want[:min(limit, len(want))]) {
			t.Errorf("up to entry %d, the readers give %d entries that differ from the %d", limit, len(got), len(want))
		}
	}
	if n := openFiles(t); n != before {
		t.Errorf("%d files are open, and %d were", n, before)
	}
}

// Several reads at once must give the pieces in their order, also around holes.
func TestLargeFileInPieces(t *testing.T) {
	rng := rand.NewChaCha8([32]byte{})
	t.Chdir(t.TempDir())
	for _, size := range []int{pieceSize + 1, 3 * pieceSize, directSize + pieceSize + 77} {
		for _, hole := range []int64{0, 5*pieceSize + 4096} {
			data := make([]byte, size)
			_, _ = rng.Read(data)
			f, err := os.Create("from")
			must(t, err)
			_, firstErr := f.Write(data)
			_, secondErr := f.WriteAt(data, int64(size)+hole)
			must(t, firstErr, secondErr, f.Truncate(2*(int64(size)+hole)), f.Close())
			var r recorder
			must(t, Copy([]string{"from"}, "to", CopyOptions{}, &r))
			want, _ := os.ReadFile("from")
			got, err := os.ReadFile("to")
			if err != nil || len(r.failures) > 0 || !bytes.Equal(got, want) {
				t.Errorf("size %d, hole %d: the copy differs: %v %v", size, hole, err, r.failures)
			}
		}
	}
}
