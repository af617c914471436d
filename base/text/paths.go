// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"syscall"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	maxPathList = 512 << 20 // bytes of memory, with pathCost for each entry
	pathCost    = 32
)

var errLongPath = fmt.Errorf("it is longer than a path can be: separate the paths by newlines or zero bytes: %w",
	Explained(syscall.ENAMETOOLONG))

// ReadPaths reads a list of paths, and leaves out empty entries. If a zero byte follows the first
// path, it separates all of them. Otherwise each is a line that ends with LF or CRLF. The list may
// have a byte order mark, including that of UTF-16. No other character has a meaning.
func ReadPaths(r io.Reader) (paths []string, _ error) {
	in := bufio.NewReaderSize(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), syscall.PathMax+2)
	separator := byte('\n')
	if start, _ := in.Peek(in.Size()); bytes.IndexByte(start, 0) >= 0 { // a failed read fails again below
		separator = 0
	}
	for nr, size := 1, 0; ; nr++ {
		entry, err := in.ReadSlice(separator)
		if err == bufio.ErrBufferFull {
			err = errLongPath
		}
		if err != nil && err != io.EOF {
			return nil, fmt.Errorf("entry %d: %w", nr, err)
		}
		size += len(entry) + pathCost
		if size > maxPathList {
			return nil, TooLargeError(maxPathList)
		}
		entry = bytes.TrimSuffix(entry, []byte{separator})
		if separator != 0 {
			entry = bytes.TrimSuffix(entry, []byte("\r"))
		}
		if len(entry) > 0 {
			paths = append(paths, string(entry))
		}
		if err == io.EOF {
			return paths, nil
		}
	}
}
