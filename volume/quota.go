// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// quotaFresh is how long the answer to a check is used again.
// See doc/reference/semantics.md#quota.
const quotaFresh = 5 * time.Second

// maxQuotaAnswers is how many answers are kept.
const maxQuotaAnswers = 10000

// quotaSet is all quota rules at a time, and the answers that they gave. A mount keeps it
// until its lock on the rules is taken away or it changes a rule itself.
type quotaSet struct {
	rules []format.QuotaRule // the greatest first
	known bool               // they were read

	projects map[uint64]format.ProjectLimits // the limits of projects, which apply in addition to rules

	mu      sync.Mutex
	answers map[quotaUse]quotaAnswer // guarded by mu
}

// quotaUse is an operation that quotas limit, and the ids that it counts for.
type quotaUse struct {
	op   uint8
	attr format.QuotaOwners
}

type quotaAnswer struct {
	over  bool
	until time.Time
}

func useOf(op uint8, proj uint64, uid, gid uint32) quotaUse {
	return quotaUse{
		op:   op,
		attr: format.QuotaOwners{format.QuotaProj: proj, format.QuotaUID: uint64(uid), format.QuotaGID: uint64(gid)},
	}
}

// quotaRules returns the rules that hold until the operation ends: a change of the rules waits
// for it. It returns nil if there are none. The inodes of the operation are locked.
func (o *op) quotaRules() (*quotaSet, error) {
	if o.v.vers < 2 {
		return nil, nil
	}
	lk, err := o.acquire(lock.Quota(), format.LockRead)
	if err != nil {
		return nil, err
	}
	set := o.v.quota.Load()
	if set == nil || !set.known {
		if set, err = o.loadQuota(lk); err != nil {
			return nil, err
		}
	}
	o.projects.useRules(set)
	if len(set.rules) == 0 {
		return nil, nil
	}
	return set, nil
}

// loadQuota reads the rules. They are kept unless one was changed here meanwhile.
func (o *op) loadQuota(lk *lock.Lock) (*quotaSet, error) {
	reading, set := new(quotaSet), &quotaSet{known: true, answers: make(map[quotaUse]quotaAnswer)}
	o.v.quota.Store(reading)
	err := o.eachRule(lk, format.KeyQuota(0, 0), format.MaxKeyU64,
		func(_ *format.Key, r *format.QuotaRule) (bool, error) {
			switch {
			case r.Op > format.QuotaOpData: // the original stores it, and it counts nothing
			case !r.Valid():
				return false, corrupt("quota rule %016x is not valid: delete it", r.Hash())
			default:
				set.rules = append(set.rules, *r)
			}
			return true, nil
		})
	if err != nil {
		return nil, err
	}
	set.projects, set.rules = format.SplitQuotaRules(set.rules)
	slices.SortFunc(set.rules, func(a, b format.QuotaRule) int { return b.Compare(&a) })
	o.v.quota.CompareAndSwap(reading, set)
	return set, nil
}

// eachRule calls fn with the rules from a key on, up to those of hash last, until it
// returns false.
func (o *op) eachRule(
	lk *lock.Lock, key format.Key, last uint64, fn func(k *format.Key, r *format.QuotaRule) (bool, error),
) error {
	end := format.KeyQuota(last, format.MaxKeyU64-1) // leaves a number for the position behind the last rule
	for {
		n, err := o.v.engine.Next(&o.wait, lk, &key, &end, o.buf[:])
		if notFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		r, ok := format.Load[format.QuotaRule](o.buf[:min(n, len(o.buf))])
		if !ok {
			return corrupt("quota rule %016x has %d bytes", key.Second, n)
		}
		if more, err := fn(&key, &r); err != nil || !more {
			return err
		}
		key.Fourth = 1
		if !key.Less(&end) {
			return nil
		}
	}
}

// mayCreate checks the quota for a new inode in a directory, and perhaps for its first write.
// See doc/reference/semantics.md#quota.
func (o *op) mayCreate(dir *inodeEdit, withData bool) error {
	set, err := o.quotaRules()
	if set == nil || err != nil {
		return err
	}
	if err := o.readInode(dir.lk, dir.ino, &dir.in); err != nil {
		return err
	}
	gid := o.c.GID
	if dir.in.Mode&modeSGID != 0 {
		gid = dir.in.GID
	}
	if err := o.checkQuota(set, useOf(format.QuotaOpInode, dir.in.Proj, o.c.UID, gid)); err != nil || !withData {
		return err
	}
	return o.checkQuota(set, useOf(format.QuotaOpData, dir.in.Proj, o.c.UID, gid))
}

// mayWrite checks the quota for data of a file, once for each call.
func (o *op) mayWrite(in *format.Inode) error {
	set, err := o.quotaRules()
	if set == nil || err != nil {
		return err
	}
	return o.checkQuota(set, useOf(format.QuotaOpData, in.Proj, in.UID, in.GID))
}

// checkQuota fails with EDQUOT if a rule that applies to a user says so.
// See doc/reference/semantics.md#quota.
func (o *op) checkQuota(set *quotaSet, u quotaUse) error {
	set.mu.Lock()
	a, ok := set.answers[u]
	set.mu.Unlock()
	if now := time.Now(); !ok || !now.Before(a.until) {
		over, err := o.v.overQuota(set.rules, &u)
		if err != nil {
			return err
		}
		a = quotaAnswer{over: over, until: now.Add(quotaFresh)}
		set.mu.Lock()
		if len(set.answers) >= maxQuotaAnswers {
			clear(set.answers)
		}
		set.answers[u] = a
		set.mu.Unlock()
	}
	if a.over {
		return syscall.EDQUOT
	}
	return nil
}

// overQuota compares the total of each rule that applies with its limit.
func (v *Volume) overQuota(rules []format.QuotaRule, u *quotaUse) (bool, error) {
	for r, name := range format.ApplyingRules(rules, &u.attr) {
		if r.Op != u.op {
			continue
		}
		key := format.KeyTotl(name[0], name[1], name[2])
		var total [1]txn.WeakItem
		v.prepareWeakRead()
		n, err := v.weak.Read(&key, &key, total[:])
		if err != nil {
			return false, err
		}
		used := total[0].Totl.Total
		if r.RuleFlags&format.QuotaCount != 0 {
			used = total[0].Totl.Count
		}
		if n > 0 && used >= r.Limit {
			return true, nil
		}
	}
	return false, nil
}

// AddQuotaRule adds a rule for all mounts, and waits for what they do under the old ones.
// EEXIST if there is the same one, EINVAL if it cannot be, EOPNOTSUPP with format version 1.
func (v *Volume) AddQuotaRule(c *Caller, r format.QuotaRule) error {
	if v.vers >= 2 && !r.Valid() {
		return syscall.EINVAL
	}
	return v.changeQuota(c, txn.Allocating, &r, func(o *op, lk *lock.Lock, key *format.Key, found bool) error {
		if found {
			return syscall.EEXIST
		}
		return o.tx.Create(lk, key, format.Bytes(&r))
	})
}

// DeleteQuotaRule removes the rule that is the same in everything. ENOENT if there is none,
// otherwise as [Volume.AddQuotaRule].
func (v *Volume) DeleteQuotaRule(c *Caller, r format.QuotaRule) error {
	return v.changeQuota(c, txn.Freeing, &r, func(o *op, lk *lock.Lock, key *format.Key, found bool) error {
		if !found {
			return syscall.ENOENT
		}
		return o.tx.Delete(lk, key)
	})
}

// changeQuota calls fn in a transaction. key is that of the rule if it was found, otherwise an
// unused one.
func (v *Volume) changeQuota(
	c *Caller, kind txn.Kind, r *format.QuotaRule, fn func(o *op, lk *lock.Lock, key *format.Key, found bool) error,
) error {
	if v.vers < 2 {
		return syscall.EOPNOTSUPP
	}
	*r = r.Clean()
	o := v.start(c)
	defer o.end()
	lk, err := o.acquire(lock.Quota(), format.LockWrite)
	if err != nil {
		return err
	}
	defer v.DropQuota() // runs before the lock is released
	return o.changeItems(kind, func() error {
		hash, found, free := r.Hash(), false, uint64(0)
		err := o.eachRule(lk, format.KeyQuota(hash, 0), hash, func(k *format.Key, old *format.QuotaRule) (bool, error) {
			found, free = old.Clean() == *r, k.Third+1
			return !found, nil
		})
		if err != nil {
			return err
		}
		if found {
			free--
		}
		key := format.KeyQuota(hash, free)
		return fn(o, lk, &key, found)
	})
}

// QuotaRules returns up to limit rules in the order in which they are stored, from a
// position on, and the position behind them. The first one is the zero value.
func (v *Volume) QuotaRules(
	c *Caller, from [2]uint64, limit int,
) (rules []format.QuotaRule, next [2]uint64, err error) {
	if v.vers < 2 {
		return nil, from, syscall.EOPNOTSUPP
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.acquire(lock.Quota(), format.LockRead)
	if err != nil {
		return nil, from, err
	}
	next = from
	err = o.eachRule(lk, format.KeyQuota(from[0], from[1]), format.MaxKeyU64,
		func(k *format.Key, r *format.QuotaRule) (bool, error) {
			rules = append(rules, *r)
			next = [2]uint64{k.Second, k.Third + 1}
			return len(rules) < limit, nil
		})
	return rules, next, err
}

// DropQuota makes the next checks read rules and totals again.
func (v *Volume) DropQuota() { v.quota.Store(nil) }
