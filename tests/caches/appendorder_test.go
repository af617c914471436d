// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// A long asynchronous append is whole, although the kernel sends its pieces at once.
func TestAsyncAppend(t *testing.T) {
	v := NewVolume(t).Mount()
	f, err := os.OpenFile(v.On("f"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	NoError(t, "open", err)
	defer f.Close()
	var want []byte
	for round := range 4 {
		data := make([]byte, 8<<20+round)
		for i := 0; i+8 <= len(data); i += 8 {
			binary.LittleEndian.PutUint64(data[i:], uint64(round<<32+i+1))
		}
		if n, err := AsyncWrite(t, f, data, 0); n != int64(len(data)) {
			t.Fatalf("append of %d bytes: %d %v", len(data), n, err)
		}
		want = append(want, data...)
	}
	if got, err := os.ReadFile(v.On("f")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes, want %d, differ from byte %d on: %v", len(got), len(want), differ(got, want), err)
	}
}

// The parts stay in order even if a later one has the offset at which the file ends, or once ended.
func TestAsyncAppendAfterResize(t *testing.T) {
	const part = 1 << 20
	nodes := NewCluster(t, 2)
	data, err := unix.Mmap(-1, 0, 2*part, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(data)
	for i := 0; i < len(data); i += 8 {
		binary.LittleEndian.PutUint64(data[i:], uint64(i+1))
	}
	data = data[:part+4096] // the short part overtakes the long one
	for _, c := range []struct {
		name string
		on   *Volume
		size int64
		stat bool
	}{
		{"cut-here", nodes[0], 0, false},
		{"cut-elsewhere", nodes[1], 0, false},
		{"cut-elsewhere-and-seen", nodes[1], 0, true},
		{"extended-elsewhere", nodes[1], 2 * part, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := openLog(t, nodes[0].On(c.name), os.O_CREATE|os.O_WRONLY|os.O_APPEND)
			for round := range 10 {
				NoError(t, "empty the file", f.Truncate(0))
				_, err := f.Write(data[:part])
				NoError(t, "append", err)
				NoError(t, "resize", os.Truncate(c.on.On(c.name), c.size))
				if c.stat {
					NoError(t, "stat", unix.Fstat(int(f.Fd()), new(unix.Stat_t)))
				}
				if n, err := AsyncWrite(t, f, data, 0); n != int64(len(data)) {
					t.Fatalf("appended %d bytes: %v", n, err)
				}
				got, err := os.ReadFile(nodes[1].On(c.name))
				if err != nil || int64(len(got)) < c.size || !bytes.Equal(got[c.size:], data) {
					t.Errorf("round %d: read %d bytes that do not end with the append: %v", round, len(got), err)
				}
			}
		})
	}
}

// The first part waits for a recall, which fails. The others stay out of the staged file.
func TestAsyncAppendAfterFailedRecall(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("head -c 4096 /dev/urandom > f && cp f copy")
	path := v.On("f")
	version := strings.TrimSpace(v.Must("stat", "-s", "data_version", path))
	ino := strings.TrimSpace(v.Sh("stat -c %i f"))
	v.Must("release", "-V", version, path)
	failAndStage := PrepareScript(t, `said="found 0"
		while [[ $said == *"found 0"* ]]; do
			said=$("$1" data-wait-err -p "$2" -I "$3" -V "$4" -F0 -C4K -Owrite -E-5 2>&1)
		done
		"$1" stage -V "$4" "$2/copy" "$2/f"`, Bin, v.Mnt, ino, version)
	f := openLog(t, path, os.O_WRONLY|os.O_APPEND)
	Within(t, []*Volume{v}, Limit, func() {
		var wg sync.WaitGroup
		wg.Go(func() {
			if n, err := AsyncWrite(t, f, make([]byte, 4<<20), 0); err != unix.EIO {
				t.Errorf("appended %d bytes: %v, want EIO", n, err)
			}
		})
		failAndStage()
		wg.Wait()
	})
	v.Sh("cmp f copy")
}
