// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/format/treecall"
)

// maxOpenDirs is how many directories of a walk may wait for their attributes.
const maxOpenDirs = 4096

// treeSink makes entries below a directory.
type treeSink struct {
	Observer
	CopyOptions
	isTar    bool   // entries come in any order, and replace those of any other type
	path     string // the top, for messages
	cursor   cursor
	opener   opener
	present  *present
	volumes  *volumes
	device   uint64 // the file system of the top
	isVolume bool   // that is a volume
	hasCalls bool
	calls    []treecall.Entry // the buffer of a put

	dirs    []*entry          // the directories that get their attributes after their contents
	skipped *entry            // the last directory of a walk that could not be made
	special map[string]uint32 // the bits 07000 of the directories that have any
	umask   uint32
	copies  map[inodeID]*firstCopy
	drafts  drafts
	lost    lostXattrs

	realDirs map[string]bool // the directories of a stream whose paths pass no symbolic link

	// These spare requests for each file.
	newDirs map[string]bool // the unfinished directories that hold only what one source has given
	lastDir struct {
		path              string
		isKnown, lacksACL bool // whether it has no default ACL
	}
}

// firstCopy is the first name that the sink has given to a file with hard links.
type firstCopy struct {
	path string
	err  error // why it has not got that name after all
}

func openSink(dir string, options CopyOptions, o Observer) (*treeSink, error) {
	top, err := openAt(unix.AT_FDCWD, cmp.Or(dir, "."), unix.O_DIRECTORY)
	if err == unix.EACCES {
		top, err = openAt(unix.AT_FDCWD, cmp.Or(dir, "."), unix.O_DIRECTORY|unix.O_PATH)
	}
	if err != nil {
		return nil, err
	}
	s := &treeSink{
		Observer: o, CopyOptions: options, path: dir, cursor: cursor{top: top},
		volumes: new(volumes), copies: map[inodeID]*firstCopy{}, newDirs: map[string]bool{},
	}
	a, _ := stat(top)
	s.device = a.id.dev
	s.isVolume = isOnVolume(top)
	s.hasCalls = s.isVolume
	if s.isVolume {
		s.volumes.isVolume.Store(a.id.dev, true)
	}
	s.cursor.commits = &commits{volumes: s.volumes}
	s.cursor.commits.note(top)
	s.special = map[string]uint32{"": a.mode & 0o7000}
	s.umask = uint32(unix.Umask(0o077))
	unix.Umask(int(s.umask))
	if s.Update || s.NoClobber {
		s.present = &present{
			keepsOlder: s.NoClobber, observer: o, volumes: s.volumes, hasCalls: s.hasCalls, cursor: cursor{top: top},
		}
	}
	return s, nil
}

// close completes the tree, and commits it.
func (s *treeSink) close() {
	s.finishDirs(s.dirs)
	s.lost.warn(s)
	s.opener.close()
	s.cursor.closeFrom(0)
	if s.present != nil {
		s.present.cursor.closeFrom(0)
	}
	unix.Close(s.cursor.top)
	s.cursor.commits.finish(s)
}

func (s *treeSink) cannot(verb, path string, err error) error {
	if err == nil {
		return nil
	}
	if path == "." && s.path != "" {
		path = ""
	}
	return cannot(verb, join(s.path, path), err)
}

func (s *treeSink) report(err error) {
	if err != nil {
		s.Failed(err)
	}
}

func (s *treeSink) done(e *entry) {
	if !e.isImplied {
		s.Done(e.origin(), join(s.path, e.path), e.isDir())
		s.Progress(1, 0)
	}
}

// take is the sink of a [transfer].
func (s *treeSink) take(b batch) error {
	made := s.put(b, s.firstCreations())
	if s.isTar {
		s.putMembersAgain(b, made)
	} else {
		s.putLinks(b, made)
	}
	for i, isMade := range made {
		e := b.entries[i]
		delete(s.realDirs, e.path) // a file can replace an empty directory
		switch {
		case e.isFound:
			s.foundDir(e, 0)
		case isMade && e.isDir():
			s.madeDir(e)
		case isMade && e.linkTo != "":
			s.done(e)
		case isMade:
			if s.linksTo(e) {
				s.copies[e.id] = &firstCopy{path: e.path}
			}
			s.done(e)
			s.Progress(0, int64(len(e.data)))
		case s.skipped != nil && e.from == s.skipped.from && isWithin(e.path, s.skipped.path):
		case e.err != nil:
			s.Failed(e.err)
		default:
			err := s.make(e)
			s.report(err)
			if err != nil && e.isDir() && !s.isTar {
				s.skipped = e
			}
		}
	}
	if len(s.dirs) > maxOpenDirs && !s.isTar {
		last := s.dirs[len(s.dirs)-1]
		isOpen := func(e *entry) bool { return isWithin(last.path, e.path) }
		s.finishDirs(slices.DeleteFunc(slices.Clone(s.dirs), isOpen))
		s.dirs = slices.DeleteFunc(s.dirs, func(e *entry) bool { return !isOpen(e) })
	}
	return nil
}

// firstCreations returns [treeSink.creation] for one batch. A put overtakes the ordinary calls for
// earlier entries, so it gets only the first entry of each inode and of each path.
func (s *treeSink) firstCreations() func(*entry, *treecall.Entry) bool {
	inodes, paths := map[inodeID]bool{}, map[string]bool{}
	return func(e *entry, t *treecall.Entry) bool {
		isFirst := true
		if s.linksTo(e) {
			isFirst = s.copies[e.id] == nil && !inodes[e.id]
			inodes[e.id] = true
		}
		if s.hasSeveralSources() {
			isFirst = isFirst && !paths[e.path]
			paths[e.path] = true
		}
		return isFirst && s.creation(e, t)
	}
}

func (s *treeSink) hasSeveralSources() bool { return !s.isTar && len(s.opener.sources) > 1 }

// putLinks offers the daemon the further names of files whose first copy exists, and adds those
// that it has made to made. Only in a single tree can no other entry replace that copy.
func (s *treeSink) putLinks(b batch, made []bool) {
	if !s.hasCalls || s.hasSeveralSources() || len(s.drafts.list) > 0 {
		return
	}
	firsts := map[inodeID]string{}
	var places []int
	for i, e := range b.entries {
		if !s.linksTo(e) || !e.isRegular() || e.isKept {
			continue
		}
		if made[i] {
			firsts[e.id] = e.path
			continue
		}
		e.linkTo = firsts[e.id]
		first := s.copies[e.id]
		if first != nil && first.err == nil {
			e.linkTo = first.path
		}
		if e.linkTo != "" {
			places = append(places, i)
		}
	}
	s.putSome(b, places, made, s.link)
}

// link converts a hard link.
func (s *treeSink) link(e *entry, t *treecall.Entry) bool {
	t.Flags, t.Target = treecall.Link, e.linkTo
	if s.unlinksFirst() {
		t.Flags |= treecall.UnlinkFirst
		t.Guard = s.guard(e)
	}
	return true
}

// putSome is [treeSink.put] for the entries at some places of a batch. It adds its results to made.
func (s *treeSink) putSome(b batch, places []int, made []bool, convert func(*entry, *treecall.Entry) bool) {
	some := batch{data: b.data}
	for _, place := range places {
		some.entries = append(some.entries, b.entries[place])
	}
	for i, isMade := range s.put(some, convert) {
		made[places[i]] = isMade
	}
}

// put offers the entries that convert accepts to the daemon, and returns which ones it has done.
func (s *treeSink) put(b batch, convert func(*entry, *treecall.Entry) bool) []bool {
	isDone := make([]bool, len(b.entries))
	if !s.hasCalls {
		return isDone
	}
	var places []int
	for i, e := range b.entries {
		dir, name := split(e.path)
		s.calls = append(s.calls[:len(places)],
			treecall.Entry{Dir: dir, Name: name, Target: e.target, Off: uint64(e.off)})
		if name != "." && convert(e, &s.calls[len(places)]) {
			places = append(places, i)
		}
	}
	for len(places) > 0 && s.hasCalls {
		n, err := client.File{Fd: s.cursor.top}.PutTree(s.calls[:len(places)], b.data, 0)
		s.hasCalls = !s.volumes.refuses(err, s.cursor.top, s)
		tried := places[:n]
		places = places[:0]
		for i, place := range tried {
			e, call := b.entries[place], &s.calls[i]
			if call.Err == unix.EEXIST && !s.isTar && s.replacement(e, call) {
				s.calls[len(places)], places = *call, append(places, place)
				continue
			}
			isDone[place], e.refusal = call.Err == 0, call.Err
			for _, x := range e.xattrs {
				if isDone[place] && e.linkTo == "" && s.leavesOut(x) {
					s.lost.add(x.name)
				}
			}
		}
	}
	return isDone
}

func timeOf(t unix.Timespec) format.Timespec {
	return format.Timespec{Sec: uint64(t.Sec), Nsec: uint32(t.Nsec)}
}

// creation converts an entry that is to be made.
func (s *treeSink) creation(e *entry, t *treecall.Entry) bool {
	t.Item.Mode = s.firstMode(e)
	switch {
	case e.isDir():
		return true
	case e.err != nil || e.isKept || e.linkTo != "" || e.isRegular() && e.data == nil:
		return false
	case e.isRegular() && e.isSparse:
		t.Flags = treecall.Sparse
	}
	t.Item.Size = uint64(len(e.data))
	return s.addAttributes(e, t)
}

// completion converts a directory that has its contents.
func (s *treeSink) completion(e *entry, t *treecall.Entry) bool {
	t.Flags = treecall.Existing
	// It must stay searchable for the subdirectories that the daemon hands back.
	if e.isOld && !e.isFound || e.lent != 0 || e.mode&0o100 == 0 || !s.addAttributes(e, t) {
		return false
	}
	t.Item.Mode = s.finalMode(e.mode, s.special[e.path])
	if e.isOld && s.Keep&KeepMode == 0 {
		t.Item.Mode &^= s.umask
		t.Flags |= treecall.SetMode | treecall.KeepSpecialBits
		return t.Item.Mode&0o100 != 0
	}
	if s.special[e.path] != 0 && t.Flags&treecall.TryOwner != 0 { // a refusal must not clear these bits
		t.Flags ^= treecall.TryOwner | treecall.SetOwner
	}
	return true
}

// finalMode returns the mode for an inode whose mode is kept. As with cp, a directory keeps the
// bits 07000 that it has now, unless the original has some. So a group's tree stays set-group-id.
func (s *treeSink) finalMode(original, now uint32) uint32 {
	if original&(unix.S_IFMT|0o7000) == unix.S_IFDIR && !s.isTar {
		return original | now&0o7000
	}
	return original
}

// addAttributes is [treeSink.apply] for a put.
func (s *treeSink) addAttributes(e *entry, t *treecall.Entry) bool {
	if s.Keep&KeepOwner != 0 {
		t.Item.UID = e.uid
		t.Item.GID = e.gid
		if s.Keep&NeedOwner != 0 {
			t.Flags |= treecall.SetOwner
		} else {
			t.Flags |= treecall.TryOwner
		}
	}
	if s.Keep&KeepMode != 0 && !e.isSymlink() {
		t.Item.Mode = e.mode
		t.Flags |= treecall.SetMode
		if s.Keep&KeepNoACL != 0 {
			t.Flags |= treecall.DropACLs
		}
	}
	if s.Keep&KeepTimes != 0 {
		t.Item.Mtime = timeOf(e.mtime)
		t.Flags |= treecall.SetMtime
		if e.atime.Nsec != unix.UTIME_OMIT {
			t.Item.Atime = timeOf(e.atime)
			t.Flags |= treecall.SetAtime
		}
	}
	for _, x := range e.xattrs {
		if s.Keep.covers(x) && !s.leavesOut(x) && !t.Xattrs.Add(x.name, x.value) {
			return false
		}
	}
	return true
}

// leavesOut reports whether a put goes without an xattr that an ordinary call could not set either.
func (s *treeSink) leavesOut(x xattr) bool {
	return s.Keep&NeedXattrs == 0 && s.Keep.covers(x) && volumeRefuses(x)
}

// firstMode returns the mode with which an entry is made. Other users get no access before the
// owner and the ACL are right.
func (s *treeSink) firstMode(e *entry) uint32 {
	mode := e.mode &^ 0o7000
	switch {
	case e.isImplied || e.isSymlink():
		return mode
	case s.Keep&KeepMode != 0:
		mode &^= 0o077
	case s.DefaultMode && e.isDir():
		mode |= 0o777
	case s.DefaultMode:
		mode = e.kind() | 0o666
	}
	if e.isDir() && !s.isTar {
		mode = mode&^(s.umask&0o022) | e.mode&unix.S_ISVTX // cp does that even under a default ACL
	}
	if e.isDir() {
		return mode | 0o700
	}
	return mode
}

// linksTo reports whether the further names of an entry's inode become hard links. A symbolic link
// that is followed is such a name.
func (s *treeSink) linksTo(e *entry) bool {
	isFollowed := s.FollowAll || s.FollowOperands && e.rel == ""
	return s.Keep&KeepLinks != 0 && e.err == nil && !e.isDir() && (e.hasLinks() || isFollowed)
}

func (s *treeSink) madeDir(e *entry) {
	s.noteRealDir(e)
	parent, _ := split(e.path)
	if bits := s.special[parent]&unix.S_ISGID | s.firstMode(e)&unix.S_ISVTX; bits != 0 {
		s.special[e.path] = bits
	}
	if s.Keep&KeepMode == 0 && !s.DefaultMode {
		e.lent = ^e.mode & 0o700
	}
	s.done(e)
	if !e.isImplied {
		s.dirs = append(s.dirs, e)
	}
	if s.isVolume && !s.isTar {
		s.newDirs[e.path] = true
	}
}

// finishDirs gives directories their attributes, each before its parent. If a path occurs twice,
// its last entry counts.
func (s *treeSink) finishDirs(dirs []*entry) {
	s.settle()
	s.lastDir.isKnown = false
	for _, e := range dirs {
		delete(s.newDirs, e.path)
	}
	key := func(e *entry) string { return strings.TrimPrefix(e.path+"/", "./") }
	slices.Reverse(dirs)
	slices.SortStableFunc(dirs, func(a, b *entry) int { return strings.Compare(key(b), key(a)) })
	dirs = slices.CompactFunc(dirs, func(a, b *entry) bool { return a.path == b.path })
	if s.Keep&KeepAll == 0 {
		dirs = slices.DeleteFunc(dirs, func(e *entry) bool { return e.lent == 0 && !e.isOld })
	}
	for part := range slices.Chunk(dirs, batchEntries) {
		for i, isDone := range s.put(batch{entries: part}, s.completion) {
			if !isDone {
				s.report(s.finishDir(part[i]))
			}
			delete(s.special, part[i].path)
		}
	}
}

func (s *treeSink) finishDir(e *entry) error {
	fd, err := s.cursor.open(e.path, unix.O_PATH|unix.O_DIRECTORY)
	if err == unix.ENOTDIR && s.isTar { // a later member has replaced it
		return nil
	}
	if err != nil {
		return s.cannot("set the attributes of", e.path, err)
	}
	defer unix.Close(fd)
	if err := s.apply(&inode{fd: fd}, e.path, &e.attributes, s.Keep); err != nil || s.Keep&KeepMode != 0 {
		return err
	}
	now, err := stat(fd)
	mode := now.mode &^ e.lent
	if e.isOld && s.isTar {
		mode = mode&^0o777 | e.mode&0o777&^s.umask
	}
	if err == nil && mode != now.mode {
		err = chmod(fd, mode)
	}
	return s.cannot("set the mode of", e.path, err)
}
