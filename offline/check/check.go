// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package check reads a whole unmounted volume and reports violations of the format: the 40 rules
// of doc/reference/format.md#check-rules, whose numbers the findings carry.
//
// It is an independent reader. It shares package format with the rest, but walks blocks with its
// own code, so that it does not repeat a mistake of the btree or the allocators. It reads every
// referenced metadata block once, no file data, and writes nothing. If two places contradict each
// other it reads all metadata a second time to locate the contradiction. It continues after each
// finding. It skips what damage makes unreadable, and counts conclusions that depend on it as
// doubtful instead of reporting them.
//
// A volume whose mounts died is checked like any other: log trees of dead mounts and their open
// transactions are normal after a crash.
//
//	supers -> allocators, log trees, merge, clients, srch files --+
//	                                                              +-> owner of each block
//	fs_root, item_root of each log tree -> merged current items --+
//	                                         |
//	                                         +-> inodes, entries, xattrs, extents, indexes, totals
//
// Units: metadata blocks are 64 KiB, data blocks 4 KiB. Memory is bounded by 16 bytes for each
// directory, two for each metadata block in use, 48 for each extent of free metadata, and
// some 100 MiB for read buffers and for the edges of data extents, whatever the data device's size.
// Only the second reading needs more: a few words for each inode, entry, data extent and live
// srch entry. No lock is held during I/O; checker.mu guards findings and ownership and is a leaf.
package check

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"scoutfs/block"
	"scoutfs/format"
)

// Severity is the severity of a finding.
type Severity uint8

// Severities, from bad to harmless.
const (
	Error   Severity = iota // the volume is damaged
	Warning                 // unusual or repairable; readers tolerate it
	Leak                    // space that nothing owns
	Oddity                  // known peculiarity of volumes that the original writes
)

// String is the first word of a finding's line.
func (s Severity) String() string {
	switch s {
	case Error:
		return "error"
	case Warning:
		return "warning"
	case Leak:
		return "leak"
	case Oddity:
		return "oddity"
	}
	return fmt.Sprintf("severity %d", uint8(s))
}

// MarshalText encodes severities as words in JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Finding is one violation of a rule.
type Finding struct {
	Rule      int          `json:"rule"` // see doc/reference/format.md#check-rules
	Severity  Severity     `json:"severity"`
	Structure string       `json:"structure"`       // the structure that it is in, such as "fs_root" or "inode 12"
	Block     format.Blkno `json:"block,omitempty"` // metadata block, or super's or quorum's small block; 0 if none
	Key       string       `json:"key,omitempty"`   // the item's key as text; "" if none
	Message   string       `json:"message"`
	// Repairable says that the report's plan repairs it.
	Repairable bool `json:"repairable,omitempty"`
}

// String formats the finding as one line.
func (f Finding) String() string {
	s := fmt.Sprintf("%v: rule %d: %s", f.Severity, f.Rule, f.Structure)
	if f.Block != 0 {
		s += fmt.Sprintf(": block %d", f.Block)
	}
	if f.Key != "" {
		s += ": key " + f.Key
	}
	return s + ": " + f.Message
}

// Rules is the number of rules; they are numbered from 1.
const Rules = 40

// Options control a check. The zero value is the default.
type Options struct {
	// Progress is called regularly, never concurrently, with the number of metadata blocks read
	// and an estimate of the total, which is 0 while it is unknown.
	Progress func(done, total uint64)
	// Log receives a line for each phase. Default: no log.
	Log *slog.Logger
	// MaxFindings is how many findings of each rule the report holds; it only counts the others.
	// Default 100.
	MaxFindings int
	// Pinned is a super block of a mounted volume, whose trees are checked in place of those of the
	// device's super block. Findings are true only if none of its blocks was used again meanwhile.
	Pinned *format.Super
	// BeforeLocating is called before the second reading, which needs much memory. An error ends
	// the check.
	BeforeLocating func() error

	maxOpenEdges int // tests lower it
}

func (o Options) withDefaults() Options {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.BeforeLocating == nil {
		o.BeforeLocating = func() error { return nil }
	}
	o.maxOpenEdges = cmp.Or(o.maxOpenEdges, maxOpenEdges)
	if o.MaxFindings <= 0 {
		o.MaxFindings = 100
	}
	return o
}

// Exit codes of the command, see [Report.ExitCode].
const (
	ExitClean    = 0  // no findings, or only oddities
	ExitWarnings = 2  // warnings or leaks, no error
	ExitErrors   = 4  // errors
	ExitFailure  = 8  // the check failed, for example on an I/O error
	ExitUsage    = 16 // wrong arguments
)

// Counts are numbers of findings by severity.
type Counts struct {
	Errors   int `json:"errors"`
	Warnings int `json:"warnings"`
	Leaks    int `json:"leaks"`
	Oddities int `json:"oddities"`
}

// Report is the result of a check.
type Report struct {
	Findings []Finding `json:"findings"` // sorted by severity, rule, structure, block and key
	Counts   Counts    `json:"counts"`   // all findings, also those beyond MaxFindings
	// ByRule counts the findings of each rule without oddities. Index 0 is unused.
	ByRule [Rules + 1]int `json:"by_rule"`
	// Doubtful counts findings that were dropped because they could be consequences of other
	// damage in the report.
	Doubtful int `json:"doubtful"`

	Fsid        uint64 `json:"fsid"`
	FmtVers     uint64 `json:"format_version"`
	Inodes      uint64 `json:"inodes"`
	Items       uint64 `json:"items"` // current items of the file system
	LogTrees    uint64 `json:"log_trees"`
	MetaBlocks  uint64 `json:"meta_blocks"` // 64 KiB
	MetaUsed    uint64 `json:"meta_used"`
	MetaFree    uint64 `json:"meta_free"`
	DataBlocks  uint64 `json:"data_blocks"` // 4 KiB
	DataUsed    uint64 `json:"data_used"`
	DataFree    uint64 `json:"data_free"`
	BlocksRead  uint64 `json:"blocks_read"`
	SrchEntries uint64 `json:"srch_entries"`

	// Lost are inodes some of whose items were in blocks that cannot be read, ascending.
	Lost []Inodes `json:"lost_inodes"`

	Plan Plan `json:"plan"`
}

// Inodes is a range of inode numbers.
type Inodes struct {
	First format.Ino `json:"first"`
	Last  format.Ino `json:"last"`
}

// Clean reports whether there are no findings but known oddities.
func (r *Report) Clean() bool {
	return r.Counts.Errors == 0 && r.Counts.Warnings == 0 && r.Counts.Leaks == 0
}

// ExitCode is the exit code of the command: ExitClean, ExitWarnings or ExitErrors.
func (r *Report) ExitCode() int {
	switch {
	case r.Counts.Errors > 0:
		return ExitErrors
	case !r.Clean():
		return ExitWarnings
	}
	return ExitClean
}

// Run checks the volume on a metadata and a data device, which must not change meanwhile, unless
// Options.Pinned is set. It blocks until everything was read, or ctx is done. An error means that
// the check itself failed: damage is a finding, even damage of a super block. The caller keeps
// ownership of the devices.
func Run(ctx context.Context, meta, data block.Device, o Options) (*Report, error) {
	o = o.withDefaults()
	r, err := runOnce(ctx, meta, data, o, false)
	if err == nil && r == nil {
		if err := o.BeforeLocating(); err != nil {
			return nil, err
		}
		o.Log.Info("check: found an inconsistency, reading all metadata again to locate it")
		r, err = runOnce(ctx, meta, data, o, true)
	}
	if err != nil {
		return nil, fmt.Errorf("check: %w", err)
	}
	return r, nil
}

// runOnce reads the volume once, and again only if it has to find the places of leaked data blocks.
// If exact is false and it finds a contradiction that it cannot locate, it returns no report.
func runOnce(ctx context.Context, meta, data block.Device, o Options, exact bool) (*Report, error) {
	var covered *coverage
	for {
		c := newChecker(ctx, meta, data, o)
		c.exact = exact
		c.coverage = covered
		err := cmp.Or(c.run(), context.Cause(ctx))
		c.cancel()
		switch {
		case err != nil:
			return nil, err
		case !exact && (c.unequal || c.sum.sum != 0):
			return nil, nil
		case !c.needsReading:
			return c.finish(), nil
		}
		o.Log.Info("check: some data blocks have no owner or several, reading all metadata again to find them")
		covered = c.coverage
	}
}
