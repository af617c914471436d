// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/block"
	"scoutfs/format"
)

// checker is the state of one run.
type checker struct {
	ctx    context.Context
	cancel context.CancelFunc
	meta   block.Device
	data   block.Device
	o      Options
	super  *format.Super
	total  uint64 // metadata blocks, not more than the device has
	exact  bool   // keep the data of one side until the other side is read, instead of digests

	reads    atomic.Uint64
	estimate atomic.Uint64
	progress sync.Mutex // held while Options.Progress is called

	lost     atomic.Bool // a structure could not be read completely: blocks without owner are no finding
	fsLost   atomic.Bool // the same for an item tree: missing items are no finding
	srchLost atomic.Bool // the same for a srch file: missing entries are no finding

	mu       sync.Mutex
	findings map[int]map[Finding]struct{} // guarded by mu
	report   Report                       // counts; guarded by mu
	errors   [Rules + 1]int               // findings of severity Error; guarded by mu
	owners   ownerMap                     // guarded by mu

	dataEnd      uint64       // data blocks, not more than the device has
	coverage     *coverage    // finds data blocks without an owner; only if not exact
	dataExtents  []dataExtent // the data blocks with their owners; only if exact
	needsReading bool         // coverage needs another run
	sum          digest       // compares the sides, unless the run is exact
	unequal      bool         // this run is not exact, and has found a contradiction that needs an exact run
	logs         []*logTree
	merge        mergeState
	srch         entrySet // entries that the files contain an odd number of times
	lengths      map[string]length
	inodeCount   uint64 // the value that the super should have
}

func newChecker(ctx context.Context, meta, data block.Device, o Options) *checker {
	c := &checker{
		meta: meta, data: data, o: o, findings: map[int]map[Finding]struct{}{}, sum: newDigest(),
		lengths: map[string]length{},
	}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// place is the location of a finding.
type place struct {
	structure string
	ino       format.Ino // names the structure if that is ""
	block     format.Blkno
	key       *format.Key
}

func (p *place) name() string {
	if p.structure == "" {
		return fmt.Sprintf("inode %d", p.ino)
	}
	return p.structure
}

// add records a finding.
func (c *checker) add(sev Severity, rule int, p place, msg string, args ...any) {
	f := Finding{Rule: rule, Severity: sev, Structure: p.name(), Block: p.block, Message: fmt.Sprintf(msg, args...)}
	if p.key != nil {
		f.Key = p.key.String()
	}
	c.store(f)
}

// store counts a finding and keeps it if there is room.
func (c *checker) store(f Finding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.findings[f.Rule]
	if set == nil {
		set = map[Finding]struct{}{}
		c.findings[f.Rule] = set
	}
	if _, known := set[f]; known {
		return // a second read of a shared block repeats its findings
	}
	if len(set) < c.o.MaxFindings || f.Severity == Error && c.errors[f.Rule] < c.o.MaxFindings && c.makeRoom(set) {
		set[f] = struct{}{}
	}
	c.count(f.Severity, f.Rule)
}

// countMore counts n findings that the report has no room for. n may be negative, for none.
func (c *checker) countMore(kind findingKind, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range n {
		c.count(kind.sev, kind.rule)
	}
}

// makeRoom drops a finding that is no error, to make room for an error.
// The caller holds c.mu.
func (c *checker) makeRoom(set map[Finding]struct{}) bool {
	for f := range set {
		if f.Severity != Error {
			delete(set, f)
			return true
		}
	}
	return false
}

// The caller holds c.mu.
func (c *checker) count(sev Severity, rule int) {
	switch sev {
	case Error:
		c.report.Counts.Errors++
		c.errors[rule]++
	case Warning:
		c.report.Counts.Warnings++
	case Leak:
		c.report.Counts.Leaks++
	case Oddity:
		c.report.Counts.Oddities++
		return
	}
	c.report.ByRule[rule]++
}

// err records a finding of severity Error.
func (c *checker) err(rule int, p place, msg string, args ...any) {
	c.add(Error, rule, p, msg, args...)
}

// warn records a finding of severity Warning.
func (c *checker) warn(rule int, p place, msg string, args ...any) {
	c.add(Warning, rule, p, msg, args...)
}

// odd records a known oddity.
func (c *checker) odd(rule int, p place, msg string, args ...any) {
	c.add(Oddity, rule, p, msg, args...)
}

// errorsOf returns the number of errors of a rule.
func (c *checker) errorsOf(rule int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.errors[rule]
}

// doubt counts a conclusion that damage elsewhere makes unreliable.
func (c *checker) doubt() {
	c.mu.Lock()
	c.report.Doubtful++
	c.mu.Unlock()
}

// run performs the check. An error is a failure of the check, not damage of the volume.
func (c *checker) run() error {
	ok, err := c.checkSupers()
	if err != nil || !ok {
		return err
	}
	c.phase("quorum blocks")
	c.checkQuorum()
	c.checkKey()
	c.phase("server structures")
	logs := c.readLogTrees()
	merge := c.readMergeItems()
	files := c.readSrchItems()
	clients := c.readClients()
	c.checkServerAllocs()
	c.checkLogTrees(logs, clients)
	c.phase("log merge")
	c.checkMerge(merge)
	c.phase("srch files")
	c.checkSrch(files)
	c.setEstimate()
	c.phase("filesystem items")
	c.checkForest()
	if c.ctx.Err() != nil {
		return nil
	}
	c.phase("ownership of blocks")
	c.checkMetaOwners()
	c.checkDataOwners()
	c.planCounters()
	return nil
}

func (c *checker) phase(what string) { c.o.Log.Info("check: " + what) }

// union sorts ranges and joins those that touch.
func union(list []Inodes) []Inodes {
	slices.SortFunc(list, func(a, b Inodes) int { return cmp.Compare(a.First, b.First) })
	out := []Inodes{}
	for _, r := range list {
		if n := len(out); n > 0 && r.First <= out[n-1].Last+1 {
			out[n-1].Last = max(out[n-1].Last, r.Last)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// finish completes the report.
func (c *checker) finish() *Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.report
	r.BlocksRead = c.reads.Load()
	r.Findings = []Finding{}
	for _, set := range c.findings {
		for f := range set {
			r.Findings = append(r.Findings, f)
		}
	}
	slices.SortFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Rule, b.Rule),
			cmp.Compare(a.Structure, b.Structure),
			cmp.Compare(a.Block, b.Block), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Message, b.Message))
	})
	r.Lost = union(r.Lost)
	c.finishPlan(&r)
	r.Plan.fill()
	return &r
}
