// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// receipt is the value of [inode.ImportXattr]. It says which entry an inode was made from, and lets
// a later run see what users have changed. Unlike a ledger, it survives a restore.
type receipt struct {
	place uint64 // a checksum of the source and the name
	print uint64 // the fingerprint of the item, see [listing.Item.Print]
	state uint64 // a checksum of the inode as the source has it; 0 while an import changes attributes

	// Receipts of release 0.4 lack the rest.
	class uint64 // see [listing.WholeObject]
	aspects
	others []uint64 // the places of further hard links
}

// maxOtherPlaces bounds a receipt. Only the ledger knows the names beyond it.
const maxOtherPlaces = 100

// aspects are the parts of the state of an inode that change apart from each other.
type aspects struct {
	size, version uint64
	uid, gid      uint64
	rights        uint64 // a checksum of the mode and the ACLs
	rest          uint64 // a checksum of the mtime and the other xattrs
}

func isACL(x container.Xattr) bool { return x.Name == maker.AccessACL || x.Name == maker.DefaultACL }

// withRights returns e with the mode and the ACLs of another entry.
func withRights(e container.Entry, of *container.Entry) container.Entry {
	e.Mode = e.Type() | of.Mode&0o7777
	e.Xattrs = slices.DeleteFunc(slices.Clone(e.Xattrs), isACL)
	for _, x := range of.Xattrs {
		if isACL(x) {
			e.Xattrs = append(e.Xattrs, x)
		}
	}
	return e
}

func aspectsOf(e *container.Entry) aspects {
	rest := withRights(container.Entry{Mode: e.Mode, Mtime: e.Mtime, Xattrs: e.Xattrs}, &container.Entry{})
	a := aspects{size: uint64(e.Size), version: e.Version, uid: uint64(e.UID), gid: uint64(e.GID), rest: stateOf(rest)}
	if e.Type() != unix.S_IFLNK {
		a.rights = stateOf(withRights(container.Entry{}, e))
	}
	return a
}

// stateOf changes with all that a user can do to an inode, apart from its names and its entries.
func stateOf(e container.Entry) uint64 {
	e.Target = "" // it cannot change
	if maker.IsDir(&e) {
		e.Mtime = container.Time{}
	}
	return listing.Print(&e, spill.Key(e.Version))
}

func (r *receipt) fields() []*uint64 {
	return []*uint64{&r.place, &r.print, &r.state, &r.class, &r.size, &r.version, &r.uid, &r.gid, &r.rights, &r.rest}
}

func (r *receipt) encode() []byte {
	b := make([]byte, 0, 128)
	for _, n := range r.fields() {
		b = append(strconv.AppendUint(b, *n, 16), ' ')
	}
	for _, n := range r.others {
		b = append(strconv.AppendUint(b, n, 16), ' ')
	}
	return b[:len(b)-1]
}

// decodeReceipt returns the zero receipt for a text that is none.
func decodeReceipt(value []byte) (r receipt) {
	fields := r.fields()
	for i, word := range strings.Fields(string(value)) {
		switch n, err := strconv.ParseUint(word, 16, 64); {
		case err != nil:
			return receipt{}
		case i < len(fields):
			*fields[i] = n
		default:
			r.others = append(r.others, n)
		}
	}
	return r
}

func placeOf(sourceName, name string) uint64 { return xxhash.Sum64String(sourceName + "/" + name) }

func (r *receipt) hasPlace(place uint64) bool {
	return r.place == place || slices.Contains(r.others, place)
}

// receiptOf returns the receipt of an item, whose attributes the volume stores as those of e.
func (b *pass) receiptOf(it *listing.Item, e *container.Entry) receipt {
	return receipt{
		place: placeOf(b.SourceName, string(it.Name)), print: it.Print, state: stateOf(*e), class: it.Class,
		aspects: aspectsOf(e),
	}
}

func (b *pass) setReceipt(ino format.Ino, r receipt) error {
	return b.env.Volume.SetHidden(ino, inode.ImportXattr, string(r.encode()), 0)
}

// storedReceipt returns the receipt of an inode that has got the attributes of given. It takes the
// rights and the xattrs from the volume, which may store them in another form. All else is the
// item's, so that what a user has chosen or is just writing still counts as a change.
func (b *pass) storedReceipt(it *listing.Item, given *container.Entry, ino format.Ino) (receipt, error) {
	h, err := b.examine(ino)
	if err != nil {
		return receipt{}, err
	}
	e := h.Entry
	if aspectsOf(given).rights != aspectsOf(&it.Entry).rights {
		e = withRights(e, &it.Entry)
	}
	e.UID = it.UID
	e.GID = it.GID
	e.Size = it.Size
	e.Version = it.Version
	return b.receiptOf(it, &e), nil
}

// holder is an inode of the volume. Its receipt is zero unless an import has made it.
type holder struct {
	*inode.File
	receipt
}

func (m *Importer) examine(ino format.Ino) (*holder, error) {
	f, err := m.inodes.WithXattrs(ino)
	if err != nil {
		return nil, err
	}
	return &holder{f, decodeReceipt(maker.XattrOf(&f.Entry, inode.ImportXattr))}, nil
}

// checkExists fails with ESTALE for an inode that is deleted, even if it is still open.
func checkExists(v env.Volume, ino format.Ino) error {
	if ino == 0 {
		return unix.ESTALE
	}
	st, err := v.Stat(ino)
	if err == nil && st.Nlink == 0 {
		return unix.ESTALE
	}
	return err
}

// living is examine that returns nil for a deleted inode.
func (m *Importer) living(ino format.Ino) (h *holder, err error) {
	if err = checkExists(m.env.Volume, ino); err == nil {
		h, err = m.examine(ino)
	}
	return h, env.IgnoreGone(err)
}

func (h *holder) isUntouched() bool {
	return h.state == stateOf(h.Entry) && !h.Retention && !h.IsPartial
}

// isLost reports whether a file has neither its data, nor a good copy or origin.
func (h *holder) isLost() bool { return h.Offline > 0 && h.State() == inode.Damaged }

// imported returns the aspects that an inode has got from the source, or zero if they are unknown.
func (h *holder) imported(it *listing.Item) aspects {
	now := aspectsOf(&h.Entry)
	switch {
	case h.place == 0:
		return aspects{}
	case h.state == 0: // an import has changed a part of the attributes
		now.size = h.size
		now.version = h.version
		return now
	case h.rest != 0:
		return h.aspects
	case h.isUntouched():
		return now
	}
	// A receipt of release 0.4 has only the state, which can confirm a guess.
	guess := withRights(h.Entry, &it.Entry)
	guess.UID = it.UID
	guess.GID = it.GID
	if stateOf(guess) != h.state {
		return aspects{}
	}
	return aspectsOf(&guess)
}

// hasOnlyNewAccess reports whether users have changed at most the owners, the mode and the ACLs.
func (h *holder) hasOnlyNewAccess(it *listing.Item) bool {
	was, now := h.imported(it), aspectsOf(&h.Entry)
	return was.size == now.size && was.version == now.version && was.rest == now.rest && !h.Retention && !h.IsPartial
}

// merged returns the attributes of an item with the owners and rights that users have given an
// inode.
func (h *holder) merged(it *listing.Item) *container.Entry {
	e, was, now := it.Entry, h.imported(it), aspectsOf(&h.Entry)
	if now.uid != was.uid {
		e.UID = h.UID
	}
	if now.gid != was.gid {
		e.GID = h.GID
	}
	if now.rights != was.rights && h.Type() == e.Type() {
		e = withRights(e, &h.Entry)
	}
	return &e
}
