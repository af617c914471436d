// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
)

// By is a way to group files.
type By uint8

// Ways to group files.
const (
	User By = iota
	Group
	Project
	Age
	Size
	State
	Dir
)

var byNames = []string{"user", "group", "project", "age", "size", "state", "dir"}

// String returns the word for --by.
func (b By) String() string { return byNames[b] }

// Set implements a flag.
func (b *By) Set(word string) error { return choose(b, word, byNames) }

// Type implements a flag.
func (*By) Type() string { return "KEY" }

// Time is the time of an inode from which its age counts.
type Time uint8

// Times of an inode.
const (
	Mtime Time = iota
	Atime
	Ctime
)

var timeNames = []string{"mtime", "atime", "ctime"}

// String returns the word for --time.
func (t Time) String() string { return timeNames[t] }

// Set implements a flag.
func (t *Time) Set(word string) error { return choose(t, word, timeNames) }

// Type implements a flag.
func (*Time) Type() string { return "TIME" }

func choose[T ~uint8](value *T, word string, words []string) error {
	i := slices.Index(words, word)
	if i < 0 {
		return fmt.Errorf("give one of %s: %w", strings.Join(words, ", "), syscall.EINVAL)
	}
	*value = T(i)
	return nil
}

// Options of [Print] and [WritePage].
type Options struct {
	By    By
	Depth int // the depth of the deepest directories with a sum of their own; a root has depth 0
	Time  Time
	JSON  bool
	Human bool   // amounts with a unit
	Path  string // the only path or device that the command was given, for the title of a page

	memory int // the bytes that the tally may use; 0 is the default
	dirs   int // the most directories on a page; 0 is the default
}

// class is a range of ages or sizes. It begins at the limit of the class before.
type class struct {
	limit      uint64 // seconds or bytes; 0: none
	name, text string // programs get the name, and the page shows the text
}

const day = 24 * 60 * 60

var ages = []class{
	{day, "0-1d", "under a day"},
	{7 * day, "1d-7d", "1 to 7 days"},
	{30 * day, "7d-30d", "7 to 30 days"},
	{90 * day, "30d-90d", "30 to 90 days"},
	{365 * day, "90d-1y", "90 days to a year"},
	{3 * 365 * day, "1y-3y", "1 to 3 years"},
	{10 * 365 * day, "3y-10y", "3 to 10 years"},
	{0, "10y-", "10 years and more"},
}

// sizes are those of regular files. The last class has all other inodes.
var sizes = []class{
	{1, "0", "empty"},
	{4 << 10, "1-4K", "under 4 KiB"},
	{64 << 10, "4K-64K", "4 to 64 KiB"},
	{1 << 20, "64K-1M", "64 KiB to 1 MiB"},
	{16 << 20, "1M-16M", "1 to 16 MiB"},
	{1 << 30, "16M-1G", "16 MiB to 1 GiB"},
	{16 << 30, "1G-16G", "1 to 16 GiB"},
	{1 << 40, "16G-1T", "16 GiB to 1 TiB"},
	{0, "1T-", "1 TiB and more"},
	{0, other, "not a regular file"},
}

// other is the state and the size of an inode that has none.
const other = "other"

func classOf(classes []class, n uint64) uint64 {
	i := 0
	for classes[i].limit != 0 && n >= classes[i].limit {
		i++
	}
	return uint64(i)
}
