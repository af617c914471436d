// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package checktest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"scoutfs/block"
	"scoutfs/tests/rig/simdisk"
)

// GoldenDir, as seen from a package of offline, holds a volume that the original wrote, with the
// output of its tools.
const GoldenDir = "../../../shared/golden"

// Golden is a copy of the original's volume in memory. The test is skipped if the volume is
// missing: it is not part of the project.
func Golden(t testing.TB) (meta, data *simdisk.Disk) {
	t.Helper()
	f, err := os.Open(filepath.Join(GoldenDir, "original-v2.tar.zst"))
	if errors.Is(err, os.ErrNotExist) {
		t.Skipf("the original's volume is not there: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	if meta, err = unpack(z, "meta.img"); err == nil {
		data, err = unpack(z, "data.img")
	}
	if err != nil {
		t.Fatal(err)
	}
	return meta, data
}

// unpack reads the next file of a tar archive in GNU's old format for sparse
// files. archive/tar would read gigabytes of holes.
func unpack(r io.Reader, name string) (*simdisk.Disk, error) {
	head := make([]byte, 512)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	if got, _, _ := bytes.Cut(head[:100], []byte{0}); string(got) != name || head[156] != 'S' {
		return nil, fmt.Errorf("the archive has %q of type %c, not %s", got, head[156], name)
	}
	size, err := tarNumber(head[483:495])
	if err != nil {
		return nil, err
	}
	maps, more := bytes.Clone(head[386:482]), head[482] != 0
	for more {
		ext := make([]byte, 512)
		if _, err := io.ReadFull(r, ext); err != nil {
			return nil, err
		}
		maps, more = append(maps, ext[:504]...), ext[504] != 0
	}
	d := simdisk.New(size, simdisk.Options{Name: name})
	total := int64(0)
	for ; len(maps) >= 24 && maps[0] != 0; maps = maps[24:] {
		off, err1 := tarNumber(maps[:12])
		n, err2 := tarNumber(maps[12:24])
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		if err := copyOut(d, r, off, n); err != nil {
			return nil, err
		}
		total += n
	}
	_, err = io.CopyN(io.Discard, r, -total&511)
	return d, err
}

func copyOut(d *simdisk.Disk, r io.Reader, off, n int64) error {
	buf := block.AlignedBuf(1 << 20)
	defer block.FreeBuf(buf)
	for n > 0 {
		b := buf[:min(n, int64(len(buf)))]
		if _, err := io.ReadFull(r, b); err != nil {
			return err
		}
		if err := block.WriteAt(d, b, off); err != nil {
			return err
		}
		off, n = off+int64(len(b)), n-int64(len(b))
	}
	return nil
}

// tarNumber decodes 12 bytes of octal digits, or of a big endian number if the
// first has its high bit set.
func tarNumber(b []byte) (n int64, err error) {
	if b[0]&0x80 == 0 {
		return strconv.ParseInt(strings.Trim(string(b), " \x00"), 8, 64)
	}
	for _, c := range b[1:] {
		n = n<<8 | int64(c)
	}
	return n, nil
}
