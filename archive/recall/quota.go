// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// totalsLag is how long it takes at most until totals show a change. See
// doc/reference/semantics.md#quota.
const totalsLag = 20 * time.Second

// quotaLedger applies the volume's quota rules on online bytes to recalls, which the volume does
// not check. Totals lag, and a recall is fast, so it adds what this process has staged meanwhile.
type quotaLedger struct {
	env *env.Env

	lock     env.Lock               // guards the rest
	rules    []format.QuotaRule     // the greatest first
	read     time.Time              // when the rules were last read
	accounts map[[3]uint64]*account // keyed by total
}

func newQuotaLedger(e *env.Env) *quotaLedger {
	return &quotaLedger{env: e, lock: env.NewLock(1), accounts: make(map[[3]uint64]*account)}
}

type account struct {
	used   int64
	recent map[int64]int64 // bytes by second
}

// charge counts bytes of a file as online for its owners, or fails with EDQUOT. undo takes that
// back.
func (q *quotaLedger) charge(f *inode.File, bytes int64) (undo func(), err error) {
	return q.chargeMany(requested)(f, bytes)
}

// purpose says why a file is recalled.
type purpose int

const (
	requested purpose = iota
	unasked           // such files may fill only half of a quota, so that there is room for those that are needed
)

// chargeMany returns [quotaLedger.charge] for the files of a batch. It reads each total once.
func (q *quotaLedger) chargeMany(p purpose) func(*inode.File, int64) (undo func(), _ error) {
	known := make(map[[3]uint64]*account)
	return func(f *inode.File, bytes int64) (func(), error) { return q.chargeKnown(f, bytes, p, known) }
}

func (q *quotaLedger) chargeKnown(f *inode.File, bytes int64, p purpose,
	known map[[3]uint64]*account) (undo func(), err error) {
	defer q.lock.Acquire()()
	if time.Since(q.read) > time.Second {
		if q.rules, err = q.env.Volume.QuotaRules(); env.Ignore(err, unix.EOPNOTSUPP) != nil {
			return nil, err
		}
		slices.SortFunc(q.rules, func(x, y format.QuotaRule) int { return y.Compare(&x) })
		q.read = time.Now()
	}
	var accounts []*account
	for i, id := range f.Owners() {
		name := [3]uint64{inode.OnlineTotal, uint64(i + 1), id}
		n := slices.IndexFunc(q.rules, func(r format.QuotaRule) bool { return limits(&r, name) })
		if n < 0 {
			continue
		}
		acc, limit := known[name], q.rules[n].Limit
		if acc == nil {
			if acc, err = q.account(name); err != nil {
				return nil, err
			}
			known[name] = acc
		}
		if p == unasked {
			limit /= 2
		}
		if uint64(acc.used)+uint64(bytes) > limit {
			return nil, fmt.Errorf("%s %d would have more than %d bytes online: release other files: %w",
				policy.Owners[i], id, limit, unix.EDQUOT)
		}
		accounts = append(accounts, acc)
	}
	now := time.Now().Unix()
	add := func(n int64) {
		for _, acc := range accounts {
			acc.used, acc.recent[now] = max(acc.used+n, 0), acc.recent[now]+n
		}
	}
	add(bytes)
	return func() {
		defer q.lock.Acquire()()
		add(-bytes)
	}, nil
}

// limits reports whether a rule limits the sum of an owner's total.
func limits(r *format.QuotaRule, name [3]uint64) bool {
	return r.Op == format.QuotaOpData && r.RuleFlags == 0 && r.NameSource == [3]uint8{2: uint8(name[1])} &&
		r.NameVal[0] == name[0] && r.NameVal[1] == name[1] &&
		(r.NameFlags[2]&format.QuotaSelect == 0 || r.NameVal[2] == name[2])
}

func (q *quotaLedger) account(name [3]uint64) (*account, error) {
	list, err := q.env.Volume.Totals(name, 1)
	var total, recent int64
	if len(list) > 0 && list[0].Name == name {
		total = int64(list[0].Total)
	}
	if q.accounts[name] == nil {
		q.accounts[name] = &account{recent: make(map[int64]int64)}
	}
	acc := q.accounts[name]
	maps.DeleteFunc(acc.recent, func(at, _ int64) bool { return time.Since(time.Unix(at, 0)) > totalsLag })
	for _, n := range acc.recent {
		recent += n
	}
	acc.used = min(max(acc.used, total), total+recent) // the total has none, some or all of the recent bytes
	return acc, err
}
