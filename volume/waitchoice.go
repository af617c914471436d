// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "syscall"

// need is what an attempt of a call has lacked.
type need uint8

const (
	needsRecall  need = iota // data is offline
	needsHealing             // a chunk is bad
	needsSpace               // no data block is free
	needsPages               // another call keeps the file's pages out of the kernel for a moment
)

// waitMode is how a call waits.
type waitMode uint8

const (
	fails           waitMode = iota // it does not wait
	sleeps                          // it keeps its goroutine
	sleepsWithLimit                 // the same, for at most changeLimit
	isDeferred                      // it returns a [Deferred]
	jukebox                         // it leaves a placeholder, and a client of NFS repeats it
)

// EAGAIN has three meanings as the result of a call that does not wait.
const (
	// errJukebox makes the NFS server reply NFS3ERR_JUKEBOX, or NFS4ERR_DELAY with version 4.
	errJukebox = syscall.EAGAIN
	// errReadahead makes Linux ask again for each page that a program needs.
	errReadahead = syscall.EAGAIN
	// errNoShare tells a program that its user has too many calls that wait.
	errNoShare = syscall.EAGAIN
)

// waitFacts has facts that decide the [waitMode] of a call.
type waitFacts struct {
	need  need
	cause error // the result of a call that cannot wait for a bad chunk or for space

	onlyReads   bool // the call waits as a read, and not as a write or a writable mapping
	isReadahead bool // perhaps no program needs the data
	hasPages    bool // the call comes from the kernel's page cache
	canDefer    bool // the caller takes a [Deferred]
	isAttached  bool // the call comes from a block device
	isCrowded   bool // many reads wait for pages already

	isExport   bool // the mount has the option export
	isSnapshot bool // the devices are read-only
	hasAgent   bool // an agent heals bad chunks
}

// waitQuestions are the further facts. They cost a system call or a lock, so they are asked for
// only if they matter.
type waitQuestions struct {
	mayRecall  func() bool // the caller lacks the group of the option norecall_gid
	isUnserved func() bool // see [Caller.Unserved]
	isNFS      func() bool // see [Caller.Repeats]
	takeShare  func() bool // counts the call against its user's share, if that has room
}

// chooseWait decides how a call waits. It returns an error exactly if the call fails.
// See doc/reference/semantics.md#data-waiting.
func chooseWait(f waitFacts, ask waitQuestions) (waitMode, error) {
	// These waits must not begin, or would never end.
	switch {
	case f.need == needsSpace:
	case f.need == needsHealing && f.isReadahead && !f.hasPages: // the archiver looks for bad chunks
		return fails, f.cause
	case f.isReadahead: // it must not cause a recall
		return fails, errReadahead
	case f.need == needsHealing && (f.isSnapshot || !f.hasAgent):
		return fails, f.cause
	case f.need == needsRecall && f.isSnapshot:
		return fails, ErrNoRecall
	case f.need == needsRecall && !ask.mayRecall():
		return fails, syscall.EACCES
	case f.need == needsRecall && f.onlyReads && ask.isUnserved():
		return fails, recallError(syscall.ENODATA, ask.isNFS)
	}
	// These waits need no share.
	switch {
	case f.need == needsPages && f.canDefer && f.isCrowded:
		return isDeferred, nil
	case f.need == needsPages: // the wait is too brief to matter to a server or a share
		return sleeps, nil
	case ask.isNFS(): // the server has few threads for all its clients
		return jukebox, nil
	case f.canDefer && f.need != needsSpace: // it keeps no goroutine and no buffer
		return isDeferred, nil
	}
	// Linux locks the inode during a change by a program, and so can stop the whole directory.
	locksInode := f.need != needsSpace && !f.onlyReads && !f.hasPages && !f.isAttached
	hasShare := ask.takeShare()
	switch {
	case !hasShare && f.need == needsSpace:
		return fails, f.cause
	case !hasShare:
		return fails, errNoShare
	case f.isExport && locksInode:
		return sleepsWithLimit, nil
	}
	return sleeps, nil
}
