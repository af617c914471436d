// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package state is the state directory of an archive, [container.Dir] in the root of the volume:
// its notes, its policy and its subdirectories.
//
// The directory is found once, and used by its inode number afterwards, so the owner of the root
// directory cannot put another one in its place. All state but the witness is
// also in names and xattrs. These need no data blocks, so agents work on a full volume.
package state

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

// Names in the state directory.
const (
	PolicyFile = "policy.toml"
	QueueDir   = "queue"   // jobs
	WorkersDir = "members" // a directory for each process that works on the archive, with its jobs
	IntentsDir = "writing" // objects whose copies are not recorded yet
	CountsDir  = "counts"  // the counts of verifications
)

// NotePrefix starts the names of notes, which are JSON in xattrs. A note is replaced atomically.
const NotePrefix = "trusted.archive."

// ErrUntrusted is the error for a state directory that users can change.
var ErrUntrusted = fmt.Errorf("%w", text.Explained(unix.EPERM))

// Dir is the state directory.
type Dir struct {
	// ID names the archive. It is the same in all destinations, and after a restore. It is empty if
	// the volume has no archive.
	ID string

	env    *env.Env
	ino    format.Ino // 0 until the directory exists
	policy atomic.Pointer[policy.Policy]
	parsed atomic.Pointer[parsedPolicy]

	rehearsal atomic.Pointer[[]string] // the note of that name; nil until it is read

	loading env.Lock // keeps an older policy from replacing a newer one
	pausing pausing

	mu        sync.Mutex
	policyErr error // what is wrong with the policy file; guarded by mu
}

// Open finds the state directory. It is no error if there is none.
func Open(e *env.Env) (*Dir, error) {
	d := &Dir{env: e, loading: env.NewLock(1)}
	return d, env.Ignore(d.find(), unix.ENOENT)
}

func (d *Dir) find() error {
	st, err := d.env.Volume.Lookup(format.RootIno, container.Dir)
	if err != nil {
		return env.Wrap(err, "%s", d.Path())
	}
	if err := checkOwner(d.Path(), &st); err != nil {
		return err
	}
	if err := d.env.Volume.Keep(st.Ino); err != nil {
		return env.Wrap(err, "open %s", d.Path())
	}
	d.ino = st.Ino
	return d.Note("id", &d.ID)
}

func checkOwner(path string, st *client.Stat) error {
	if st.UID != 0 || st.Mode&(unix.S_IFMT|0o022) != unix.S_IFDIR {
		return fmt.Errorf("%s must be a directory that only root can change: correct its owner and mode if it is "+
			"the archive's, and otherwise move it away: %w", path, ErrUntrusted)
	}
	return nil
}

// Check fails if the directory that was found is not the state directory any more, or if users can
// change it. It does not look into the root directory, whose lock all mounts need.
func (d *Dir) Check() error {
	v, isInPlace := d.env.Volume, false
	err := v.Names(d.ino, func(n client.Name) bool {
		isInPlace = n.Dir == format.RootIno && n.Name == container.Dir
		return false
	})
	if env.IgnoreGone(err) != nil {
		return env.Wrap(err, "%s", d.Path())
	}
	if !isInPlace {
		return fmt.Errorf("%s was removed or renamed: move it back, or run 'scoutfs archive init --to ADDRESS %s' "+
			"with the old destinations and restart the agents: %w", d.Path(), v.Dir(), unix.ENOENT)
	}
	st, err := v.Stat(d.ino)
	if err != nil {
		return env.Wrap(err, "%s", d.Path())
	}
	return checkOwner(d.Path(), &st)
}

// Ino returns the inode of the directory, or 0.
func (d *Dir) Ino() format.Ino { return d.ino }

// Path returns a path in the state directory, for messages.
func (d *Dir) Path(names ...string) string {
	return filepath.Join(d.env.Volume.Dir(), container.Dir, filepath.Join(names...))
}

// Sub returns a subdirectory. It makes one that is missing.
func (d *Dir) Sub(name string) (format.Ino, error) {
	ino, err := MakeDir(d.env.Volume, d.ino, name)
	return ino, env.Wrap(err, "%s", d.Path(name))
}

// List returns a subdirectory and its entries. One that is missing has none.
func (d *Dir) List(name string) (format.Ino, []client.DirEntry, error) {
	st, err := d.env.Volume.Lookup(d.ino, name)
	var list []client.DirEntry
	if err == nil {
		list, err = env.List(d.env.Volume, st.Ino)
	}
	return st.Ino, list, env.Wrap(env.IgnoreGone(err), "read %s", d.Path(name))
}

// MakeDir returns a directory in the state directory or below it, and makes it if it is missing.
func MakeDir(v env.Volume, parent format.Ino, name string) (format.Ino, error) {
	st, err := v.Lookup(parent, name)
	if err != unix.ENOENT {
		return st.Ino, err
	}
	ino, err := v.Mknod(parent, name, unix.S_IFDIR|0o700, 0)
	if err == unix.EEXIST {
		st, err = v.Lookup(parent, name)
		ino = st.Ino
	}
	return ino, err
}

// MakeFile makes a file whose name or xattrs are state that cannot be found again.
func MakeFile(v env.Volume, parent format.Ino, name string) (format.Ino, error) {
	ino, err := v.Mknod(parent, name, unix.S_IFREG|0o600, 0)
	if err == nil {
		Pad(v, ino)
	}
	return ino, err
}

// Pad gives an empty file a hole of one byte, so that a cleanup of empty files passes over it. The
// call fails for any other file, and the state is as good without the hole.
func Pad(v env.Volume, ino format.Ino) {
	_ = v.SetAttrX(ino, format.IocAttrX{Mask: format.IocAttrSize | format.IocAttrDataVersion, Size: 1, DataVersion: 1})
}

// Note reads a note of the state directory. It leaves v as it is if there is none.
func (d *Dir) Note(name string, v any) error {
	if d.ino == 0 {
		return nil
	}
	return env.Wrap(ReadNote(d.env.Volume, d.ino, name, v), "read %s of %s", name, d.Path())
}

// SetNote replaces a note of the state directory.
func (d *Dir) SetNote(name string, v any) error {
	return env.Wrap(WriteNote(d.env.Volume, d.ino, name, v), "write %s of %s", name, d.Path())
}

// ReadNote reads a note of any inode. It leaves v as it is if there is none.
func ReadNote(vol env.Volume, ino format.Ino, name string, v any) error {
	b, err := vol.GetXattr(ino, NotePrefix+name)
	if err != nil {
		return env.Ignore(err, unix.ENODATA)
	}
	return json.Unmarshal(b, v)
}

// WriteNote replaces a note of any inode.
func WriteNote(vol env.Volume, ino format.Ino, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return vol.SetXattr(ino, NotePrefix+name, b)
}

// SetUp makes the state directory of the archive id. A policy file that is there stays. It must not
// be called beside other methods.
func (d *Dir) SetUp(id, text string) error {
	v := d.env.Volume
	if d.ino == 0 {
		if _, err := v.Mknod(format.RootIno, container.Dir, unix.S_IFDIR|0o700, 0); env.Ignore(err,
			unix.EEXIST) != nil {
			return env.Wrap(err, "make %s", d.Path())
		}
		if err := d.find(); err != nil {
			return err
		}
	}
	_ = v.RemoveXattr(d.ino, "system.posix_acl_default") // restored files are made here, and must inherit none
	for _, name := range []string{QueueDir, WorkersDir, IntentsDir} {
		if _, err := d.Sub(name); err != nil {
			return err
		}
	}
	if d.ID == "" {
		if err := d.SetNote("since", d.env.Now()); err != nil {
			return err
		}
	}
	if old, _ := v.ReadFile(d.ino, PolicyFile, 1); len(old) == 0 {
		if err := env.Ignore(v.Remove(d.ino, PolicyFile), unix.ENOENT); err != nil {
			return env.Wrap(err, "replace %s", d.Path(PolicyFile))
		}
		if err := d.writePolicyFile(text); err != nil {
			return err
		}
	}
	if err := d.PlaceWitness(); err != nil {
		return err
	}
	if err := d.setGoodPolicy(text); err != nil {
		return env.Wrap(err, "store the policy in %s", d.Path())
	}
	if err := d.SetNote("id", id); err != nil {
		return err
	}
	d.ID = id
	if err := d.LoadPolicy(); err != nil {
		return err
	}
	return v.Commit()
}
