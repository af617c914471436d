// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"fmt"
	"strconv"
	"strings"
)

// This file has the names of segmented copies. The data of such a copy is cut into segments,
// which are objects of their own and form a set. A further object, the head, has the tar headers
// and the index, and its ID names the set. See doc/design/archive.md#segments.

const (
	// SegmentPrefix starts the keys of segments.
	SegmentPrefix = "segments/"
	// HeadSuffix replaces .tar in the key of a head.
	HeadSuffix = ".head"

	infix = "-segments-"
	alias = "+segments"
)

// SegmentSet names the segments of a copy: RANDOM-SIZEk, and the suffix of a sparse copy.
type SegmentSet string

// NewSegmentSet returns a name for segments of a size, which is a multiple of 1 KiB.
func NewSegmentSet(random string, size int64, suffix string) SegmentSet {
	return SegmentSet(fmt.Sprintf("%s-%dk%s", random, size>>10, suffix))
}

// SetOf returns the set of a head, and "" for any other object.
func SetOf(object string) SegmentSet {
	if _, set, ok := strings.Cut(object, infix); ok && SegmentSet(set).Size() > 0 {
		return SegmentSet(set)
	}
	return ""
}

// Head returns the ID of a head of the set, from that of an ordinary object.
func (s SegmentSet) Head(id string) string { return id + infix + string(s) }

// Size returns the bytes of each segment but the last, and 0 if s is no valid name.
func (s SegmentSet) Size() int64 {
	_, rest, _ := strings.Cut(string(s), "-")
	digits, _, _ := strings.Cut(rest, "k")
	n, err := strconv.ParseUint(digits, 10, 40)
	if err != nil {
		return 0
	}
	return int64(n) << 10
}

// Count returns how many segments some bytes take. It is at least 1.
func (s SegmentSet) Count(bytes int64) int64 { return max(bytes-1, 0)/s.Size() + 1 }

// Prefix starts the keys of the set.
func (s SegmentSet) Prefix() string { return SegmentPrefix + string(s) + "." }

// Key returns the key of segment i, from 0. Keys sort by that number.
func (s SegmentSet) Key(i int64) string { return fmt.Sprintf("%s%012d", s.Prefix(), i) }

// ParseSegmentKey undoes [SegmentSet.Key], and returns "" for any other key.
func ParseSegmentKey(key string) (_ SegmentSet, i int64) {
	name, digits, _ := strings.Cut(strings.TrimPrefix(key, SegmentPrefix), ".")
	i, err := strconv.ParseInt(digits, 10, 64)
	if s := SegmentSet(name); err == nil && s.Size() > 0 && s.Key(i) == key {
		return s, i
	}
	return "", 0
}

// Alias returns the name that the destination of an object has in marks. The stored marks of heads
// have an alias since release 0.3.
func Alias(destination, object string) string {
	if SetOf(object) != "" {
		return destination + alias
	}
	return destination
}

// Unalias undoes [Alias]. Dumps and indexes of release 0.2 may have aliases too.
func Unalias(destination string) string { return strings.TrimSuffix(destination, alias) }
