// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package query answers questions about the files of a volume from a view of its metadata device.
// [Open] takes the view, and [Run] visits the files at and below some paths: by a scan of all
// inodes, or by a walk of the directories if that is cheaper. See doc/guide/query.md.
package query

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/base/text"
	"scoutfs/btree/view"
	"scoutfs/btree/view/paths"
	"scoutfs/client"
	"scoutfs/client/scan"
	"scoutfs/format"
)

// Options of [Open] and [OfView].
type Options struct {
	Log      io.Writer // gets a line for each thing that cannot be read; may be nil
	Terminal io.Writer // shows the progress; may be nil
}

// Root is a file or a directory at which a query starts.
type Root struct {
	Path  string // the path as it was given; the paths of its files start with it
	Ino   format.Ino
	Index int // the index in Query.Roots
}

// Query is a view of a volume, and the paths in it that are asked about.
type Query struct {
	View  *view.View
	Roots []*Root
	Now   time.Time     // the time when the view was taken
	Dev   uint64        // st_dev of the mount, or 0
	Spill paths.Options // the options for temporary files

	o        Options
	mount    *client.Mount // nil without one
	close    func()
	judge    *judge
	progress progress

	mu       sync.Mutex // guards Log, Terminal and the fields below
	problems int
	reported map[string]bool
}

// Open takes a view of a volume. The arguments are paths in one mount, or its metadata device
// alone, whose root directory is then called ".". Like find(1), Open follows no symbolic link in
// the volume, and goes on without a path that does not exist. The caller must close the query.
func Open(args []string, o Options) (*Query, error) {
	q := &Query{o: o}
	var missing []error
	var first string
	for _, path := range args {
		st, within, err := stat(path)
		switch {
		case err != nil:
			missing = append(missing, fmt.Errorf("failed to open '%s': %w", text.SafeLine(path), err))
			continue
		case first == "":
			first, q.Dev = within, st.Dev
		case st.Dev != q.Dev:
			return nil, fmt.Errorf("'%s' and '%s' are not in the same mount: run the command once for each",
				q.Roots[0].Path, path)
		}
		q.Roots = append(q.Roots, &Root{path, format.Ino(st.Ino), len(q.Roots)})
	}
	if first == "" {
		return nil, errors.Join(missing...)
	}
	if err := q.take(first, len(args)); err != nil {
		return nil, err
	}
	for _, err := range missing {
		q.Report(err)
	}
	return q, nil
}

// stat returns the inode of an argument, and a path for [scan.Open]. It follows a symbolic link
// unless that is in a volume, so that a link can name a mount or a device.
func stat(path string) (_ *syscall.Stat_t, within string, _ error) {
	info, err := os.Lstat(path)
	if err == nil && info.Mode().Type() == fs.ModeSymlink {
		parent, _ := filepath.Split(path)
		if m, err := client.Open(parent + "."); err == nil {
			m.Close()
			return info.Sys().(*syscall.Stat_t), parent + ".", nil
		}
		info, err = os.Stat(path)
	}
	if err != nil {
		return nil, "", errors.Unwrap(err)
	}
	return info.Sys().(*syscall.Stat_t), path, nil
}

func (q *Query) take(path string, args int) error {
	vol, err := scan.Open(path)
	if err != nil {
		return err
	}
	if err := q.use(vol.Mount, path, args); err != nil {
		vol.Close()
		return err
	}
	snapshot, err := vol.Snapshot()
	if err != nil {
		vol.Close()
		return err
	}
	q.View, q.Now = snapshot.View, time.Now()
	q.close = func() {
		snapshot.Close()
		vol.Close()
	}
	return nil
}

// use makes sure that the inode numbers of the roots are those of the volume. m is nil if path is a
// device.
func (q *Query) use(m *client.Mount, path string, args int) error {
	if m == nil {
		q.Roots, q.Dev = []*Root{{Path: ".", Ino: format.RootIno}}, 0
		if args > 1 {
			return fmt.Errorf("'%s' is a metadata device: give no other path with it", path)
		}
		return nil
	}
	var st syscall.Stat_t
	if err := syscall.Fstat(m.Root().Fd, &st); err != nil {
		return fmt.Errorf("%s: %w", m.Dir(), err)
	}
	if st.Dev != q.Dev {
		return fmt.Errorf("'%s' is in another file system, which is mounted below %s: give a path of the volume",
			q.Roots[0].Path, m.Dir())
	}
	q.mount, q.Spill.Avoid = m, m.Contains
	return nil
}

// OfView returns a query of a view that the caller has. The paths start at the root of the volume,
// which is "." and the default. The tests of find, export and usage use it in place of a mount.
func OfView(v *view.View, o Options, args ...string) (*Query, error) {
	q := &Query{View: v, Now: time.Now(), o: o, close: func() {}}
	if len(args) == 0 {
		args = []string{"."}
	}
	c := v.Cursor()
	defer c.Close()
	for _, path := range args {
		in := c.Inode(format.RootIno)
		for name := range strings.SplitSeq(path, "/") {
			if in != nil && name != "." && name != "" {
				in = c.Inode(in.Lookup(name))
			}
		}
		if err := c.Err(); err != nil {
			return nil, err
		}
		if in == nil {
			return nil, fmt.Errorf("failed to open '%s': %w", path, syscall.ENOENT)
		}
		q.Roots = append(q.Roots, &Root{path, in.Ino, len(q.Roots)})
	}
	return q, nil
}

// Close gives up the view.
func (q *Query) Close() { q.close() }

// UseArchive makes [File.State] and [File.Destinations] work in the runs that follow. The error
// matches [archive.ErrNoArchive] if the volume has no archive.
func (q *Query) UseArchive() error {
	j, err := archive.NewJudge(q.View, q.mount, q.Now)
	if err != nil {
		return err
	}
	q.judge = &judge{wants: j.Wants, of: j.Of, destinations: j.Policy.Names()}
	return nil
}

// TryArchive is UseArchive for a run that can do without states. It reports any failure other than
// that of a volume without an archive.
func (q *Query) TryArchive() {
	if err := q.UseArchive(); err != nil && !errors.Is(err, archive.ErrNoArchive) {
		q.Report(fmt.Errorf("the states of the files are left out: %w", err))
	}
}

// CheckDestination warns of a name that the policy lacks. Files may still have copies there.
func (q *Query) CheckDestination(name string) {
	if q.judge != nil && !slices.Contains(q.judge.destinations, name) {
		q.warn(fmt.Errorf("warning: the policy has no destination %q, only %s", name,
			strings.Join(q.judge.destinations, ", ")))
	}
}

// Report logs something that the result lacks, and makes [Query.Err] fail.
func (q *Query) Report(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	text := err.Error()
	if q.reported[text] {
		return
	}
	if q.reported == nil || len(q.reported) > 10_000 {
		q.reported = make(map[string]bool)
	}
	q.reported[text] = true
	q.problems++
	q.logLocked(text)
}

func (q *Query) warn(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.logLocked(err.Error())
}

func (q *Query) logLocked(message string) {
	q.progress.clear()
	if q.o.Log != nil {
		fmt.Fprintln(q.o.Log, text.SafeLine(message))
	}
}

// ErrIncomplete says that a query has gone on without something that it could not read.
var ErrIncomplete = errors.New("the result is incomplete, because some files could not be read: see the lines above")

// Err returns [ErrIncomplete] if anything was reported. A command prints its result, and then
// returns this.
func (q *Query) Err() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.problems > 0 {
		return ErrIncomplete
	}
	return nil
}

// Way is how a run gets to the files.
type Way int

// Ways of a run.
const (
	Cheapest Way = iota
	Scan         // all inodes, in parallel and in ascending order
	Walk         // directory by directory; the only way that obeys File.Prune
)

// Want says what a run needs. The zero value visits each name of each file, with its path.
type Want struct {
	// Once visits a file only under the first of its names, as du(1) counts it.
	Once bool
	// NoPaths says that the caller uses nothing of a name: File.Root, Dir, Name, Depth, AppendPath.
	NoPaths bool
	// Levels limits a run to the depths below it, so 1 visits only the roots. 0: no limit.
	Levels int
	Way    Way
}

// Run calls each for the roots and all files below them, and passes the parts to emit. The rules
// are those of [view.Scan]: each runs in several goroutines, may be repeated, and must change
// nothing but its part; emit gets one part at a time. Files that damage hides are reported, and the
// run goes on. If the volume reuses a block of the view, the run continues with a newer one.
func Run[T any, P view.Part[T]](ctx context.Context, q *Query, w Want, each func(P, *File) error, emit func(P) error,
) error {
	r := &run{Query: q, ctx: ctx, want: w, roots: make(map[format.Ino][]*Root)}
	var tops []format.Ino
	for _, root := range q.Roots {
		r.roots[root.Ino], tops = append(r.roots[root.Ino], root), append(tops, root.Ino)
	}
	r.paths = paths.New(ctx, q.Spill, tops...)
	r.paths.Warn = q.warn
	defer r.paths.Close()
	defer q.hideProgress()
	newVisitor := func(part P) *visitor {
		return r.newVisitor(part.Reset, func(f *File) error { return each(part, f) },
			func() error { return emit(part) })
	}

	walker := r.newWalker(newVisitor(new(T)))
	defer walker.close()
	if w.Way == Walk || w.Way == Cheapest && walker.isCheap() {
		return walker.walk(true)
	}
	if err := walker.walk(false); err != nil {
		return err
	}
	walker.cache.Clear()
	lost := func(first, last format.Ino, d *view.Damage) error {
		q.Report(fmt.Errorf("cannot read the inodes from %d to %d: %w", first, last, d))
		return nil
	}
	progress := func(inodes uint64) { q.showProgress(inodes, q.View.Inodes()) }
	_, err := view.Scan(ctx, walker.view, view.Options{Follow: true, Lost: lost, Progress: progress},
		func(p *scanPart, in *view.Inode) error {
			if p.visitor == nil {
				p.visitor = newVisitor(new(T))
				p.Reset()
			}
			return p.visitNames(in)
		}, (*scanPart).emit)
	return err
}

// run is what the goroutines of one run share.
type run struct {
	*Query
	ctx   context.Context
	want  Want
	paths *paths.Paths
	roots map[format.Ino][]*Root
}

// isWhole reports whether the run is of the whole volume, and of nothing twice.
func (r *run) isWhole() bool {
	return len(r.Roots) == 1 && r.Roots[0].Ino == format.RootIno && r.want.Levels == 0
}

// reaches reports whether the run visits files at a depth.
func (r *run) reaches(depth int) bool { return r.want.Levels == 0 || depth < r.want.Levels }

// scanPart is the part of a worker of a scan. It gets its visitor with the first inode.
type scanPart struct{ *visitor }

// Reset empties the part.
func (p *scanPart) Reset() {
	if p.visitor != nil {
		p.reset()
	}
}

func (p *scanPart) emit() error {
	if p.visitor == nil {
		return nil
	}
	return p.visitor.emit()
}
