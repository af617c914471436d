// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
)

func hasFixity(f *inode.File) bool { return f.Rule != nil && f.Rule.Fixity != "" }

// lacksDigest reports whether a copy that was made without a digest should get one.
func lacksDigest(f *inode.File, c *container.Copy) bool {
	return hasFixity(f) && c != nil && c.SHA256 == "" && c.Size == f.Size &&
		c.Size-destination.StoredBytes(c) <= inode.MaxDigestHoles
}

// wantsDigest reports whether the new copy of an item gets a digest. A repack keeps a digest even
// if the rule no longer asks for it.
func (it *item) wantsDigest() bool {
	return it.withData && (hasFixity(it.File) || it.Digest() != "") &&
		it.Size-it.layout.Bytes() <= inode.MaxDigestHoles
}

// addDigests completes the copies of the items that get only an entry. The digests reach the marks
// after the object with these entries, so an interrupted attempt is repeated.
func (r *round) addDigests(ctx context.Context) {
	var online, offline []*item
	for _, it := range r.items {
		c := it.CopyAt(r.to)
		if it.withData || !lacksDigest(it.File, c) {
			continue
		}
		r.awaitsFull = false // otherwise the data would be read again
		if c.SHA256 = it.Digest(); c.SHA256 != "" {
			continue
		}
		if it.Offline == 0 && !it.Differs() {
			online = append(online, it)
			continue
		}
		it.input, offline = c, append(offline, it)
	}
	env.Parallel(online, func(_ int, it *item) {
		if it.layout, it.err = r.inodes.Layout(it.File); it.err == nil {
			r.addDigest(ctx, nil, it)
		}
	})
	slices.SortFunc(offline, func(x, y *item) int { return destination.Compare(x.input, y.input) })
	from := r.destinations.NewFetcher()
	defer from.Close()
	for _, it := range offline {
		from.Announce(it.input)
	}
	for _, it := range offline {
		r.addDigest(ctx, from, it)
	}
}

// addDigest takes a digest only from bytes that have the checksum of the copy.
func (r *round) addDigest(ctx context.Context, from *destination.Fetcher, it *item) {
	d := inode.NewDigester(it.Size)
	if it.err = r.read(ctx, r.inodes, from, it, d); it.err == nil {
		it.CopyAt(r.to).SHA256 = d.Finish()
	}
}
