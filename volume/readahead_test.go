// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"testing"

	"scoutfs/volume"
)

func TestSharedReadahead(t *testing.T) {
	w := newWorld(t, 2)
	reader, other := w.mount(mountOptions{}), w.mount(mountOptions{})
	want := pattern(129*blockSize, 1)
	f := other.create(t, "f", want).Ino
	ok(t, other.v().Fsync(root, f))
	shared := &volume.Caller{Kernel: &volume.KernelRequest{Shared: true}}
	deviceReads := func(first, end, step int) int64 {
		t.Helper()
		before := w.data.Counters().Reads
		got := make([]byte, blockSize)
		for b := first; b < end; b += step {
			must[int](t)(reader.v().Read(shared, f, int64(b)*blockSize, got))
			if !bytes.Equal(got, want[b*blockSize:][:blockSize]) {
				t.Errorf("block %d is wrong", b)
			}
		}
		return w.data.Counters().Reads - before
	}
	if n := deviceReads(0, 20, 2); n != 10 {
		t.Errorf("10 scattered reads need %d reads of the device", n)
	}
	if n := deviceReads(0, 129, 1); n != 3 {
		t.Errorf("a scan needs %d reads of the device, want 3", n)
	}
	for _, writer := range []*mount{other, reader, other} {
		want[128*blockSize]++
		writer.write(t, f, 128*blockSize, want[128*blockSize:])
		must[volume.Attr](t)(other.v().Getattr(root, f)) // leaves the reader at most a read lock
		deviceReads(126, 129, 1)
	}
	reader.close()
	other.close()
	w.check()
}
