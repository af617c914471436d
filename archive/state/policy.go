// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// goodPolicyNote has the text of the last policy that was valid. An agent falls back on it if the
// file is faulty, and one of release 0.7 also if the file has a newer setting.
const goodPolicyNote = NotePrefix + "policy"

// Policy returns the policy that is in force.
func (d *Dir) Policy() *policy.Policy { return d.policy.Load() }

// UsePolicy puts a policy in force for this process alone.
func (d *Dir) UsePolicy(p *policy.Policy) { d.policy.Store(p) }

// PolicyError returns what was wrong with the file when it was last loaded.
func (d *Dir) PolicyError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.policyErr
}

// ParsePolicy parses the text of a file, and looks up its users and groups. It refuses a value with
// two readings, unless that is already in force.
func (d *Dir) ParsePolicy(path string, text []byte) (*policy.Policy, error) {
	p, err := policy.Parse(text)
	if err == nil && p.Unclear() != nil {
		inForce, _ := parseGoodPolicy(d.goodPolicyText(), nil) // a new archive has none
		err = p.RefuseUnclear(inForce)
	}
	if err == nil {
		err = d.lookupOwners(p)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return p, nil
}

// MaxPolicyFile is how much of a policy file is read. UTF-16 takes up to twice the bytes.
const MaxPolicyFile = 4 * policy.MaxSize

// ReadPolicy reads the policy file.
func (d *Dir) ReadPolicy() (*policy.Policy, error) {
	text, err := []byte(nil), error(unix.ENOENT)
	if d.ino != 0 {
		text, err = d.env.Volume.ReadFile(d.ino, PolicyFile, MaxPolicyFile)
	}
	if err == unix.ENOENT && d.ID != "" {
		return nil,
			fmt.Errorf("%s is missing: an agent or 'scoutfs archive init %s' writes the last good one again: %w",
				d.Path(PolicyFile), d.env.Volume.Dir(), err)
	}
	if err != nil {
		return nil, env.Wrap(err, "read %s", d.Path(PolicyFile))
	}
	last := d.parsed.Load()
	if last == nil || !bytes.Equal(text, last.text) || time.Since(last.at) >= ownersLife {
		p, err := d.ParsePolicy(d.Path(PolicyFile), text)
		if err != nil && !errors.Is(err, unix.EINVAL) { // the file itself may be right
			return nil, err
		}
		last = &parsedPolicy{text, p, err, time.Now()}
		d.parsed.Store(last)
	}
	return last.policy, last.err
}

// ownersLife is how long the numbers of the users and groups in an unchanged policy are kept.
const ownersLife = time.Minute

// parsedPolicy spares an agent the parsing of the same file each second, and the wait for a
// directory of users.
type parsedPolicy struct {
	text   []byte
	policy *policy.Policy
	err    error
	at     time.Time
}

// LoadPolicy puts the policy file in force, or the last good one if it is faulty. It takes neither
// from a directory that fails [Dir.Check].
func (d *Dir) LoadPolicy() error { return d.loadPolicy(true) }

// PeekPolicy is [Dir.LoadPolicy] that does not store the policy as the last good one.
func (d *Dir) PeekPolicy() error { return d.loadPolicy(false) }

func (d *Dir) loadPolicy(stores bool) error {
	defer d.loading.Acquire()()
	if err := d.Check(); err != nil {
		return err
	}
	if err := d.loadRehearsal(); err != nil {
		return err
	}
	p, fileErr := d.ReadPolicy()
	d.mu.Lock()
	d.policyErr = fileErr
	d.mu.Unlock()
	if fileErr != nil {
		var err error
		if p, err = d.GoodPolicy(); err != nil {
			return fileErr
		}
		d.env.Rare.Error("policy", "the policy file is faulty, the last good one stays in force: correct it", "err",
			fileErr)
	} else if stores {
		_ = d.keepPolicy(p) // otherwise the next time, or on a mount that can write
	}
	d.policy.Store(p)
	return nil
}

// keepPolicy stores p as the last good policy, with the numbers of its names.
func (d *Dir) keepPolicy(p *policy.Policy) error {
	isStored := d.isGoodPolicy(p)
	if isStored && (p == d.Policy() || len(p.Owners()) == 0) {
		return nil
	}
	if err := d.noteOwners(p); err != nil || isStored {
		return err
	}
	return d.setGoodPolicy(p.Text)
}

// isGoodPolicy reports whether p is stored as the last good policy.
func (d *Dir) isGoodPolicy(p *policy.Policy) bool { return p.Text == d.goodPolicyText() }

// goodPolicyText returns "" if the last good policy cannot be read.
func (d *Dir) goodPolicyText() string {
	good, _ := d.env.Volume.GetXattr(d.ino, goodPolicyNote)
	return strings.ReplaceAll(string(good), "#0.5#", "") // release 0.7 writes that prefix
}

// GoodPolicy returns the last policy that was valid.
func (d *Dir) GoodPolicy() (*policy.Policy, error) {
	text, err := d.env.Volume.GetXattr(d.ino, goodPolicyNote)
	if err != nil {
		return nil, err
	}
	last, err := d.lastOwners()
	if err != nil {
		return nil, err
	}
	return parseGoodPolicy(string(text), last)
}

func parseGoodPolicy(text string, last policy.OwnerIDs) (*policy.Policy, error) {
	p, err := policy.Parse([]byte(policy.Redacted(text)))
	if err == nil {
		_ = p.UseOwners(last) // they were known when it was good
	}
	return p, err
}

func (d *Dir) setGoodPolicy(text string) error {
	if old, err := d.GoodPolicy(); err == nil && old.Text != text {
		if err := d.SetUses(Unknown, old.Names()...); err != nil {
			return err
		}
		if err := d.noteAddresses(old, text); err != nil {
			return err
		}
	}
	old := d.goodPolicyText()
	if err := d.env.Volume.SetXattr(d.ino, goodPolicyNote, []byte(text)); err != nil {
		return err
	}
	if old != "" && old != text {
		d.recordEdit(policy.Redacted(old), policy.Redacted(text))
	}
	return nil
}

// recordEdit tells the audit log that the policy has changed.
func (d *Dir) recordEdit(old, text string) {
	d.env.Record(context.Background(), activity.Event{
		Kind: activity.Policy, Policy: fmt.Sprintf("%x", sha256.Sum256([]byte(text))),
		Removed: linesOnlyIn(old, text), Added: linesOnlyIn(text, old),
	})
}

// linesOnlyIn returns the lines that text has more often than other, without empty ones.
func linesOnlyIn(text, other string) (lines []string) {
	count := make(map[string]int)
	for line := range strings.Lines(other) {
		count[strings.TrimSpace(line)]++
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		count[line]--
		if count[line] < 0 && line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// scannedPolicyNote has the text of the policy for which all inodes were last queued.
const scannedPolicyNote = NotePrefix + "scanned"

// ScannedPolicy returns the policy of [Dir.SetScannedPolicy], or nil if it is unknown.
func (d *Dir) ScannedPolicy() (*policy.Policy, error) {
	text, err := d.env.Volume.GetXattr(d.ino, scannedPolicyNote)
	if err != nil {
		return nil, env.Wrap(env.Ignore(err, unix.ENODATA), "read the former policy of %s", d.Path())
	}
	last, err := d.lastOwners()
	if err != nil {
		return nil, err
	}
	p, err := policy.Parse(text)
	if err != nil || p.UseOwners(last) != nil { // one of its users may be gone
		return nil, nil
	}
	return p, nil
}

// SetScannedPolicy notes that all inodes were queued for a policy.
func (d *Dir) SetScannedPolicy(p *policy.Policy) error {
	if old, _ := d.env.Volume.GetXattr(d.ino, scannedPolicyNote); string(old) == p.Text {
		return nil
	}
	return env.Wrap(d.env.Volume.SetXattr(d.ino, scannedPolicyNote, []byte(p.Text)), "store the policy in %s", d.Path())
}

// editTime is how long the policy file must be missing. Editors rename it away while they save it.
const editTime = 5 * time.Second

// RestorePolicyFile writes the last good policy again if the file is missing, and stays so for a
// while.
func (d *Dir) RestorePolicyFile(ctx context.Context) error {
	if !errors.Is(d.PolicyError(), unix.ENOENT) {
		return nil
	}
	for start := time.Now(); ; {
		if _, err := d.env.Volume.Lookup(d.ino, PolicyFile); err != unix.ENOENT {
			return err
		}
		if time.Since(start) >= editTime {
			break
		}
		if !syncs.Sleep(ctx, editTime/10) {
			return ctx.Err()
		}
	}
	if err := d.Check(); err != nil {
		return err
	}
	p, err := d.GoodPolicy()
	if err != nil {
		return env.Wrap(err, "read the last good policy of %s", d.Path())
	}
	if err := d.writePolicyFile(p.Text); err != nil {
		return env.Ignore(err, unix.EEXIST) // the editor or another agent was first
	}
	d.env.Log.Warn("the policy file was removed, and is back as it last was", "path", d.Path(PolicyFile))
	return nil
}

// ReplacePolicy writes the policy file and puts it in force. The last good policy changes too, so
// that no process falls back on one without the change.
func (d *Dir) ReplacePolicy(p *policy.Policy) error {
	const next = PolicyFile + ".import"
	v := d.env.Volume
	for _, step := range []func() error{
		func() error { return env.IgnoreGone(v.Remove(d.ino, next)) },
		func() error { return d.writeFile(d.ino, next, p.Text) },
		func() error { return env.IgnoreGone(v.Remove(d.ino, PolicyFile)) },
		func() error { return v.Rename(d.ino, next, d.ino, PolicyFile) },
		func() error { return d.keepPolicy(p) },
	} {
		if err := step(); err != nil {
			return env.Wrap(err, "write %s", d.Path(PolicyFile))
		}
	}
	d.UsePolicy(p)
	return v.Commit()
}

// writePolicyFile makes the file appear whole, also after a crash. EEXIST if there is one.
func (d *Dir) writePolicyFile(text string) error {
	return env.Wrap(d.writeFile(d.ino, PolicyFile, text), "write %s", d.Path(PolicyFile))
}

func (d *Dir) writeFile(dir format.Ino, name, text string) error {
	v, tmp := d.env.Volume, name+"."+env.RandomName()
	ino, err := v.Mknod(dir, tmp, unix.S_IFREG|0o600, 0)
	if err == nil {
		err = v.WriteAt(ino, []byte(text), 0)
	}
	if err == nil {
		err = v.Commit()
	}
	if err == nil {
		err = v.Rename(dir, tmp, dir, name)
	}
	if err != nil {
		_ = v.Remove(dir, tmp)
	}
	return err
}
