// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"scoutfs/base/pax"
	"scoutfs/tests/rig/testenv"
)

// writes is a stream that notes where each write has ended.
type writes struct {
	bytes.Buffer
	ends []int
}

func (w *writes) Write(b []byte) (int, error) {
	w.ends = append(w.ends, w.Len()+len(b))
	return w.Buffer.Write(b)
}

// A command can be killed after each write. GNU tar must then notice that the stream is cut off.
func TestStreamStopsOnlyInsideMembers(t *testing.T) {
	if _, err := exec.LookPath("tar"); err != nil {
		testenv.Missing(t, "tar")
	}
	var out writes
	s := &tarSink{
		Observer: new(recorder), out: &streamWriter{w: &out, maxWrite: atomicWrite},
		opener: opener{selection: &selection{volumes: new(volumes)}},
	}
	dir := t.TempDir()
	for i, size := range []int{0, 0, 0, 1, 511, 512, 513, 4096, 9000, streamBuffer + 1, 0, 2 << 20, 1} {
		must(t, os.WriteFile(fmt.Sprint(dir, "/", i), bytes.Repeat([]byte{'x'}, size), 0o644))
	}
	must(t, os.WriteFile(dir+"/hole", nil, 0o644), os.Truncate(dir+"/hole", 1<<20), os.Symlink("0", dir+"/link"))
	s.opener.sources = sourcesOf([]string{"."}, dir)
	must(t, s.run())
	if len(out.ends) < 10 {
		t.Fatalf("only %d writes", len(out.ends))
	}
	for _, end := range out.ends {
		list := exec.Command("tar", "-t")
		list.Stdin = bytes.NewReader(out.Bytes()[:end])
		if err := list.Run(); (err == nil) != (end == out.Len()) {
			t.Errorf("GNU tar on %d of %d bytes: %v", end, out.Len(), err)
		}
	}
}

func gzipped(t *testing.T, b []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err := z.Write(b)
	must(t, err, z.Close())
	return out.Bytes()
}

func zstdOf(t *testing.T, b []byte) []byte {
	z, err := zstd.NewWriter(nil)
	must(t, err)
	return z.EncodeAll(b, nil)
}

// Only the whole stream succeeds, also if it is compressed in two parts.
func TestEveryCutFails(t *testing.T) {
	plain := streamOf(t, tar.Header{Name: "BZh", Size: 600}, tar.Header{Name: "b", Size: 512}).Bytes()
	first, second := plain[:3*pax.BlockSize], plain[3*pax.BlockSize:]
	dir := t.TempDir()
	for kind, stream := range map[string][]byte{
		"plain": plain,
		"gzip":  slices.Concat(gzipped(t, first), gzipped(t, second)),
		"zstd":  slices.Concat(zstdOf(t, first), zstdOf(t, second)),
	} {
		step := 1
		if kind == "plain" {
			step = 256
		}
		for n := 0; n <= len(stream); n += step {
			var r recorder
			// No member is left to write, which keeps the test fast.
			err := Unpack(bytes.NewReader(stream[:n]), nil, TarOptions{Dir: dir, StripComponents: 1}, &r)
			if (err == nil) != (n == len(stream)) || len(r.warnings) > 0 {
				t.Errorf("%s, %d of %d bytes: %v %v", kind, n, len(stream), err, r.warnings)
			}
		}
	}
}

func TestWhatFollowsTheEnd(t *testing.T) {
	plain := streamOf(t, tar.Header{Name: "a", Size: 3}).Bytes()
	packed := gzipped(t, plain)
	wrongSum := slices.Clone(packed)
	wrongSum[len(packed)-6]++
	for _, c := range []struct {
		what   string
		stream []byte
		want   string
	}{
		{"padding", slices.Concat(plain, zeros[:]), ""},
		{"padding after gzip", slices.Concat(packed, zeros[:]), ""},
		{"a second stream", slices.Concat(plain, plain), "was ignored"},
		{"a second stream of gzip", slices.Concat(packed, packed), "was ignored"},
		{"garbage after gzip", slices.Concat(packed, []byte("some garbage")), "damaged"},
		{"garbage after padding", slices.Concat(packed, zeros[:], []byte("x")), "damaged"},
		{"a wrong checksum", wrongSum, "invalid checksum"},
	} {
		var r recorder
		err := Unpack(bytes.NewReader(c.stream), nil, into(t.TempDir()), &r)
		said := errors.Join(append(r.warnings, err)...)
		if (said == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(said), c.want) {
			t.Errorf("%s: %v, want %q", c.what, said, c.want)
		}
	}
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestPackReportsItsOutput(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/f", []byte("data"), 0o644))
	for _, c := range []*Compressor{nil, CompressorOf(".gz"), CompressorOf(".zst")} {
		err := Pack(failingWriter{}, []string{dir}, TarOptions{Compressor: c}, new(recorder))
		if !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("with %v: %v", c, err)
		}
	}
}
