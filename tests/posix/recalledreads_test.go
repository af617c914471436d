// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"math/rand/v2"
	"os"
	"testing"

	client "github.com/versity/scoutfs-go"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestRecalledDataIsReadInLargeRequests stages each piece only when the reader waits for it, so
// that readahead fails again and again. Page by page, the file would take 4,096 requests.
func TestRecalledDataIsReadInLargeRequests(t *testing.T) {
	const piece, pieces, perPiece = 4 << 20, 4, 25
	trace := NewRequestTrace(t)
	v := NewVolume(t).Mount()
	data := make([]byte, pieces*piece)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it cannot fail
	source := t.TempDir() + "/source"
	NoError(t, "write", os.WriteFile(source, data, 0o644))
	v.Sh("cp " + source + " f")
	version := DataVersion(t, v, "f")
	root, err := os.Open(v.Mnt)
	NoError(t, "open", err)
	defer root.Close()
	trace.Follow(v.Mnt)
	// The direction of memcpy depends on the processor, so the script touches the pages first.
	mapped := func(touch string) string {
		return `python3 -c 'import mmap, os; m = mmap.mmap(os.open("f", 0), 0, prot=1); ` + touch + `; os.write(1, m)'`
	}
	for name, reader := range map[string]string{
		"large reads":         "cat f",
		"small reads":         "dd if=f bs=1000 status=none",
		"a mapping":           mapped("m[::4096]"),
		"a mapping backwards": mapped("m[::-4096]"),
	} {
		NoError(t, "release", client.ReleaseFile(v.On("f"), version))
		requests := trace.Count(func() {
			ended := make(chan error, 1)
			go func() {
				_, err := v.TrySh(reader + " | cmp - " + source)
				ended <- err
			}()
			for off := 0; off < len(data); off += piece {
				testenv.Await(t, "the reader waits", func() bool {
					waiting, err := client.NewWaiters(root).Next()
					return err == nil && len(waiting) > 0 && int(waiting[0].Iblock)*PageSize >= off
				})
				_, err := client.StageFile(v.On("f"), version, uint64(off), data[off:off+piece])
				NoError(t, "stage", err)
			}
			NoError(t, name, <-ended)
		})
		t.Logf("%s: %d READ requests", name, requests["READ"])
		if n := requests["READ"]; n == 0 || n > pieces*perPiece {
			t.Errorf("%s: %d READ requests, want at most %d", name, n, pieces*perPiece)
		}
	}
}
