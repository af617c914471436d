// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// Marks are the hidden xattrs in which a file records its copies and its state. See
// doc/design/archive.md#xattrs.
const (
	copyMark = "scoutfs.hide.archive.copy." // + VERSION.DESTINATION.OBJECT
	// the same; apart, so that a late update of the copy does not clear it
	damagedMark = "scoutfs.hide.archive.damaged."
	errorMark   = "scoutfs.hide.archive.error"    // why the last recall failed
	recallMark  = "scoutfs.hide.archive.recalled" // when the last recall succeeded
	// release 0.7 and earlier ones have left it on a file that is partly online
	stagingMark = copyMark + "staging"
	stateMark   = "scoutfs.hide.srch.totl.archive."
	usageMark   = "scoutfs.hide.totl.archive."

	// leavingMark + the name of a copy: see [Table.DropExpired].
	leavingMark = damagedMark + "leaving."

	// unreadableMark + the name of a copy: see [File.IsUnreadable].
	unreadableMark = damagedMark + "unreadable."

	// outdatedMark has the time of [File.Outdated], in seconds.
	outdatedMark = damagedMark + "outdated"

	// rejectedMark + VERSION.CHECKSUM names contents that a version never had. It counts as an
	// ordinary xattr, so that dumps and restores keep it.
	rejectedMark = "scoutfs.hide.archive.rejected."

	// projectMark + PROJECT is kept by the volume, on each inode of a project with limits.
	projectMark = "scoutfs.hide.srch.totl.project.7703.1."

	// PlaceMark on a directory says where the directory was when its entries were last queued.
	PlaceMark = "scoutfs.hide.archive.place"

	// RemadeMark on a directory that an undelete has made has the inode number of the deleted one.
	RemadeMark = "scoutfs.hide.srch.archive.remade"

	// HoldXattr has the record of a hold, on the top of its tree. It is no mark, so that dumps and
	// restores keep it.
	HoldXattr = "scoutfs.hide.srch.archive.hold"

	// AppliedMark beside it says that each inode of the tree has [format.HeldName].
	AppliedMark = "scoutfs.hide.archive.applied"
)

// First parts of the names of totals. The volume keeps them right when files are deleted.
const (
	StateTotal  = 7700                      // .STATE.0
	OnlineTotal = format.ArchiveOnlineTotal // .KIND.OWNER
	SizeTotal   = format.ArchiveSizeTotal   // the same
	SourceTotal = 7704                      // .HASH.0

	UncheckedTotal = 7705 // .0.0; see [File.LacksSums]
)

// maxCountedHoles is how many bytes of a file's holes the totals count. Any user can make files of
// nearly 2^63 bytes, and two of these would wrap a total.
const maxCountedHoles = 1 << 40

// Marks are the decoded marks other than the copies.
type Marks struct {
	RecallError string
	Recalled    time.Time
	Place       string

	damage     format.Damage
	damageText string // the value of the mark
	changes    format.Changes
	appends    format.Changes // the watch of appends

	growth         format.Growth
	hasStagingMark bool
	isOnlyHeld     bool // the retention flag is that of holds, which entries leave out

	sums    uint64   // the version in which the archiver has first read the file with its checksums
	leaving []string // the names of copies
	totals  []total

	unreadable     []string // the names of copies
	outdated       int64
	damagedOrigins []string // marks, which sort before those of their origins
}

// total is an xattr with the tag totl.
type total struct{ name, value string }

func hasTotal(list []total, name string) bool {
	return slices.ContainsFunc(list, func(t total) bool { return t.name == name })
}

// StateMark returns the xattr of the files in a state, which the volume can search for.
func StateMark(s State) string { return stateMarks[s] }

var stateMarks = func() (names [Damaged + 1]string) {
	for s := range names {
		names[s] = fmt.Sprintf("%s%d.%d.0", stateMark, StateTotal, s)
	}
	return names
}()

func rejectedName(c *container.Copy) string {
	return fmt.Sprintf("%s%d.%016x", rejectedMark, c.Version, uint64(c.Sum))
}

func isRejected(e *container.Entry, c *container.Copy) bool {
	return slices.ContainsFunc(e.Xattrs, func(x container.Xattr) bool {
		return strings.HasPrefix(string(x.Name), rejectedMark) && string(x.Name) == rejectedName(c)
	})
}

// IsMark reports whether an xattr is a mark, which has a meaning only in its own volume. Entries
// that release 0.2 has written have the marks that it does not know among their xattrs.
func IsMark(name string) bool { return new(File).takeMark(name, "") }

// takeMark decodes an xattr and reports whether it is a mark. One that cannot be decoded counts as
// no copy. Copies must come before their marks of damage, as they do by name.
func (f *File) takeMark(name, value string) bool {
	switch {
	case name == stagingMark:
		f.hasStagingMark = true
	case name == format.GrowthName:
		f.growth = format.ParseGrowth(value)
	case name == format.FirstSums:
		f.sums = format.Sums(value).Base()
	case name == format.ChangesName:
		f.changes = format.Changes(value)
	case name == format.AppendsName:
		f.appends = format.Changes(value)
	case strings.HasPrefix(name, copyMark):
		if c, ok := decodeCopy(name[len(copyMark):], value); ok {
			f.Copies = append(f.Copies, c)
		}
	case strings.HasPrefix(name, originMark):
		f.takeOrigin(name[len(originMark):], value)
	case strings.HasPrefix(name, damagedMark+source.Prefix):
		f.damagedOrigins = append(f.damagedOrigins, name)
	case strings.HasPrefix(name, leavingMark):
		f.leaving = append(f.leaving, name[len(leavingMark):])
	case strings.HasPrefix(name, unreadableMark):
		f.unreadable = append(f.unreadable, name[len(unreadableMark):])
	case name == outdatedMark:
		f.outdated, _ = strconv.ParseInt(value, 10, 64)
	case name == format.DamageName:
		f.damage = format.ParseDamage(value)
		f.damageText = value
	case strings.HasPrefix(name, damagedMark):
		for i := range f.Copies {
			if c := &f.Copies[i]; damagedMark+copyName(c) == name {
				c.Damaged = true
			}
		}
	case name == errorMark:
		f.RecallError = value
	case name == recallMark:
		seconds, _ := strconv.ParseInt(value, 10, 64)
		f.Recalled = time.Unix(seconds, 0)
	case name == PlaceMark:
		f.Place = value
	case name == format.HeldName:
		f.isOnlyHeld = !format.Holds(value).HasOwnRetention()
		f.Retention = f.Retention && !f.isOnlyHeld
	case name == RemadeMark, name == AppliedMark, strings.HasPrefix(name, projectMark):
	case strings.HasPrefix(name, stateMark), strings.HasPrefix(name, usageMark):
		f.totals = append(f.totals, total{name, value})
	default:
		return false
	}
	return true
}

// set changes a mark, unless the inode is deleted.
func (t *Table) set(ino format.Ino, name, value string, flags int) error {
	err := t.volume.SetHidden(ino, name, value, flags)
	return env.Wrap(env.Ignore(err, unix.ESTALE, unix.ENODATA), "change the xattrs of the archive")
}

func (t *Table) remove(ino format.Ino, name string) error {
	err := t.volume.RemoveHidden(ino, name)
	return env.Wrap(env.Ignore(err, unix.ESTALE, unix.ENODATA), "change the xattrs of the archive")
}

// AddCopy records a copy, and that it is damaged if it says so.
func (t *Table) AddCopy(ino format.Ino, c *container.Copy) error {
	if c.Damaged {
		if err := t.set(ino, damagedMark+copyName(c), "", 0); err != nil {
			return err
		}
	}
	return t.set(ino, markOf(c), encodeCopy(c), 0)
}

// ChangeCopy rewrites the record of a copy. It does not bring back a record that was removed.
func (t *Table) ChangeCopy(ino format.Ino, c *container.Copy) error {
	return t.set(ino, markOf(c), encodeCopy(c), unix.XATTR_REPLACE)
}

// MarkVerified records that one of f.Copies was read and is right.
func (t *Table) MarkVerified(f *File, c *container.Copy) error {
	c.Verified = t.env.Now().Unix()
	if err := t.ChangeCopy(f.Ino, c); err != nil {
		return err
	}
	if err := t.ClearUnreadable(f, c); err != nil || !c.Damaged {
		return err
	}
	c.Damaged = false
	return t.remove(f.Ino, damagedMark+copyName(c))
}

// MarkDamaged records that one of f.Copies is wrong or gone. The change puts the file into the
// index, so an agent replaces the copy.
func (t *Table) MarkDamaged(f *File, c *container.Copy, why error) {
	if c.Damaged {
		return
	}
	c.Damaged = true
	err := t.set(f.Ino, damagedMark+copyName(c), fmt.Sprintf("%.1000s", why), 0)
	if source.Is(c.Destination) {
		t.env.Log.Error("a file has changed, has vanished or cannot be read at its source: import it again",
			"path", f.Path(), "err", errors.Join(why, err))
		return
	}
	t.env.Log.Error("a copy is damaged: it is made again from the file or another copy; check the destination",
		"path", f.Path(), "destination", c.Destination, "object", c.Object, "err", errors.Join(why, err))
}

// KeepGrowth must precede the first piece of a file that stays partly online for some time. It
// stores the proof of [File.hasOnlyGrown] if the mount that has extended the file has not done so.
func (t *Table) KeepGrowth(f *File) error {
	if f.Version == f.DataVersion || f.growth.Covers(f.Version, f.DataVersion) {
		return nil
	}
	return t.set(f.Ino, format.GrowthName, format.Growth{From: f.Version, To: f.DataVersion}.String(), 0)
}

// MarkRecall records the outcome of a recall.
func (t *Table) MarkRecall(f *File, outcome error) error {
	if outcome == nil {
		return t.set(f.Ino, recallMark, fmt.Sprint(t.env.Now().Unix()), 0)
	}
	if text := fmt.Sprintf("%.1000s", outcome); text != f.RecallError {
		return t.set(f.Ino, errorMark, text, 0)
	}
	return nil
}

func (f *File) dissentsAnew(c *container.Copy) bool {
	return c.Version == f.Version && !isRejected(&f.Entry, c) && Dissents(&f.Entry, c)
}

// RejectDissent records which copies dissent. It must precede a new copy: that may replace the
// oldest.
func (t *Table) RejectDissent(f *File) error {
	for i := range f.Copies {
		if c := &f.Copies[i]; f.dissentsAnew(c) {
			if err := t.set(f.Ino, rejectedName(c), "", 0); err != nil {
				return err
			}
			f.Xattrs = append(slices.Clip(f.Xattrs), container.Xattr{Name: container.Name(rejectedName(c))})
			t.env.Log.Error("a copy has other contents than an older one of the same version: it is kept, "+
				"and not used; see doc/reference/compatibility.md",
				"path", f.Path(), "destination", c.Destination, "object", c.Object)
		}
	}
	return nil
}

// wantedTotals appends the totals that f should have.
func (t *Table) wantedTotals(f *File, want []total) []total {
	if !f.HasData() {
		return want
	}
	size := strconv.FormatInt(min(f.Size, env.SumOf(min(f.Online+f.Offline, 1<<50), maxCountedHoles)), 10)
	want = append(want, total{StateMark(f.State()), size})
	if f.LacksSums() {
		want = append(want, total{uncheckedMark, size})
	}
	for i := range f.Copies {
		if c := &f.Copies[i]; source.Is(c.Destination) && !f.isObsolete(c) {
			name := fmt.Sprintf("%s%d.%d.0", usageMark, SourceTotal, SourceTotalOf(c.Destination)[1])
			want = append(want, total{name, size})
		}
	}
	for i, id := range f.Owners() {
		if slices.Contains(t.dir.Policy().Quota.By, policy.Owners[i]) {
			owner := "." + strconv.Itoa(i+1) + "." + strconv.FormatUint(id, 10)
			want = append(want, total{onlineMark + owner, strconv.FormatInt(f.Online, 10)},
				total{sizeMark + owner, size})
		}
	}
	return want
}

var onlineMark, sizeMark = fmt.Sprint(usageMark, OnlineTotal), fmt.Sprint(usageMark, SizeTotal)

var uncheckedMark = fmt.Sprint(usageMark, UncheckedTotal, ".0.0")

func (t *Table) hasWantedTotals(f *File) bool {
	var room [8]total
	want := t.wantedTotals(f, room[:0])
	return len(want) == len(f.totals) &&
		!slices.ContainsFunc(want, func(w total) bool { return !slices.Contains(f.totals, w) })
}

// HasTotals reports whether an agent has recorded a state of the file.
func (f *File) HasTotals() bool { return len(f.totals) > 0 }

// HasStaleTotals reports whether the state of a file has changed since an agent has seen it.
func (t *Table) HasStaleTotals(f *File) bool {
	return f.HasTotals() && !f.IsPathless && !t.hasWantedTotals(f)
}

// obsoleteMarks returns the marks other than totals that f need not have.
func (f *File) obsoleteMarks() (names []string) {
	for i := range f.Copies {
		if c := &f.Copies[i]; f.isObsolete(c) {
			names = append(names, markOf(c))
			if c.Damaged {
				names = append(names, damagedMark+copyName(c))
			}
			if isRejected(&f.Entry, c) && c.Version < f.Version {
				names = append(names, rejectedName(c))
			}
		}
	}
	for _, name := range f.leaving {
		if !slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return copyName(&c) == name }) {
			names = append(names, damagedMark+name, leavingMark+name)
		}
	}
	for _, name := range f.unreadable {
		if !slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return copyName(&c) == name }) {
			names = append(names, unreadableMark+name)
		}
	}
	if f.outdated != 0 && f.State() != Pending {
		names = append(names, outdatedMark)
	}
	if f.appends != nil && f.State() != Pending {
		names = append(names, format.AppendsName)
	}
	if f.RecallError != "" && f.Offline == 0 {
		names = append(names, errorMark)
	}
	if f.hasStagingMark && f.Offline == 0 {
		names = append(names, stagingMark)
	}
	if f.growth != (format.Growth{}) && f.Offline == 0 {
		names = append(names, format.GrowthName)
	}
	if f.sums != 0 && (!f.HasData() || !f.Rule.ChecksReads()) {
		names = append(names, format.FirstSums)
	}
	if f.damage.Version != 0 && f.damage.Version <= f.DataVersion && !f.Differs() {
		names = append(names, format.DamageName)
	}
	return names
}

// NeedsUpdate reports whether [Table.Update] would change a mark.
func (t *Table) NeedsUpdate(f *File) bool {
	return !t.hasWantedTotals(f) || len(f.obsoleteMarks()) > 0 || f.hasStaleFlags() ||
		slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return f.dissentsAnew(&c) })
}

// Update makes the totals of a file follow its state, and forgets obsolete copies. It changes
// nothing if they are right, and each change brings the file back through the index. So the marks
// become right although f may be out of date.
func (t *Table) Update(f *File) error {
	if err := t.RejectDissent(f); err != nil || f.IsPathless {
		return err
	}
	if err := t.ClearStaleFlags(f); err != nil {
		return err
	}
	want, remove := t.wantedTotals(f, nil), f.obsoleteMarks()
	for _, old := range f.totals {
		if !hasTotal(want, old.name) {
			remove = append(remove, old.name)
		}
	}
	for _, name := range remove {
		if err := t.remove(f.Ino, name); err != nil {
			return err
		}
	}
	for _, w := range want {
		if !slices.Contains(f.totals, w) {
			if err := t.set(f.Ino, w.name, w.value, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// Settle is Update with the marks that the file has now. The workers of several destinations record
// their copies of a file at the same time, and the last one must leave the right state.
func (t *Table) Settle(f *File) error {
	if !t.isSettling {
		defer t.settling.lock(f)()
	}
	now := *f
	now.Copies, now.Xattrs, now.Marks = nil, nil, Marks{}
	if err := t.readXattrs(&now, 0); err != nil {
		return env.IgnoreGone(err)
	}
	return t.Update(&now)
}
