// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
	"scoutfs/format/treecall"
	"scoutfs/host/owners"
)

// tarSource reads the members of a stream, whose names it does not trust.
type tarSource struct {
	Observer
	TarOptions
	*pipe
	present  *present
	existing *presentDir // the directory of the last member
	wanted   wanted
	in       *tar.Reader
	dirs     map[string]bool     // the directories that the sink was given
	inBatch  map[string]bool     // the paths in the current batch, and the targets of its links
	ids      map[[2]string]int64 // the numbers of users and groups; -1 if the host knows none
	warned   map[[2]string]bool  // the unknown names in ACLs that the user was told of
}

// Unpack extracts a stream as tar -x does, or only the members with the given names. It changes
// nothing outside of the directory. It returns an error if it cannot read the whole stream.
func Unpack(r io.Reader, names []string, options TarOptions, o Observer) error {
	s, err := openSink(options.Dir, options.CopyOptions, o)
	if err != nil {
		return cannot("open", options.Dir, err)
	}
	s.path = ""
	s.isTar = true
	s.realDirs = map[string]bool{"": true}
	s.cursor.followsInside = true
	in := bufio.NewReaderSize(r, 64<<10)
	rest := io.LimitReader(in, 1<<20) // the writer of a pipe must get rid of its padding
	if c := recognize(in, options.Compressor); c != nil {
		plain, err := c.decompress(in)
		if err != nil {
			s.close()
			return streamError(err)
		}
		defer plain.Close()
		in = bufio.NewReaderSize(plain, 64<<10)
		rest = in // the last checksum follows the end mark
	}
	t := &tarSource{
		Observer: o, TarOptions: options, present: s.present, wanted: wantedOf(names), in: tar.NewReader(endless{in}),
		dirs: map[string]bool{"": true}, inBatch: map[string]bool{},
		ids: map[[2]string]int64{}, warned: map[[2]string]bool{},
	}
	if err := t.feed(s); err != nil {
		return streamError(err)
	}
	t.wanted.reportMissing(names, o)
	isPadding, err := hasOnlyZeros(rest)
	if err == nil && !isPadding {
		o.Warn(errors.New("data after the end of the stream was ignored; extract concatenated streams one by one"))
	}
	return streamError(err)
}

// streamError words an error of the input.
func streamError(err error) error {
	var ofFile *fs.PathError
	switch {
	case err == nil || errors.Is(err, errProgram) || errors.As(err, &ofFile):
		return err
	case err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the input is cut off or no tar stream, so files may be missing")
	}
	return fmt.Errorf("the input is damaged or no tar stream, so files may be wrong or missing: %w", err)
}

// endless is a stream that must not end. archive/tar reads nothing after the end mark, but it
// accepts a stream without one.
type endless struct{ r io.Reader }

func (e endless) Read(b []byte) (int, error) {
	n, err := e.r.Read(b)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// feed gives a sink all members, and closes it.
func (t *tarSource) feed(s *treeSink) (err error) {
	defer holdSignals()()
	defer s.close()
	_ = transfer(func(p *pipe) { // this sink reports its errors itself
		t.pipe = p
		err = t.run()
		t.existing.close()
	}, s.take)
	return err
}

func (t *tarSource) run() error {
	for {
		h, err := t.in.Next()
		if except(err, tar.ErrInsecurePath) != nil {
			return except(err, io.EOF)
		}
		if !t.selects(h) {
			continue
		}
		e, err := t.entryOf(h)
		if err != nil {
			t.Failed(cannot("extract", h.Name, err))
		} else if err := t.pass(e); err != nil {
			return err
		}
	}
}

// selects reports whether a member is to be extracted.
func (t *tarSource) selects(h *tar.Header) bool {
	name := trimSlashes(h.Name)
	switch {
	case h.Typeflag == tar.TypeXGlobalHeader, h.Typeflag == 'V': // V is a label
		return false
	case len(name) > maxMemberName: // to match it would take long, and it is refused later
		return true
	case !t.wanted.has(name), t.Excluded != nil && t.Excluded.match(name):
		return false
	}
	return strip(name, t.StripComponents) != ""
}

// keeps reports whether the target has a file that stays in the place of an entry.
func (t *tarSource) keeps(e *entry) bool {
	if t.present == nil || e.isDir() {
		return false
	}
	if dir, _ := split(e.path); t.existing == nil || t.existing.path != dir {
		t.existing.close()
		t.existing = t.present.open(dir)
	}
	return t.existing.keeps(e)
}

// pass gives the sink an entry with its contents, after the directories that it needs.
func (t *tarSource) pass(e *entry) error {
	if dir, _ := split(e.path); !t.dirs[dir] {
		implied := &entry{path: dir, isImplied: true, attributes: attributes{mode: unix.S_IFDIR | 0o777}}
		_ = t.pass(implied) // it reads nothing
	}
	if e.isDir() {
		t.dirs[e.path] = true
	}
	if t.inBatch[e.path] { // within a batch, the daemon's entries overtake the others
		t.send()
	}
	room := t.room()
	if len(t.entries) == 0 {
		clear(t.inBatch)
	}
	t.inBatch[e.path] = true
	if e.linkTo != "" { // a later member must not replace the target before the link is made
		t.inBatch[e.linkTo] = true
	}
	switch {
	case t.keeps(e):
		return nil
	case !e.isRegular() || e.linkTo != "":
	case e.size > treecall.MaxFile:
		e.stream = t.in
		defer t.drain()
	default:
		e.data = room[:e.size]
		if _, err := io.ReadFull(t.in, e.data); err != nil {
			return err
		}
	}
	t.add(e)
	return nil
}

// maxMemberName limits the depth of a member, whose directories each take memory and a descriptor.
const maxMemberName = 16 << 10

// safePath turns the name of a member into a clean path below the top.
func (t *tarSource) safePath(name string) (string, error) {
	switch {
	case len(name) > maxMemberName:
		return "", unix.ENAMETOOLONG
	case strings.Contains("/"+name+"/", "/../"):
		return "", errors.New("a name with '..' could lead out of the directory")
	}
	rest := strip(name, t.StripComponents)
	if rest == "" {
		return "", fmt.Errorf("--strip-components leaves nothing of '%s'", name)
	}
	return path.Clean(strings.Clone(strings.TrimLeft(rest, "/"))), nil
}

// inodeTypes has the type of inode for each type of member. D is a directory of an incremental
// dump.
var inodeTypes = map[byte]uint32{
	tar.TypeReg: unix.S_IFREG, tar.TypeCont: unix.S_IFREG, tar.TypeGNUSparse: unix.S_IFREG, tar.TypeLink: unix.S_IFREG,
	tar.TypeDir: unix.S_IFDIR, 'D': unix.S_IFDIR, tar.TypeSymlink: unix.S_IFLNK,
	tar.TypeFifo: unix.S_IFIFO, tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK,
}

func (t *tarSource) entryOf(h *tar.Header) (_ *entry, err error) {
	e := &entry{attributes: attributes{
		mode: inodeTypes[h.Typeflag] | uint32(h.Mode&0o7777), uid: uint32(h.Uid), gid: uint32(h.Gid), size: h.Size,
		rdev:  unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor)),
		atime: timespec(h.AccessTime), mtime: timespec(h.ModTime),
		isSparse: h.Typeflag == tar.TypeGNUSparse ||
			h.PAXRecords["GNU.sparse.realsize"]+h.PAXRecords["GNU.sparse.size"] != "",
	}}
	switch e.path, err = t.safePath(h.Name); {
	case err != nil:
	case e.kind() == 0:
		err = fmt.Errorf("its type %q is not supported, so use tar(1)", h.Typeflag)
	case t.Keep&KeepOwner != 0 && max(uint64(h.Uid), uint64(h.Gid)) >= math.MaxUint32:
		err = errors.New("its owner or group is out of range, so use --no-same-owner")
	case h.Typeflag == tar.TypeLink:
		e.linkTo, err = t.safePath(h.Linkname)
	case e.isSymlink():
		e.target = h.Linkname
		e.mode |= 0o777
	}
	if err != nil {
		return nil, err
	}
	if t.Keep&KeepOwner != 0 && !t.NumericOwner {
		if id, ok := t.lookUp("user", h.Uname); ok {
			e.uid = id
		}
		if id, ok := t.lookUp("group", h.Gname); ok {
			e.gid = id
		}
	}
	isNarrowed := false
	idOf := func(kind, name string) (uint32, error) {
		id, err := t.idInACL(kind, name)
		isNarrowed = isNarrowed || err != nil
		return id, err
	}
	return e, pax.Xattrs(h.PAXRecords, idOf, func(name string, value []byte) {
		if name == accessACL && isNarrowed { // the mode is set last, and must not undo that
			e.mode &= ^uint32(0o7) | pax.OthersMay(value)
		}
		// With hidden xattrs, a stream could make the archiver believe that a file has copies.
		if !strings.HasPrefix(name, "scoutfs.") || !strings.Contains(name, ".hide.") {
			e.xattrs = append(e.xattrs, xattr{name, value})
		}
	})
}

func timespec(t time.Time) unix.Timespec {
	if t.IsZero() {
		return unix.Timespec{Nsec: unix.UTIME_OMIT}
	}
	return unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
}

func (t *tarSource) idInACL(kind, name string) (uint32, error) {
	if id, err := strconv.ParseUint(name, 10, 32); err == nil {
		return uint32(id), nil
	}
	if id, ok := t.lookUp(kind, name); ok || t.Keep&KeepMode == 0 {
		return id, nil
	}
	if key := [2]string{kind, name}; !t.warned[key] {
		t.warned[key] = true
		t.Warn(fmt.Errorf("this host has no %s '%s', so ACLs lose its entries, and others lose the access "+
			"that those denied; add it and extract again", kind, name))
	}
	return 0, pax.ErrLeaveOut
}

func (t *tarSource) lookUp(kind, name string) (_ uint32, ok bool) {
	if name == "" {
		return 0, false
	}
	key := [2]string{kind, name}
	if _, ok := t.ids[key]; !ok {
		t.ids[key] = -1
		if id, ok := map[string]*owners.List{"user": owners.Users, "group": owners.Groups}[kind].ID(name); ok {
			t.ids[key] = int64(id)
		}
	}
	return uint32(t.ids[key]), t.ids[key] >= 0
}
