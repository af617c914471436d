// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"context"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// idleCommit does not commit.
type idleCommit struct{ env.Volume }

func (idleCommit) Commit() error { return nil }

// versionlessRecord records a copy for the version that the file has at that moment.
type versionlessRecord struct{ env.Volume }

func (v versionlessRecord) SetHidden(ino format.Ino, name, value string, flags int) error {
	const mark = "scoutfs.hide.archive.copy."
	rest, isCopy := strings.CutPrefix(name, mark)
	isCopy = isCopy && !strings.HasPrefix(name, format.SumsPrefix)
	if err := v.Volume.SetHidden(ino, name, value, flags); err != nil || !isCopy || flags != 0 {
		return err
	}
	a, err := v.Attrs(ino)
	if err != nil {
		return err
	}
	return v.Volume.SetHidden(ino, fmt.Sprint(mark, a.Version, rest[strings.Index(rest, "."):]), value, 0)
}

// versionlessRelease releases whichever version the file has.
type versionlessRelease struct{ env.Volume }

func (v versionlessRelease) Release(ino format.Ino, version uint64, size int64) error {
	if v.Volume.Release(ino, version, size) == nil {
		return nil
	}
	a, err := v.Attrs(ino)
	if err != nil {
		return err
	}
	return v.Volume.Release(ino, a.Version, a.Size)
}

// hiddenIntents keeps all intents, and lists none.
type hiddenIntents struct{ env.Volume }

func isIntentName(name string) bool {
	return strings.Count(name, ".") == 2 && strings.Contains(name, ".copy")
}

func (v hiddenIntents) Remove(dir format.Ino, name string) error {
	if isIntentName(name) {
		return nil
	}
	return v.Volume.Remove(dir, name)
}

func (v hiddenIntents) ReadDir(dir format.Ino, fn func(client.DirEntry) error) error {
	return v.Volume.ReadDir(dir, func(e client.DirEntry) error {
		if isIntentName(e.Name) {
			return nil
		}
		return fn(e)
	})
}

// hollowDump hides the regular files from a walk of all inodes, so that no dump refers to their
// objects.
type hollowDump struct{ env.Volume }

func (v hollowDump) Allocated(first format.Ino, n int) ([]format.Ino, error) {
	inos, err := v.Volume.Allocated(first, n)
	return slices.DeleteFunc(inos, func(ino format.Ino) bool { a, _ := v.Attrs(ino); return a.Version > 0 }), err
}

// forgottenSum drops all records of an online file when one copy is damaged, and with them the
// checksum.
type forgottenSum struct{ env.Volume }

func (v forgottenSum) SetHidden(ino format.Ino, name, value string, flags int) error {
	if !strings.HasPrefix(name, "scoutfs.hide.archive.damaged.") {
		return v.Volume.SetHidden(ino, name, value, flags)
	}
	return v.Xattrs(ino, false, func(x client.Xattr) bool {
		if strings.HasPrefix(x.Name, "scoutfs.hide.archive.copy.") {
			_ = v.RemoveHidden(ino, x.Name) // another process may have been first
		}
		return false
	})
}

// lockingStage opens the file that it stages, and so waits for a writer that waits for the data.
type lockingStage struct{ env.Volume }

func (v lockingStage) Stage(ino format.Ino, version uint64, off int64, b []byte) error {
	if _, err := v.GetXattr(ino, "user.none"); err != syscall.ENODATA {
		return err
	}
	return v.Volume.Stage(ino, version, off, b)
}

// unmarkedDamage drops the marks of damaged and of leaving copies.
type unmarkedDamage struct{ env.Volume }

func (v unmarkedDamage) SetHidden(ino format.Ino, name, value string, flags int) error {
	if strings.HasPrefix(name, "scoutfs.hide.archive.damaged.") {
		return nil
	}
	return v.Volume.SetHidden(ino, name, value, flags)
}

// credulous has a record of each object and dump that it is asked for.
type credulous struct{ env.Volume }

func (v credulous) GetXattr(ino format.Ino, name string) ([]byte, error) {
	value, err := v.Volume.GetXattr(ino, name)
	if strings.HasPrefix(name, "scoutfs.hide.archive.known.") {
		err = env.Ignore(err, syscall.ENODATA)
	}
	return value, err
}

// firstOwner shows only the first owner of a destination.
type firstOwner struct{ objects.Store }

func (s firstOwner) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	if prefix == destination.OwnersPrefix {
		prefix += "000001"
	}
	return s.Store.List(ctx, prefix, opts)
}

// TestSimFindsPlantedFaults breaks each rule of the package comment at a seam.
func TestSimFindsPlantedFaults(t *testing.T) {
	testenv.Slow(t)
	plants := []struct {
		name, faults, steps, finding string
		plant                        func(*env.Env)
	}{
		{
			name: "an intent is not committed", steps: "copy",
			finding: "before its intent is committed",
			plant:   func(e *env.Env) { e.Volume = idleCommit{e.Volume} },
		}, {
			name: "a record lacks its version", steps: "copy backup repack",
			finding: "taken for damaged|wrong bytes|lacks its acknowledged",
			faults:  "outrun,copy,1,agent SetHidden scoutfs.hide.archive.copy. ", // no checksums
			plant:   func(e *env.Env) { e.Volume = versionlessRecord{e.Volume} },
		}, {
			name: "a release ignores the version", steps: "copy backup release",
			finding: "wrong bytes|cannot be recalled|lacks",
			faults:  "overtake,release,1,release Release",
			plant:   func(e *env.Env) { e.Volume = versionlessRelease{e.Volume} },
		}, {
			name: "a repack ignores intents", steps: "copy backup expire",
			finding: "although it has an intent",
			plant:   func(e *env.Env) { e.Volume = hiddenIntents{e.Volume} },
		}, {
			name: "a repack deletes what files need", steps: "copy backup expire",
			finding: "cannot be recalled|lacks|gets an error",
			plant:   func(e *env.Env) { e.Volume, e.OpenView = hollowDump{e.Volume}, simtest.NoView },
		}, {
			name: "rotten data gets a new checksum", steps: "copy backup rot",
			finding: "wrong bytes|lacks its acknowledged",
			plant:   func(e *env.Env) { e.Volume = forgottenSum{e.Volume} },
		}, {
			name: "a recall waits for its waiter", steps: "copy backup release undelete",
			finding: "a user gets an error: .*interrupted",
			faults:  "overtake,undelete,1,verify Keep",
			plant:   func(e *env.Env) { e.Volume = lockingStage{e.Volume} },
		}, {
			name: "a dump forgets a loss", steps: "copy backup lose",
			finding: "relies on the lost object",
			plant:   func(e *env.Env) { e.Volume = unmarkedDamage{e.Volume} },
		}, {
			name: "a copy goes without its mark", steps: "copy tier",
			finding: "drops its last copy",
			plant:   func(e *env.Env) { e.Volume = unmarkedDamage{e.Volume} },
		}, {
			name: "a clone trusts what it has not announced", steps: "copy clone",
			finding: "not the owner",
			plant:   func(e *env.Env) { e.Volume = credulous{e.Volume} },
		}, {
			name: "a rollback goes unnoticed", steps: "copy rollback",
			finding: "goes on after a rollback",
			plant:   func(e *env.Env) { e.Volume = credulous{e.Volume} },
		}, {
			name: "a volume ignores a new owner", steps: "copy backup take-over",
			finding: "not the owner",
			plant: func(e *env.Env) {
				e.Volume = credulous{e.Volume}
				open := e.OpenStore
				e.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
					s, err := open(ctx, address, opts)
					return firstOwner{s}, err
				}
			},
		},
	}
	for _, p := range plants[:testenv.Bulk(len(plants))] {
		t.Run(p.name, func(t *testing.T) {
			c := simCase{seed: 1, isCalm: true, faults: parseSimFaults(t, p.faults), steps: p.steps, plant: p.plant}
			c.play(t, func(t *testing.T, r *simRun) {
				if !slices.ContainsFunc(r.problems, regexp.MustCompile(p.finding).MatchString) {
					t.Errorf("no problem matches %q:\n%s", p.finding, strings.Join(r.story, "\n"))
				}
			})
		})
	}
}
