// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// Drafts wait for one sync until there are so many, or until they have so many bytes.
const (
	maxDrafts     = 4096
	maxDraftBytes = 256 << 20
	earlyDrafts   = 512 // the writeback starts after each so many
	fewDrafts     = 16  // up to here each is synced alone, which does not wait for other programs' data
)

// draft is a file that gets its name only when it is whole, or a hard link.
type draft struct {
	*entry
	inode
	own       inodeID    // the inode of fd, if it is known
	hasLooked bool       // the sink has seen what had its name
	replaces  bool       // its name is known to be taken
	temporary string     // its present name, if it has one
	first     *firstCopy // nil for a file without hard links
}

// drafts are those that wait until their data is durable.
type drafts struct {
	list  []*draft
	paths map[string]bool
	bytes int64
	early sync.WaitGroup
}

// draftLimit leaves half of the descriptors for other uses.
var draftLimit = sync.OnceValue(func() int {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // without it, no draft waits
	return int(min(limit.Cur/2, maxDrafts))
})

// create opens the file of a draft, without a name if the file system can do that. Other users
// cannot reach such a file, so it can get its last mode at once.
func (d *draft) create(dir int, firstMode, lastMode uint32) (err error) {
	d.fd, err = unix.Openat(dir, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, lastMode&0o777)
	if err == unix.ENOTSUP {
		err = d.makeTemporary(dir, func(name string) (err error) {
			d.fd, err = unix.Openat(dir, name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, firstMode&0o777)
			return err
		})
	}
	if err == nil {
		d.now, err = stat(d.fd) // after a write, this would be a request
		d.own = d.now.id
	}
	return err
}

// makeTemporary calls create with a temporary name. A repeated command chooses the same name, and
// so removes what a killed one has left.
func (d *draft) makeTemporary(dir int, create func(name string) error) error {
	_, name := split(d.path)
	name = fmt.Sprintf(".scoutfs-part-%d-%016x", os.Geteuid(), xxhash.Sum64String(name))
	err := create(name)
	if err == unix.EEXIST && unix.Unlinkat(dir, name, 0) == nil {
		err = create(name)
	}
	if err == nil {
		d.temporary = name
	}
	return err
}

// submit gives a whole draft its name, at once or after the next sync.
func (s *treeSink) submit(d *draft, waits bool) {
	if !waits {
		s.publish(d, nil)
		return
	}
	if len(s.drafts.list) == fewDrafts {
		// Linux waits some milliseconds whenever the table of descriptors grows, so it grows only
		// once.
		if fd, err := unix.FcntlInt(uintptr(s.cursor.top), unix.F_DUPFD_CLOEXEC, draftLimit()); err == nil {
			unix.Close(fd)
		}
	}
	if s.drafts.paths == nil {
		s.drafts.paths = map[string]bool{}
	}
	s.drafts.list = append(s.drafts.list, d)
	s.drafts.paths[d.path] = true
	s.drafts.bytes += d.size
	if len(s.drafts.list) >= draftLimit() || s.drafts.bytes >= maxDraftBytes {
		s.settle()
	} else if len(s.drafts.list)%earlyDrafts == 0 {
		// The device works meanwhile. The sync in settle gets any error again, by its own
		// descriptor.
		s.drafts.early.Go(func() { _ = unix.Syncfs(s.cursor.top) })
	}
}

// settle publishes the drafts that wait. Without the sync, a power cut could leave a name with the
// right times and without its data, and --update would keep that file.
func (s *treeSink) settle() {
	s.drafts.early.Wait()
	isSynced := map[uint64]bool{}
	for _, d := range s.drafts.list {
		if _, tried := isSynced[d.own.dev]; !tried && d.fd >= 0 {
			paysOff := len(s.drafts.list) > fewDrafts && !isOnFUSE(d.fd) // syncfs reaches few FUSE daemons
			isSynced[d.own.dev] = paysOff && unix.Syncfs(d.fd) == nil
		}
		var err error
		if d.fd >= 0 && !isSynced[d.own.dev] {
			err = except(unix.Fsync(d.fd), unix.EINVAL)
		}
		s.publish(d, err)
	}
	s.drafts = drafts{}
}

// publish names a draft unless it has failed, and closes it.
func (s *treeSink) publish(d *draft, err error) {
	if err == nil {
		err = s.name(d)
	}
	if err == nil {
		s.done(d.entry)
	} else if err != errDeclined {
		s.Failed(s.cannot("create", d.path, err))
	}
	s.discard(d, err)
}

func (s *treeSink) name(d *draft) (err error) {
	if d.linkTo != "" {
		if d.first != nil && d.first.err != nil {
			return d.first.err
		}
		if d.fd, err = s.cursor.open(d.linkTo, unix.O_PATH); err != nil {
			return err
		}
	}
	dir, name, err := s.cursor.parent(d.path)
	if err != nil {
		return err
	}
	link := func(name string) error {
		err := unix.Linkat(d.fd, "", dir, name, unix.AT_EMPTY_PATH)
		if err == unix.ENOENT { // before Linux 6.10, only root may do that
			err = unix.Linkat(unix.AT_FDCWD, procPath(d.fd), dir, name, unix.AT_SYMLINK_FOLLOW)
		}
		return err
	}
	if d.temporary == "" && !d.replaces {
		if err := link(name); err != unix.EEXIST {
			return err
		}
	}
	own := d.own
	if own == (inodeID{}) {
		a, _ := stat(d.fd)
		own = a.id
	}
	isUnknown := s.isTar && !d.hasLooked
	if s.NoClobber || d.linkTo != "" || isUnknown {
		switch old, err := statAt(dir, name, unix.AT_SYMLINK_NOFOLLOW); {
		case err != nil:
		case s.NoClobber || old.id == own:
			return errDeclined
		case old.isSymlink():
			defer s.cursor.closeFrom(0) // it may have passed through this name
		}
	}
	if d.temporary == "" {
		err = d.makeTemporary(dir, link)
	} else if a, _ := statAt(dir, d.temporary, unix.AT_SYMLINK_NOFOLLOW); a.id != own {
		d.temporary = ""
		err = errors.New("another command is writing the same file")
	}
	if err == nil {
		err = s.rename(dir, d.temporary, name)
	}
	if err == nil {
		d.temporary = ""
	}
	return err
}

// rename moves a whole draft to its name. A member of a stream also replaces an empty directory.
func (s *treeSink) rename(dir int, temporary, name string) error {
	err := unix.Renameat(dir, temporary, dir, name)
	if err != unix.EISDIR || !s.isTar {
		return err
	}
	if err := unix.Unlinkat(dir, name, unix.AT_REMOVEDIR); err != nil {
		return err
	}
	defer s.cursor.closeFrom(0) // it may have passed through this name
	return unix.Renameat(dir, temporary, dir, name)
}

// discard closes a draft, and removes its temporary name. err is why it has not got its name.
func (s *treeSink) discard(d *draft, err error) {
	if d.first != nil && d.linkTo == "" {
		d.first.err = err
	}
	if d.fd >= 0 {
		unix.Close(d.fd)
		d.fd = -1
	}
	if d.temporary != "" {
		dir, _, _ := s.cursor.parent(d.path)
		_ = unix.Unlinkat(dir, d.temporary, 0) // a repeated command tries again
		d.temporary = ""
	}
}
