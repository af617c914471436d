// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// tagged is what the name of an xattr says.
type tagged struct {
	set   format.Tags
	total [3]uint64 // totl: a, b, c
	major uint8     // indx
	minor uint64
}

// parseTagged checks and decodes a name. EINVAL if its tags are wrong.
func parseTagged(name string) (t tagged, err error) {
	var ok bool
	if t.set, ok = format.ParseTags(name); !ok {
		return t, syscall.EINVAL
	}
	if t.set&format.TagTotl != 0 {
		if t.total, ok = format.ParseTotlName(name); !ok {
			return t, syscall.EINVAL
		}
	}
	if t.set&format.TagIndx != 0 {
		if t.major, t.minor, ok = format.ParseIndxName(name); !ok {
			return t, syscall.EINVAL
		}
	}
	return t, nil
}

// checkValue refuses values that the tags do not allow.
func (t *tagged) checkValue(val []byte) error {
	if t.set&format.TagTotl != 0 {
		if _, ok := format.ParseNumber(val); !ok {
			return syscall.EINVAL
		}
	}
	if t.set&format.TagIndx != 0 && len(val) > 0 {
		return syscall.EINVAL
	}
	return nil
}

// totlValue decodes the stored value of a totl xattr, which always is in the
// first part.
func totlValue(val []byte, valLen int) (uint64, error) {
	n, ok := format.ParseNumber(val)
	if !ok || len(val) != valLen {
		return 0, corrupt("value of a totl xattr of %d bytes", valLen)
	}
	return n, nil
}

// tagEffects changes what hangs on an xattr's tags after it was created,
// replaced (existed) or removed. oldTotal is the value that a totl xattr had.
// See doc/reference/interfaces.md#xattr-tags.
func (o *op) tagEffects(s *inodeEdit, x *xattrChange, id uint64, existed bool, oldTotal uint64) error {
	t, gone := &x.tags, x.val == nil
	if t.set&format.TagSrch != 0 && existed == gone {
		e := format.SrchEntry{Hash: format.Hash64(x.name), Ino: s.ino, ID: id}
		if err := o.tx.AddSrch(e); err != nil {
			return err
		}
	}
	if t.set&format.TagTotl != 0 {
		total, count := -oldTotal, uint64(0)
		if existed {
			count--
		}
		if !gone {
			n, _ := format.ParseNumber(x.val)
			total, count = total+n, count+1
		}
		if total != 0 || count != 0 {
			key := format.KeyTotl(t.total[0], t.total[1], t.total[2])
			if err := o.tx.Delta(x.totl, &key, total, count); err != nil {
				return err
			}
			o.projects.noteTotal(t.total, total, count)
		}
	}
	if t.set&format.TagIndx != 0 {
		key := format.KeyXattrIndex(t.major, t.minor, s.ino, id)
		if gone {
			return o.tx.DeleteForce(x.index, &key, s.lk)
		}
		return o.tx.CreateForce(x.index, &key, nil, s.lk)
	}
	return nil
}

// deleteXattr removes the first xattr of an inode that is being deleted, in a transaction of
// its own with what hangs on its tags. found is false if there is none.
// See doc/reference/semantics.md#deletion.
func (o *op) deleteXattr(s *inodeEdit) (found bool, err error) {
	if s.in.NextXattrID == 0 {
		return false, nil // it never had one
	}
	key := format.KeyXattr(s.ino, 0, 0, 0)
	last := key
	last.Second, last.Third, last.Fourth = format.MaxKeyU64, format.MaxKeyU64, 255
	n, err := o.v.engine.Next(&o.wait, s.lk, &key, &last, o.buf[:])
	if notFound(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, o.deleteParts(s, key, o.buf[:min(n, len(o.buf))])
}

// deleteParts removes the xattr whose first remaining part is given. If that
// is not part 0 the tags have had their effect.
func (o *op) deleteParts(s *inodeEdit, key format.Key, val []byte) error {
	x := xattrChange{}
	var id, oldTotal uint64
	if key.Fourth == 0 {
		h, name, v, ok := format.ParseXattr(val)
		if !ok {
			return corrupt("xattr item %v of %d bytes", key, len(val))
		}
		x.name, id = string(name), key.Third
		if t, err := parseTagged(x.name); err == nil {
			x.tags = t
		}
		if x.tags.set&format.TagTotl != 0 {
			var err error
			if oldTotal, err = totlValue(v, int(h.ValLen)); err != nil {
				return err
			}
		}
	}
	n := o.nlocks
	defer o.releaseFrom(n)
	if err := o.lockTags(&x); err != nil {
		return err
	}
	return o.changeDead(s, func() error {
		if x.tags.set != 0 {
			if err := o.tagEffects(s, &x, id, true, oldTotal); err != nil {
				return err
			}
		}
		return o.deletePartItems(s.lk, key)
	})
}

// deletePartItems removes the item of key and those of the parts that follow it.
func (o *op) deletePartItems(lk *lock.Lock, key format.Key) error {
	for {
		if err := o.tx.Delete(lk, &key); err != nil {
			return err
		}
		last := key
		last.Fourth = 255
		if key.Fourth == 255 {
			return nil
		}
		key.Fourth++
		_, err := o.v.engine.Next(&o.wait, lk, &key, &last, o.buf[:0])
		if notFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
