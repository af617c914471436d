// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// treeMargin is the room that a part of a tree keeps for its last name and its end, in bytes.
const treeMargin = 32 << 10

// Tree describes a tree object, which is stored in parts. Each part is a whole tar file.
type Tree struct {
	ID    string // the ID of the first part
	Size  int64  // the size of the largest part
	Parts int    `json:",omitempty"` // 0 for the single object of a release up to 0.4
}

func partName(nr int) string { return fmt.Sprintf("-p%06d", nr) }

func (t Tree) part(nr int) string { return strings.Replace(t.ID, partName(0), partName(nr), 1) }

// IDs is the sequence of the IDs of all parts.
func (t Tree) IDs(yield func(string) bool) {
	for nr := range max(t.Parts, 1) {
		if t.ID == "" || !yield(t.part(nr)) {
			return
		}
	}
}

// treeWriter writes names, and starts a new object whenever one has the size of the policy.
type treeWriter struct {
	*objectTree
	store destination.Store
	tree  Tree

	// These describe the present part. out is nil between two parts.
	at  destination.Place
	out *container.Writer
	sum *xxhash.Digest
	end func(error) error
}

func (w *treeWriter) begin(ctx context.Context) error {
	w.at = destination.Place{Destination: w.to, Object: w.tree.part(w.tree.Parts)}
	if err := w.announce(w.at); err != nil {
		return err
	}
	w.tree.Parts++
	var body io.Writer
	body, w.end = w.store.Create(ctx, destination.ObjectKey(w.at.Object), -1)
	w.sum = xxhash.New()
	w.out = w.newWriter(io.MultiWriter(w.sum, body), w.at)
	return nil
}

func (w *treeWriter) add(ctx context.Context, e *container.Entry) error {
	if size := w.out.Size(); size > treeMargin && size > w.limitsFor(w.to).size-treeMargin {
		if err := w.finish(ctx, nil); err != nil {
			return err
		}
		if err := w.begin(ctx); err != nil {
			return err
		}
	}
	return w.out.AddNames(e)
}

// finish stores the present part if it gets nil, and otherwise drops it.
func (w *treeWriter) finish(ctx context.Context, err error) error {
	if w.out == nil {
		return err
	}
	if err == nil {
		err = w.out.Close()
	}
	w.tree.Size = max(w.tree.Size, w.out.Size())
	w.out = nil
	if err := w.end(err); err != nil {
		return err
	}
	if _, err := w.destinations.RecordSizes(ctx, w.store, w.at); err != nil || w.store.Traits().TrustsUploads {
		return err
	}
	key := destination.ObjectKey(w.at.Object)
	body, done, err := w.store.Open(ctx, key, 0, -1)
	if err != nil {
		return env.Ignore(err, objects.ErrCold)
	}
	defer done()
	read := xxhash.New()
	if _, err = io.Copy(read, body); err == nil && read.Sum64() != w.sum.Sum64() {
		err = container.ErrDamaged
	}
	return env.Wrap(err, "read back %s from %v", key, w.store)
}

// discard deletes an unfinished tree, which may have filled the destination. A repack makes up for
// a failure.
func (w *treeWriter) discard(ctx context.Context) {
	s, err := w.destinations.Hasty().Store(ctx, w.to)
	for id := range w.tree.IDs {
		if err == nil {
			err = s.Delete(ctx, destination.ObjectKey(id))
		}
	}
}
