// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"scoutfs/base/pax"
)

// Compressor is a way to compress a stream.
type Compressor struct {
	Name   string // the long option of tar
	Letter string // its short option, if there is one

	magic    *regexp.Regexp // matches the first bytes of a stream, in hexadecimal
	suffixes string
	command  string // for the shell; empty for gzip and zstd, which are built in
}

// Compressors are those that GNU tar knows.
var Compressors = []*Compressor{
	{"gzip", "z", regexp.MustCompile("^1f8b"), ".gz .tgz .taz", ""},
	{"zstd", "", regexp.MustCompile("^(28b52ffd|5.2a4d18)"), ".zst .tzst", ""},
	{"bzip2", "j", regexp.MustCompile("^425a68"), ".bz2 .tbz .tbz2 .tz2", "bzip2"},
	{"xz", "J", regexp.MustCompile("^fd377a585a00"), ".xz .txz", "xz"},
	{"lzma", "", regexp.MustCompile("^5d0000"), ".lzma .tlz", "xz --format=lzma"},
	{"lzip", "", regexp.MustCompile("^4c5a4950"), ".lz", "lzip"},
	{"lzop", "", regexp.MustCompile("^894c5a4f"), ".lzo", "lzop"},
	{"compress", "Z", regexp.MustCompile("^1f9d"), ".Z .taZ", "compress"},
}

// ProgramCompressor runs a command of the shell, which gets -d to decompress.
func ProgramCompressor(command string) *Compressor { return &Compressor{command: command} }

// CompressorOf returns the compressor that the suffix of a file's name stands for, or nil.
func CompressorOf(file string) *Compressor {
	for _, c := range Compressors {
		if slices.ContainsFunc(strings.Fields(c.suffixes), func(s string) bool { return strings.HasSuffix(file, s) }) {
			return c
		}
	}
	return nil
}

// compress returns a writer into w, and a function that completes the compressed stream. The error
// of that function explains any error of the writer. c may be nil.
func (c *Compressor) compress(w io.Writer) (_ io.Writer, finish func() error, _ error) {
	switch {
	case c == nil:
		return w, func() error { return nil }, nil
	case c.command != "":
		p, err := startProgram(c.command, w)
		if err != nil {
			return nil, nil, err
		}
		return p.input, func() error {
			p.input.Close()
			return p.wait()
		}, nil
	case c.Name == "zstd":
		z, err := zstd.NewWriter(w)
		return z, z.Close, err
	}
	buffered := bufio.NewWriterSize(w, streamBuffer)
	z := gzip.NewWriter(buffered)
	return z, func() error {
		if err := z.Close(); err != nil {
			return err
		}
		return buffered.Flush()
	}, nil
}

// recognize returns the compressor of a stream, or nil. The contents count for more than the
// compressor that the user has chosen, unless that is the user's own program.
func recognize(in *bufio.Reader, chosen *Compressor) *Compressor {
	if chosen != nil && chosen.magic == nil {
		return chosen
	}
	start, _ := in.Peek(pax.BlockSize) // the next read gets the error again
	_, err := tar.NewReader(bytes.NewReader(start)).Next()
	if len(start) == pax.BlockSize && err != tar.ErrHeader { // the name of a member can look like a magic number
		return nil
	}
	for _, c := range Compressors {
		if c.magic.MatchString(fmt.Sprintf("%.8x", start)) {
			return c
		}
	}
	return chosen
}

// decompress returns the plain stream, which gives io.EOF only if all of the input was right.
func (c *Compressor) decompress(in *bufio.Reader) (io.ReadCloser, error) {
	switch {
	case c.command != "":
		return startDecompressor(c.command+" -d", in)
	case c.Name == "zstd":
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	}
	z, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	z.Multistream(false)
	return &gunzip{Reader: z, in: in}, nil
}

// gunzip reads concatenated streams of gzip. Like that program it ignores zeros after the last one,
// with which tapes and bsdtar fill a record.
type gunzip struct {
	*gzip.Reader
	in *bufio.Reader
}

func (g *gunzip) Read(b []byte) (int, error) {
	n, err := g.Reader.Read(b)
	if err != io.EOF {
		return n, err
	}
	next, err := g.in.Peek(1)
	if err != nil {
		return n, err
	}
	if next[0] != 0 {
		err = g.Reset(g.in)
		g.Multistream(false)
		return n, err
	}
	isPadding, err := hasOnlyZeros(g.in)
	if !isPadding {
		return n, gzip.ErrHeader
	}
	return n, cmp.Or(err, io.EOF)
}

// hasOnlyZeros reads a stream to its end.
func hasOnlyZeros(r io.Reader) (bool, error) {
	var buf [len(zeros)]byte
	for areZeros := true; ; {
		n, err := r.Read(buf[:])
		areZeros = areZeros && bytes.Equal(buf[:n], zeros[:n])
		if err != nil {
			return areZeros, except(err, io.EOF)
		}
	}
}

// program is a compressor that runs as a process.
type program struct {
	command string
	process *exec.Cmd
	input   *os.File
}

// startProgram must not be called under [holdSignals], since the process would inherit that mask.
func startProgram(command string, output io.Writer) (*program, error) {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	p := &program{command: command, process: exec.Command("/bin/sh", "-c", command), input: ours}
	p.process.Stdin = theirs
	p.process.Stdout = output
	p.process.Stderr = os.Stderr
	if err := p.process.Start(); err != nil {
		ours.Close()
		return nil, fmt.Errorf("cannot start '%s': %w", command, err)
	}
	return p, nil
}

var errProgram = errors.New("the compressor has failed")

func (p *program) wait() error {
	if err := p.process.Wait(); err != nil {
		return fmt.Errorf("%w: '%s' has ended with %w", errProgram, p.command, err)
	}
	return nil
}

// decompressor is the output of a program.
type decompressor struct {
	*program
	output *os.File
	end    error // the result of all reads after the program has exited
}

func startDecompressor(command string, in io.Reader) (io.ReadCloser, error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	p, err := startProgram(command, theirs)
	if err != nil {
		ours.Close()
		return nil, err
	}
	go func() {
		_, _ = io.Copy(p.input, in) // after an error, the program or the reader of tar misses the end
		p.input.Close()
	}()
	return &decompressor{program: p, output: ours}, nil
}

func (d *decompressor) Read(b []byte) (int, error) {
	if d.end != nil {
		return 0, d.end
	}
	n, err := d.output.Read(b)
	if err == io.EOF {
		d.end = cmp.Or(d.wait(), err)
		err = d.end
	}
	return n, err
}

// Close ends a program whose output is no longer needed.
func (d *decompressor) Close() error {
	d.output.Close()
	if d.end == nil {
		d.input.Close()
		_ = d.process.Process.Kill() // it may have exited
		_ = d.wait()
	}
	return nil
}
