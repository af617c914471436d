// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/base/text"
	"scoutfs/format"
)

// Outcome is what becomes of a file.
type Outcome int

// Outcomes, from the worst on.
const (
	Lost     Outcome = iota // it is removed
	Older                   // it gets contents of the archive that may not be its last ones
	Moved                   // it gets a name in lost+found
	Changed                 // the contents are right, but attributes or names may not be the last ones
	Unsure                  // it stays as it is, but changes of it may be lost
	Restored                // it is as it was, though its data may be offline now
	Created                 // the salvage makes it in lost+found
)

// String is the first word of a file's line.
func (o Outcome) String() string {
	return [...]string{"lost", "older", "moved", "changed", "unsure", "restored", "created"}[o]
}

// MarshalText encodes outcomes as words in JSON.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// File is a file that the damage concerns.
type File struct {
	Ino     format.Ino `json:"ino"`
	Outcome Outcome    `json:"outcome"`
	// Paths are from the root of the volume. A lost file has those that it had, if they are known.
	Paths   []container.Name `json:"paths"`
	Details []string         `json:"details"`
}

// Block is a damaged block.
type Block struct {
	Structure string       `json:"structure"` // the same name as in the findings of a check
	Block     format.Blkno `json:"block"`
	Problem   string       `json:"problem"`
	Action    string       `json:"action"`
}

// Report says what a salvage does.
type Report struct {
	Blocks   []Block  `json:"blocks"`
	Files    []File   `json:"files"`    // sorted by outcome, then by inode number
	Items    int      `json:"items"`    // the number of items that are added, changed or removed
	Archives []string `json:"archives"` // the addresses that were read
	Notes    []string `json:"notes"`
}

// IsEmpty reports whether all blocks can be read, and all items fit together.
func (r *Report) IsEmpty() bool { return len(r.Blocks)+len(r.Files)+r.Items == 0 }

// Count returns how many files have an outcome.
func (r *Report) Count(o Outcome) (n int) {
	for _, f := range r.Files {
		if f.Outcome == o {
			n++
		}
	}
	return n
}

// Print writes a line for each block, file and note.
func (r *Report) Print(w io.Writer, would string) {
	for _, b := range r.Blocks {
		fmt.Fprintf(w, "damaged: %s: block %d: %s\nsalvage: %s%s\n", b.Structure, b.Block, text.SafeLine(b.Problem),
			would, b.Action)
	}
	if r.Items > 0 {
		fmt.Fprintf(w, "salvage: %sadd, change or remove %s\n", would, text.Counted(r.Items, "item", "items"))
	}
	for _, address := range r.Archives {
		fmt.Fprintln(w, "archive: "+text.SafeName(address))
	}
	for _, f := range r.Files {
		paths := f.Paths
		if len(paths) == 0 {
			paths = []container.Name{"(path unknown)"}
		}
		for _, path := range paths {
			fmt.Fprintf(w, "%v: %s: inode %d: %s\n", f.Outcome, text.SafeName(string(path)), f.Ino,
				text.SafeLine(strings.Join(f.Details, "; ")))
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintln(w, "note: "+note)
	}
	var counts []string
	for o := Lost; o <= Created; o++ {
		if n := r.Count(o); n > 0 || o == Lost {
			counts = append(counts, fmt.Sprint(n, " ", o))
		}
	}
	fmt.Fprintln(w, "files: "+strings.Join(counts, ", "))
}

func (r *rebuild) report(items int) (Report, error) {
	out := Report{
		Blocks: []Block{}, Files: []File{}, Items: items, Archives: append([]string{}, r.archives...),
		Notes: append([]string{}, r.notes...),
	}
	for _, d := range r.damages {
		out.Blocks = append(out.Blocks, Block{d.structure, d.ref.Blkno, d.reason.Error(), d.action})
	}
	dirs := map[format.Ino]string{format.RootIno: ""}
	for _, p := range r.sorted() {
		if p.result == nil {
			continue
		}
		var err error
		if p.result.Paths, err = r.pathsOf(p, dirs); err != nil {
			return out, err
		}
		out.Files = append(out.Files, *p.result)
	}
	slices.SortStableFunc(out.Files, func(a, b File) int { return cmp.Compare(a.Outcome, b.Outcome) })
	if r.unsure > 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("changes of %d more files may be lost", r.unsure))
	}
	if r.unsure > 0 || slices.ContainsFunc(out.Files, func(f File) bool { return f.Outcome == Unsure }) {
		out.Notes = append(out.Notes, "the salvage cannot know whether the data of unsure files is intact: "+
			"mount the volume and run 'scoutfs archive scrub'")
	}
	if r.mayHideFiles() && slices.ContainsFunc(r.holes, func(h *hole) bool { return !h.isShown }) {
		out.Notes = append(out.Notes, "a part of the index of inodes is lost too, so there may be lost files that "+
			"nothing names")
	}
	return out, nil
}

func (r *rebuild) pathsOf(p *patient, dirs map[format.Ino]string) ([]container.Name, error) {
	paths, links := []container.Name{}, p.links
	if p.ino == format.RootIno {
		return []container.Name{"/"}, nil
	}
	if p.isGone || p.result.Outcome == Moved {
		links = slices.Concat(links, p.formerly)
	}
	for _, l := range links {
		dir, err := r.pathOfDir(l.dir, dirs)
		if err != nil {
			return nil, err
		}
		paths = append(paths, container.Name(dir+"/"+l.name))
	}
	if len(paths) == 0 && p.record != nil {
		for _, l := range p.record.Links {
			if p.source == fromArchive {
				paths = append(paths, "/"+l.Path)
				continue
			}
			dir, err := r.pathOfDir(l.Dir, dirs)
			if err != nil {
				return nil, err
			}
			paths = append(paths, container.Name(dir+"/")+l.Path)
		}
	}
	return paths, nil
}

// pathOfDir returns where a directory is after the salvage.
func (r *rebuild) pathOfDir(ino format.Ino, known map[format.Ino]string) (string, error) {
	if path, ok := known[ino]; ok {
		return path, nil
	}
	known[ino] = fmt.Sprintf("(inode %d)", ino)
	up, ok, err := r.linkUp(ino, true)
	if err != nil || !ok {
		return known[ino], err
	}
	dir, err := r.pathOfDir(up.dir, known)
	known[ino] = dir + "/" + up.name
	return known[ino], err
}
