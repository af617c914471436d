// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/env"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// simFile is what the simulation knows of a file. Its owner identifies it, also after a restore.
// The fields change under simRun.mu, and only while the lock of its writer is held too, except for
// those of acknowledgements.
type simFile struct {
	uid      uint32
	ino      format.Ino
	writer   *simWriter
	names    []string // none: it is deleted
	data     []byte
	versions []uint64 // checksums of all contents that it has had
	moves    int      // changes of its names

	acked      int // index of the newest version that was acknowledged; 0: none
	ackedMoves int // moves when a backup began that succeeded; -1: none did

	isDying    bool // its last name is being removed, or is gone
	sharesName bool // it has replaced another file, or was replaced
	isRotten   bool // its online data
	isRevived  bool // by an undelete, so a release does not mean that a destination knows the inode
}

func (f *simFile) String() string { return fmt.Sprintf("file %d %v", f.uid, f.names) }

// simWriter is a user with a directory. It commits after each operation, and repeats one that a
// fault has hit.
type simWriter struct {
	*simRun
	machine  *simMachine
	dir, sub string // sub is a directory in dir that gets renamed
	lock     env.Lock
	rng      *rand.Rand
	own      []*simFile // those that have a name
	serial   int
}

func (w *simWriter) newName() string {
	w.serial++
	return fmt.Sprintf("%s/f%d", []string{w.dir, w.sub}[w.rng.IntN(2)], w.serial)
}

func (w *simWriter) bytes(n int) []byte {
	w.serial++
	return Contents(fmt.Sprint(w.dir, w.serial), n)
}

// perform repeats an operation until it is durable, and then enters it into the model.
func (w *simWriter) perform(op func(u simtest.User, isRetry bool), enter func()) {
	patience := 3 * SimLease
	if w.isCalm {
		patience = 5 * time.Second
	}
	for try := 1; !w.hasProblem(); try++ {
		start := time.Now()
		err := w.machine.host().Within(patience).Try(func(u simtest.User) { op(u, try > 1); u.Sync() })
		if err == nil {
			break
		}
		if !w.hasFired() || try == 5 || time.Since(start) >= patience {
			w.problem("a user gets an error: %v", err)
			break
		}
		time.Sleep(time.Second)
	}
	w.locked(enter)
}

// noteRelease acknowledges the version of a file that is offline.
func (w *simWriter) noteRelease(u simtest.User, f *simFile) {
	if !f.isRevived && u.Stat(f.names[0]).Offline > 0 {
		w.locked(func() { f.acked = len(f.versions) - 1 })
	}
}

// change makes one call that gives a file new contents.
func (w *simWriter) change(f *simFile, data []byte, op func(u simtest.User, name string)) {
	w.perform(func(u simtest.User, isRetry bool) {
		if !isRetry {
			w.noteRelease(u, f)
		} else { // a crash can leave a part of the write
			sum := xxhash.Sum64(u.Read(f.names[0]))
			w.locked(func() { f.versions = append(f.versions, sum) })
		}
		op(u, f.names[0])
	}, func() { f.data, f.versions = data, append(f.versions, xxhash.Sum64(data)) })
}

func resized(data []byte, size int) []byte {
	b := make([]byte, size)
	copy(b, data)
	return b
}

func (w *simWriter) write(f *simFile, off, n int) {
	piece, data := w.bytes(n), resized(f.data, max(len(f.data), off+n))
	copy(data[off:], piece)
	w.change(f, data, func(u simtest.User, name string) { u.WriteAt(name, piece, int64(off)) })
}

func (w *simWriter) overwrite(f *simFile) { w.write(f, 0, max(min(len(f.data), 5000), 1)) }

func (w *simWriter) truncate(f *simFile, size int) {
	w.change(f, resized(f.data, size), func(u simtest.User, name string) { u.Truncate(name, int64(size)) })
}

func (w *simWriter) create(size int) *simFile {
	// Version 0 only stands for "not acknowledged".
	f := &simFile{writer: w, names: []string{w.newName()}, versions: []uint64{0, xxhash.Sum64(nil)}, ackedMoves: -1}
	f.uid = w.uids.Add(1)
	var ino format.Ino
	w.perform(func(u simtest.User, _ bool) {
		u.As(f.uid, 0).WriteAt(f.names[0], nil, 0)
		ino = u.Stat(f.names[0]).Ino
	}, func() { f.ino, w.own, w.files = ino, append(w.own, f), append(w.files, f) })
	w.write(f, 0, size)
	return f
}

// giveUpName announces that a file loses a name, and returns the function that enters that.
func (w *simWriter) giveUpName(f *simFile) (lose func()) {
	w.locked(func() { f.isDying = len(f.names) == 1 })
	return func() {
		if f.names, f.moves = f.names[1:], f.moves+1; len(f.names) == 0 {
			w.own = slices.DeleteFunc(w.own, func(other *simFile) bool { return other == f })
		}
	}
}

func (w *simWriter) remove(f *simFile) {
	w.perform(func(u simtest.User, isRetry bool) {
		if !isRetry || u.Exists(f.names[0]) {
			w.noteRelease(u, f)
			u.Remove(f.names[0])
		}
	}, w.giveUpName(f))
}

func (w *simWriter) move(old, name string, enter func()) {
	w.perform(func(u simtest.User, isRetry bool) {
		if !isRetry || u.Exists(old) {
			u.Rename(old, name)
		}
	}, enter)
}

func (w *simWriter) rename(f *simFile) {
	name := w.newName()
	w.move(f.names[0], name, func() { f.names, f.moves = append([]string{name}, f.names[1:]...), f.moves+1 })
}

// replace saves a file as an editor does.
func (w *simWriter) replace(f *simFile) {
	heir, name, lose := w.create(1+w.rng.IntN(9000)), f.names[0], w.giveUpName(f)
	w.move(heir.names[0], name, func() {
		heir.names, heir.moves, heir.sharesName, f.sharesName = []string{name}, heir.moves+1, true, true
		lose()
	})
}

func (w *simWriter) link(f *simFile) {
	name := w.newName()
	w.perform(func(u simtest.User, isRetry bool) {
		if !isRetry || !u.Exists(name) {
			u.Link(f.names[0], name)
		}
	}, func() { f.names, f.moves = append(slices.Clip(f.names), name), f.moves+1 })
}

func (w *simWriter) renameDirectory() {
	w.serial++
	old, name := w.sub, fmt.Sprintf("%s/d%d", w.dir, w.serial)
	w.move(old, name, func() {
		w.sub = name
		for _, f := range w.own {
			f.names = slices.Clone(f.names)
			for i := range f.names {
				if rest, ok := strings.CutPrefix(f.names[i], old+"/"); ok {
					f.names[i], f.moves = name+"/"+rest, f.moves+1
				}
			}
		}
	})
}

func (w *simWriter) read(f *simFile) {
	w.perform(func(u simtest.User, _ bool) {
		w.noteRelease(u, f)
		if !bytes.Equal(u.Read(f.names[0]), f.data) && !f.isRotten {
			w.problem("a user reads wrong bytes from %v", f)
		}
	}, func() {})
}

// anything does a random operation.
func (w *simWriter) anything() {
	rng := w.rng
	if len(w.own) < 3 {
		w.create(1 + rng.IntN(20_000))
		return
	}
	f := w.own[rng.IntN(len(w.own))]
	if f.isRotten { // a change would make the rot a part of the next version
		return
	}
	switch size := len(f.data); rng.IntN(13) {
	case 0:
		w.create(1 + rng.IntN(20_000))
	case 1:
		w.overwrite(f)
	case 2:
		w.write(f, rng.IntN(size+1), 1+rng.IntN(9000))
	case 3:
		w.write(f, size, 1+rng.IntN(5000))
	case 4:
		w.truncate(f, rng.IntN(size+5000))
	case 5:
		w.truncate(f, 0)
		w.write(f, 0, 1+rng.IntN(9000))
	case 6:
		w.write(f, size+80_000, 1+rng.IntN(5000))
	case 7:
		w.rename(f)
	case 8:
		w.replace(f)
	case 9:
		w.remove(f)
	case 10:
		w.link(f)
	case 11:
		w.renameDirectory()
	default:
		w.read(f)
	}
}

// work does random operations, with pauses in which calls of the archiver fall.
func (w *simWriter) work(n int) {
	for range n {
		var pause time.Duration
		w.alone(func() { w.anything(); pause = time.Duration(w.rng.IntN(1500)) * time.Millisecond })
		time.Sleep(pause)
	}
}

func (w *simWriter) alone(fn func()) {
	defer w.lock.Acquire()()
	fn()
}

// each calls fn for the files that the writer has now.
func (w *simWriter) each(fn func(*simFile)) {
	w.alone(func() {
		for _, f := range slices.Clone(w.own) {
			fn(f)
		}
	})
}
