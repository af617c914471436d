// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"scoutfs/base/text"
)

func TestReadPaths(t *testing.T) {
	longest := strings.Repeat("x", syscall.PathMax-1)
	for list, want := range map[string][]string{
		"":                                     nil,
		"a\n\n b \n#c":                         {"a", " b ", "#c"},
		"a\r\n\r\n-b\r\n":                      {"a", "-b"},
		"a\nb\r\x00\xff\x00":                   {"a\nb\r", "\xff"},
		"\xef\xbb\xbfa\r\n":                    {"a"},
		"\xff\xfea\x00\r\x00\n\x00b\x00":       {"a", "b"},
		longest + "\r\n" + longest + "\r\n":    {longest, longest},
		longest + "\x00" + longest + "\x00a\n": {longest, longest, "a\n"},
	} {
		got, err := text.ReadPaths(iotest.HalfReader(strings.NewReader(list)))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%.40q: %.40q, %v", list, got, err)
		}
	}
}

// repeated is an endless input.
type repeated byte

func (r repeated) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r)
	}
	return len(b), nil
}

func TestReadPathsRefuses(t *testing.T) {
	for in, want := range map[io.Reader]error{
		repeated('x'): syscall.ENAMETOOLONG,
		repeated(0):   syscall.EFBIG,
		io.MultiReader(strings.NewReader("a\nb\nc"), iotest.ErrReader(syscall.EIO)): syscall.EIO,
	} {
		if got, err := text.ReadPaths(in); got != nil || !errors.Is(err, want) {
			t.Errorf("%q, %v; want %v", got, err, want)
		}
	}
}
