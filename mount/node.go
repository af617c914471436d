// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"bytes"
	"encoding/json"
	"io"
	"io/fs"
	"strings"

	"scoutfs/base/text"
)

// Node is a file or directory of the status tree. Its functions may be called concurrently, until
// shortly after the mount has ended, and must be called anew for each open file or listing.
type Node struct {
	Name string
	Mode fs.FileMode // fs.ModeDir for a directory, and permission bits

	// Read returns the whole content. Nil for directories.
	Read func() ([]byte, error)
	// Write gets the data of one write call. Nil: the file is read-only. Errors carry the errno
	// of the write.
	Write func([]byte) error
	// Children returns a directory's entries, newly made. Nil for files.
	Children func() []*Node
}

// Child returns the entry of a directory with a name, or nil.
func (n *Node) Child(name string) *Node {
	if n.Children == nil {
		return nil
	}
	for _, c := range n.Children() {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// Find follows a path of names separated by slashes. It returns nil if there is no such node.
func (n *Node) Find(path string) *Node {
	for name := range strings.SplitSeq(path, "/") {
		if n = n.Child(name); n == nil {
			return nil
		}
	}
	return n
}

func dir(name string, children ...*Node) *Node {
	return dynamicDir(name, func() []*Node { return children })
}

func dynamicDir(name string, children func() []*Node) *Node {
	return &Node{Name: name, Mode: fs.ModeDir | 0o755, Children: children}
}

// file is a read-only file whose content is made when it is read.
func file(name string, content func() string) *Node {
	return &Node{Name: name, Mode: 0o444, Read: func() ([]byte, error) { return []byte(content()), nil }}
}

func (n *Node) writable(write func([]byte) error) *Node {
	n.Mode, n.Write = n.Mode|0o200, write
	return n
}

// dump is a file of the debug tree with the output of print.
func dump(name string, print func(io.Writer) error) *Node {
	return &Node{Name: name, Mode: 0o400, Read: func() ([]byte, error) {
		var b bytes.Buffer
		err := print(&b)
		return b.Bytes(), err
	}}
}

// JSONNode is a file for all users with the JSON of a value, which is made when the file is read.
func JSONNode(name string, value func() any) *Node {
	return &Node{Name: name, Mode: 0o444, Read: func() ([]byte, error) {
		b, err := json.Marshal(value())
		return []byte(text.Safe(string(b)) + "\n"), err
	}}
}
