// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"errors"
	"maps"
	"math"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/txn"
)

// A mount reads the total of a project while it holds its transaction open. The total then has all
// earlier transactions of the mount and nothing of the open one, whose changes the ledger knows. So
// a single mount keeps a limit exactly. It cannot see the open transactions of other mounts.
// Therefore each mount takes only a share of the room before it commits and reads the total again.
// See doc/reference/semantics.md#project-limits.

const (
	ledgerFresh = time.Second // how long a total is used
	roomShares  = 16
	maxAccounts = 4096        // beyond these, accounts without open changes are dropped
	overdraft   = 16 << 20    // bytes; see [op.mayOverdraw]
	freeingWait = time.Second // how long a call at a limit waits for this mount's deletions
)

// resource is what a project's limit is about.
type resource uint8

const (
	projectBytes resource = iota
	projectInodes
	projectTotal // online and offline bytes
	resources
)

// The amount in which a resource is given out, and the smallest share of it.
var (
	resourceUnit = [...]int64{projectBytes: format.SmallSize, projectInodes: 1, projectTotal: format.SmallSize}
	leastShare   = [...]int64{
		projectBytes: maxStep * format.SmallSize, projectInodes: 64, projectTotal: maxStep * format.SmallSize,
	}
)

// errShareSpent makes a change commit and start again.
var errShareSpent = errors.New("volume: the mount has to commit its use of a project first")

type accountKey struct {
	id uint64
	of resource
}

// account is what a mount knows about the use of one resource by one project.
type account struct {
	committed int64     // the total of all mounts when it was read, plus this mount's commits since
	read      time.Time // the time at which that total was read
	seq       uint64
	open      int64 // the changes of transaction seq
	reserved  int64 // the amount that running changes have reserved
	taken     int64 // how much of its share this mount has used
	ceiling   int64 // the limit of the calls that overdraw; 0 until one has found no room
}

// raise returns the limit for a call that overdraws. It stays the same until there is room again.
func (a *account) raise(limit int64) int64 {
	if a.ceiling == 0 {
		a.ceiling = a.used() + overdraft
	}
	return max(a.ceiling, limit+overdraft)
}

func (a *account) used() int64 { return a.committed + a.open + a.reserved }

type ledger struct {
	mu       syncs.Mutex             // held while a total is read
	accounts map[accountKey]*account // guarded by mu
}

// charge is what one change has reserved of an account, and what it has really added.
type charge struct {
	accountKey
	reserved, added int64
}

// account returns an account for a caller that holds transaction seq.
// The caller holds l.mu.
func (l *ledger) account(key accountKey, seq uint64) *account {
	a := l.accounts[key]
	if a == nil {
		if l.accounts == nil {
			l.accounts = make(map[accountKey]*account)
		}
		if len(l.accounts)%maxAccounts == 0 {
			maps.DeleteFunc(l.accounts, func(_ accountKey, a *account) bool { return a.seq != seq })
		}
		a = new(account)
		l.accounts[key] = a
	}
	if a.seq != seq {
		a.committed, a.open, a.seq = a.committed+a.open, 0, seq
	}
	return a
}

// committedUse reads what all mounts have committed for a project.
func (v *Volume) committedUse(id uint64) (use [resources]int64, err error) {
	var totals [2]txn.WeakItem
	v.weak.Drop()
	defer v.weak.Drop() // this state lacks what records have made durable, which other readers need
	for i, name := range [...][3]uint64{format.ProjectUsageTotal(id), format.ProjectOfflineTotal(id)} {
		key := format.KeyTotl(name[0], name[1], name[2])
		n, err := v.weak.Read(&key, &key, totals[i:i+1])
		if err != nil {
			return use, err
		}
		if n == 0 {
			totals[i] = txn.WeakItem{}
		}
	}
	online, offline := totals[0].Totl, totals[1].Totl
	return [...]int64{
		projectBytes: int64(online.Total), projectInodes: int64(online.Count),
		projectTotal: int64(online.Total + offline.Total),
	}, nil
}

// refresh reads the total of an account, and so begins a new share.
func (v *Volume) refresh(key accountKey, a *account) error {
	use, err := v.committedUse(key.id)
	if err != nil {
		return err
	}
	a.committed, a.read, a.taken = use[key.of], time.Now(), max(a.open, 0)
	return nil
}

// chargeOf returns the running change's entry for an account. The next call may move it.
func (p *projectOp) chargeOf(key accountKey) *charge {
	for i := range p.charges {
		if p.charges[i].accountKey == key {
			return &p.charges[i]
		}
	}
	p.charges = append(p.charges, charge{accountKey: key})
	return &p.charges[len(p.charges)-1]
}

// limitOf returns the limit of an account, if it has one.
func (p *projectOp) limitOf(key accountKey) (limit int64, ok bool) {
	l, ok := p.rules.projects[key.id]
	n := [...]uint64{projectBytes: l.Bytes, projectInodes: l.Inodes, projectTotal: l.Total}[key.of]
	return int64(n), ok && n < math.MaxInt64/2
}

// reserve sets aside between least and most of a resource for the running change, and returns how
// much. EDQUOT if the project has no room. ENOBUFS if the change has to finish with what it has
// reserved before; that happens only if least is less than most.
func (p *projectOp) reserve(key accountKey, least, most int64) (int64, error) {
	limit, ok := p.limitOf(key)
	if !ok || most == 0 {
		return most, nil
	}
	l, c, unit := &p.op.v.ledger, p.chargeOf(key), resourceUnit[key.of]
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(key, p.op.tx.Seq())
	if p.op.overdraws {
		limit = a.raise(limit)
	}
	room := func() int64 { return limit - a.used() }
	share := func() int64 { return max((limit-a.committed)/roomShares, leastShare[key.of]) - a.taken }
	if share() < least && c.reserved > 0 && least < most {
		return 0, syscall.ENOBUFS
	}
	if room() < least || share() < least || time.Since(a.read) >= ledgerFresh {
		isSpent := share() < unit
		if err := p.op.v.refresh(key, a); err != nil {
			return 0, err
		}
		if room() < least {
			return 0, syscall.EDQUOT
		}
		if (isSpent || share() < unit) && a.open > 0 && c.reserved == 0 {
			return 0, errShareSpent
		}
	}
	if !p.op.overdraws {
		a.ceiling = 0
	}
	n := max(least, min(most, room(), share())/unit*unit)
	a.reserved, a.taken, c.reserved = a.reserved+n, a.taken+n, c.reserved+n
	if least > leastShare[key.of] && share() < 0 {
		p.op.v.engine.SyncAsync() // other mounts must soon see what exceeds the share
	}
	return n, nil
}

// unreserve gives back a part of what reserve has returned.
func (p *projectOp) unreserve(key accountKey, n int64) {
	if _, ok := p.limitOf(key); !ok || n == 0 {
		return
	}
	l := &p.op.v.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(key, p.op.tx.Seq())
	a.reserved, a.taken = a.reserved-n, a.taken-n
	p.chargeOf(key).reserved -= n
}

// noteTotal tells the ledger of a change of a total, if that is the usage of a project.
func (p *projectOp) noteTotal(name [3]uint64, total, count uint64) {
	switch id := name[2]; name {
	case format.ProjectUsageTotal(id):
		p.chargeOf(accountKey{id, projectBytes}).added += int64(total)
		p.chargeOf(accountKey{id, projectInodes}).added += int64(count)
		fallthrough
	case format.ProjectOfflineTotal(id):
		p.chargeOf(accountKey{id, projectTotal}).added += int64(total)
	}
}

// settle replaces the reservations of a change by what it has added, before its hold ends.
func (p *projectOp) settle(isKept bool) {
	if len(p.charges) == 0 {
		return
	}
	l := &p.op.v.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range p.charges {
		a := l.account(c.accountKey, p.op.hold.Seq())
		a.reserved -= c.reserved
		if isKept {
			a.open += c.added
		} else {
			a.taken -= c.reserved
		}
	}
	p.charges = p.charges[:0]
}

// makeRoom does what may let a change succeed that has failed with err, and reports whether to
// repeat it. Otherwise it returns the error of the change. hasWaited is kept between attempts.
func (p *projectOp) makeRoom(err error, hasWaited *bool) (again bool, _ error) {
	switch {
	case err == errShareSpent:
		if err := p.op.v.engine.Commit(&p.op.wait); err != nil {
			return false, p.op.lockError(err)
		}
		return true, nil
	case err == syscall.EDQUOT && !*hasWaited && !p.op.kernel.Pages: // a revocation may wait for pages
		*hasWaited = true
		ctx, cancel := context.WithTimeout(context.Background(), freeingWait)
		defer cancel()
		p.op.v.orphans.awaitDeletions(ctx)
		p.op.v.tryCommits() // another mount may have freed space, and synced
		return true, nil
	}
	return false, err
}

// ProjectUsage returns the bytes and the inodes that count for a project. They include all changes
// of this mount, and what other mounts have made durable. See
// doc/reference/semantics.md#project-limits.
func (v *Volume) ProjectUsage(c *Caller, id uint64) (format.ProjectUse, error) {
	v.tryCommits()
	return v.ProjectUsageAsIs(c, id)
}

// ProjectUsageAsIs is [Volume.ProjectUsage] for a caller that has just had all mounts commit, as a
// search and statfs do. Of other mounts it includes only what they have committed.
func (v *Volume) ProjectUsageAsIs(c *Caller, id uint64) (format.ProjectUse, error) {
	o := v.start(c)
	defer o.end()
	if err := v.engine.BeginIn(&o.wait, txn.Freeing, &o.hold); err != nil && !errors.Is(err, syscall.EROFS) {
		return format.ProjectUse{}, o.lockError(err)
	}
	defer o.hold.Done()
	use, err := v.committedUse(id)
	if err != nil {
		return format.ProjectUse{}, err
	}
	v.ledger.mu.Lock()
	defer v.ledger.mu.Unlock()
	for of := range use {
		if a := v.ledger.accounts[accountKey{id, resource(of)}]; a != nil && a.seq == o.hold.Seq() {
			use[of] += a.open
		}
	}
	used := func(of resource) uint64 { return uint64(max(use[of], 0)) }
	return format.ProjectUse{Bytes: used(projectBytes), Inodes: used(projectInodes), Total: used(projectTotal)}, nil
}
