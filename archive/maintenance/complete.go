// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"io/fs"
	"sync"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
	"scoutfs/client/quota"
	"scoutfs/format"
)

// Only a dump gives a destination the policy, the limits of projects, and the inodes without data
// that are older than the destination. So the volume keeps a receipt of each destination's last
// dump, and health need not ask the destination.

// receipt describes the newest dump of a destination. The zero value says that there is none.
type receipt struct {
	ID       string `json:"id"`
	Seq      uint64 `json:"seq"`
	Bytes    int64  `json:"bytes"`    // the size of the dump's entries and summary
	Policy   uint64 `json:"policy"`   // a checksum of the policy
	Projects uint64 `json:"projects"` // a checksum of the projects
	// Essence is a checksum of [policy.Policy.Essence]. Receipts of releases up to 0.6 lack it.
	Essence uint64 `json:"essence,omitempty"`
	// IsEarly says that it names files that had no copy yet. A restore misses those that are
	// deleted before they get one.
	IsEarly bool `json:"is_early"`
}

// receiptNote and the name of a destination are the note with its receipt.
const receiptNote = "dumped."

// readReceipt returns nil for a destination of a new archive, or of one of a release up to 0.3.
func readReceipt(dir *state.Dir, name string) (d *receipt, _ error) {
	err := dir.Note(receiptNote+name, &d)
	return d, err
}

func checksum(v any) uint64 { return xxhash.Sum64String(fmt.Sprint(v)) }

// has reports whether the dump has a policy, apart from its rates and comments.
func (d *receipt) has(p *policy.Policy) bool {
	return d != nil && (d.Policy == checksum(p.Text) || d.Essence == checksum(p.Essence()))
}

// essenceOf returns 0 for the text of no valid policy.
func essenceOf(text string) uint64 {
	p, err := policy.Parse([]byte(text))
	if err != nil {
		return 0
	}
	return checksum(p.Essence())
}

// oweDump makes agents write a dump to a destination as soon as they can.
func (m *Tasks) oweDump(name string) error {
	d, err := readReceipt(m.dir, name)
	if d == nil {
		return err
	}
	d.Policy = 0
	d.Essence = 0
	return m.dir.SetNote(receiptNote+name, d)
}

// ForgetDump notes that a destination has no dump to rely on.
func ForgetDump(dir *state.Dir, name string) error { return dir.SetNote(receiptNote+name, receipt{}) }

// RequestDump commits, and asks for a dump with all that this mount has changed. One that has begun
// earlier does not count.
func (m *Tasks) RequestDump() error {
	seq, err := m.worker.Barrier()
	for _, name := range m.dir.Policy().Names() {
		if err == nil {
			err = m.dir.SetNote(receiptNote+name, receipt{Seq: seq})
		}
	}
	return err
}

// LacksDump reports whether a destination is known to lack a dump with the policy in force.
func LacksDump(dir *state.Dir, name string) (bool, error) {
	d, err := readReceipt(dir, name)
	p := dir.Policy()
	return d != nil && (d.ID == "" || !d.has(p) && interval(p, "dump") > 0), err
}

// dumpBytes returns the size of the parts of a dump that a store has.
func dumpBytes(ctx context.Context, s destination.Store, id string) (int64, error) {
	var entries, summary objects.Info
	err := s.Both(func() (err error) {
		entries, err = s.Stat(ctx, destination.DumpsPrefix+id+catalog.EntriesSuffix)
		return env.Ignore(err, unix.ENOENT)
	}, func() (err error) {
		summary, err = s.Stat(ctx, destination.SummaryKey(id))
		return env.Ignore(err, unix.ENOENT)
	})
	return entries.Size + summary.Size, err
}

// writeReceipt notes a dump that a destination has stored, unless a restore would prefer another.
func (m *Tasks) writeReceipt(ctx context.Context, t *target, s *survey) error {
	n, err := dumpBytes(ctx, t.store, s.ID)
	if err != nil {
		return err
	}
	if last, err := readReceipt(m.dir, t.name); err != nil || last != nil && last.Seq > s.Seq {
		return err
	}
	err = m.dir.SetNote(receiptNote+t.name, receipt{
		ID: s.ID, Seq: s.Seq, Bytes: n, Policy: checksum(s.Policy), Projects: checksum(s.Projects),
		Essence: essenceOf(s.Policy), IsEarly: len(s.uncopied[t.name]) > 0 && !m.isAfterBackup,
	})
	if err != nil {
		return fmt.Errorf("%v", err) // for ENOSPC a repack would make room in the destination
	}
	return nil
}

// dumpIfOwed dumps before the regular time if a destination that works lacks the policy in force.
func (m *Tasks) dumpIfOwed(ctx context.Context) error {
	if m.isAfterBackup || m.owedDumps.Pause() > 0 {
		return nil
	}
	names, err := m.owed(ctx)
	if err != nil || names == nil {
		return err
	}
	if p, err := m.dir.GoodPolicy(); err == nil && p.Text != m.dir.Policy().Text {
		return nil // another process has loaded a newer policy, which this dump would replace
	}
	_, err = m.dumpFor(ctx, names)
	if left, _ := m.owed(ctx); left != nil {
		m.owedDumps.Note(unix.EAGAIN)
	} else {
		m.owedDumps.Note(nil)
	}
	return err
}

// dumpFor runs the task dump for the sake of some destinations. After a failure it first tries
// these alone, so that the attempts for a full one do not fill the others.
func (m *Tasks) dumpFor(ctx context.Context, names []string) (r env.Report, _ error) {
	last, _, err := LastRun(m.dir, "dump")
	if err != nil {
		return r, err
	}
	if all := len(m.dir.Policy().Destinations); last.Error != "" && len(names) < all {
		if err := m.dumpTo(ctx, names, nil, &r); r.Objects == 0 {
			return r, err
		}
	}
	return m.run(ctx, "dump", Options{}, true)
}

func (m *Tasks) owed(ctx context.Context) (names []string, _ error) {
	if isRestoring, err := m.dir.IsRestoring(); err != nil || isRestoring { // another volume has the destinations
		return nil, err
	}
	p := m.dir.Policy()
	for _, name := range m.unpaused() {
		d, err := readReceipt(m.dir, name)
		if err != nil {
			return nil, err
		}
		if d.has(p) || m.destinations.Failing()[name].Text != "" {
			continue
		}
		if m.destinations.Probe(ctx, name, destination.ProbeTime) == nil { // a command has not tried it yet
			names = append(names, name)
		}
	}
	return names, nil
}

// Complete follows a backup. Afterwards each destination has a dump with the present policy and
// limits, or r has a failure.
func (m *Tasks) Complete(ctx context.Context, r *env.Report) error {
	m.isAfterBackup = true
	projects, err := quota.Save(m.env.Projects)
	if err != nil {
		return env.Wrap(err, "read the limits of projects")
	}
	var mu sync.Mutex
	var names []string
	hasFailed := r.Failed > 0
	m.eachDestination(func(_ int, name string) {
		if hasFailed && m.destinations.Get(name).Writes.Err() != nil { // it may take minutes to fail again
			return
		}
		switch ok, err := m.isComplete(ctx, name, projects); {
		case err != nil:
			m.env.Fail(r, "a destination may lack its dump", name, err)
		case !ok:
			mu.Lock()
			defer mu.Unlock()
			names = append(names, name)
		}
	})
	if names != nil {
		var dumped env.Report
		dumped, err = m.dumpFor(ctx, names)
		m.env.Add(r, env.Report{Failed: dumped.Failed, Error: dumped.Error})
	}
	if err != nil || r.Failed > 0 {
		return err
	}
	return m.replaceDamaged(ctx, r)
}

// replaceDamaged repeats the backup if a task of any worker has found bad copies since that began.
func (m *Tasks) replaceDamaged(ctx context.Context, r *env.Report) error {
	if err := m.env.Volume.Commit(); err != nil { // a search finds only what is committed
		return err
	}
	err := m.env.Volume.Search(inode.StateMark(inode.Damaged), func([]format.Ino) error { return fs.SkipAll })
	if err != fs.SkipAll {
		return err
	}
	return m.copier.Backup(ctx, true, r)
}

func (m *Tasks) isComplete(ctx context.Context, name string, projects []quota.Saved) (bool, error) {
	if d, err := readReceipt(m.dir, name); d == nil { // the first dump makes the same audit
		return false, err
	}
	space := spill.New(m.env.Spill).OrMemory()
	defer space.Close()
	s, _, err := m.ownAudited(ctx, name, space)
	if err != nil {
		return false, err
	}
	d, err := readReceipt(m.dir, name)
	if !d.has(m.dir.Policy()) || d.Projects != checksum(projects) || d.IsEarly {
		return false, err
	}
	n, err := dumpBytes(ctx, s, d.ID)
	return n == d.Bytes, err
}
