// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"errors"

	"scoutfs/base/invariants"
	"scoutfs/format"
)

// changed checks, in invariant builds, the blocks on the way to key after a
// change there. In trees of several blocks it does so for one
// change in 16, to keep such builds usable.
func (t *Tx) changed(root *format.BtreeRoot, key *format.Key) {
	if !invariants.Enabled {
		return
	}
	t.changes++
	if root.Height > 1 && t.changes%16 != 0 {
		return
	}
	if err := t.checkPath(root, key); err != nil {
		var ce *format.CorruptError
		invariants.Check(!errors.As(err, &ce), "btree: after a change at %v: %v", *key, err)
	}
}

// checkPath verifies the dirty blocks from the root to key, and the ranges of their keys.
func (t *Tx) checkPath(root *format.BtreeRoot, key *format.Key) error {
	s := span{hi: format.KeyMax}
	ref := root.Ref
	for level := int(root.Height) - 1; level >= 0; level-- {
		b, err := readNode(t.Cache, ref, level)
		if err != nil || !t.Writer.IsDirty(b) {
			if b != nil {
				b.Release()
			}
			return err
		}
		n := nodeOf(b)
		err = VerifyBlock(n[:])
		if err != nil {
			err = corrupt(t.Cache, ref, "%v", err)
		} else {
			err = n.checkSpan(t.Cache, ref, &s)
		}
		if err == nil && level > 0 {
			slot := n.ge(key)
			n.narrow(slot, &s)
			ref = *n.child(slot)
		}
		b.Release()
		if err != nil {
			return err
		}
	}
	return nil
}
