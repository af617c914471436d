// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package source

import (
	"net/url"
	"strings"

	"scoutfs/archive/container"
)

// An imported file records where its data is as a [container.Copy], its origin. So recalls, dumps
// and restores treat the origin like any other copy. No destination can have its name, so nothing
// that writes or deletes ever finds a store for it.

// Prefix and the name of a source are the destination of an origin.
const Prefix = "source:"

// Is reports whether the destination of a copy is a source.
func Is(destination string) bool { return strings.HasPrefix(destination, Prefix) }

// Name returns the name that the policy has for such a destination.
func Name(destination string) string { return strings.TrimPrefix(destination, Prefix) }

// LacksSum reports whether a copy is an origin that was never read in full.
func LacksSum(c *container.Copy) bool { return c.Sum == 0 && Is(c.Destination) }

// Forms of the data of an origin, other than the plain bytes from its offset on.
const (
	SparseFile   = "file" + container.SparseSuffix // a [Tree] knows its holes
	SparseMember = "tar" + container.SparseSuffix  // the offset is that of its tar headers
)

// Locator is what an origin has in place of the ID of an object.
type Locator struct{ Position, Key, Stamp, Form string }

// String returns a text without spaces. Such texts sort by position, and before all IDs, so that an
// origin counts as the oldest copy.
func (l Locator) String() string {
	return "/" + escape(l.Position) + "," + escape(l.Key) + "," + escape(l.Stamp) + "," + l.Form
}

// escape also keeps a key from looking like the ID of a segmented copy.
func escape(s string) string {
	return strings.ReplaceAll(strings.ReplaceAll(url.PathEscape(s), "%2F", "/"), "-segments", "%2Dsegments")
}

// Locate undoes [Locator.String]. A damaged text gives a locator that no object fits.
func Locate(object string) Locator {
	var parts [4]string
	for i, part := range strings.SplitN(strings.TrimPrefix(object, "/"), ",", len(parts)) {
		parts[i], _ = url.PathUnescape(part)
	}
	return Locator{parts[0], parts[1], parts[2], parts[3]}
}

// Medium returns the name of the cartridge, or "".
func (l Locator) Medium() string { return l.Position[:max(strings.IndexByte(l.Position, ':'), 0)] }
