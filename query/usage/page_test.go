// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/base/text"
	"scoutfs/btree/view/paths"
	"scoutfs/format"
	"scoutfs/query"
	"scoutfs/volume"
)

// shown is a directory as page.js reads it. The path of all roots together is empty.
type shown struct {
	path     string
	depth    int
	all, own sum
	tables   [][]sum
}

func (w *world) page(o Options, paths ...string) (dirs []shown) {
	var b strings.Builder
	w.must(WritePage(w.t.Context(), &b, w.query(paths...), o))
	_, data, _ := strings.Cut(b.String(), `type="application/json">`)
	var list []json.RawMessage
	w.must(json.NewDecoder(strings.NewReader(data)).Decode(&list))
	var texts []string
	for _, element := range list {
		d, parent, name, more, tables := shown{depth: -1}, 0, "", []string{}, [][]uint64{}
		w.must(json.Unmarshal(element, &[]any{
			&parent, &name, &d.all.Online, &d.all.Offline, &d.all.Inodes,
			&d.own.Online, &d.own.Offline, &d.own.Inodes, &d.all.Size, &more, &tables,
		}))
		if raw, _ := strconv.Unquote(name); parent >= 0 {
			d.path = dirs[parent].path + cmp.Or(raw, name) + "/"
			d.depth = dirs[parent].depth + 1
		}
		texts = append(texts, more...)
		for _, table := range tables {
			var rows []sum
			for r := range slices.Chunk(table, 4) {
				rows = append(rows, sum{Name: texts[r[0]], Online: r[1] * 4096, Offline: r[2] * 4096, Inodes: r[3]})
			}
			d.tables = append(d.tables, rows)
		}
		dirs = append(dirs, d)
	}
	return dirs
}

var suffixPattern = regexp.MustCompile(`(?s).(\.[^.]{1,15})$`)

// rowNames returns the row of a file in each table of a directory.
func rowNames(f walked, dir string) []string {
	owner := func(id uint32) string { return cmp.Or(map[uint32]string{0: "root"}[id], fmt.Sprint(id)) }
	names := []string{
		"", "not a regular file", ages[classOf(ages, uint64(time.Now().Unix())-f.attr.Mtime.Sec)].text,
		"not a regular file", owner(f.attr.UID), owner(f.attr.GID), "other", fmt.Sprint(f.attr.Proj),
	}
	if f.attr.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return names
	}
	names[0] = text.SafeName(strings.TrimPrefix(f.path, dir))
	names[1] = "no suffix"
	if m := suffixPattern.FindStringSubmatch(path.Base(f.path)); m != nil {
		names[1] = strings.ToLower(m[1])
	}
	names[3] = sizes[classOf(sizes, f.Size)].text
	names[6] = "partial"
	if f.Offline == 0 {
		names[6] = "online"
	} else if f.Online == 0 {
		names[6] = "offline"
	}
	return names
}

// checkTable wants exact rows, no larger row left out, and the sum of those that are left out.
func checkTable(rows []sum, want map[string]sum) error {
	rank := func(s sum) uint64 { return s.Online + s.Offline + 4096*s.Inodes }
	if len(rows) != min(len(want), pageRows+1) {
		return fmt.Errorf("%d rows of %d", len(rows), len(want))
	}
	for i, r := range rows {
		s := want[r.Name]
		s.Name = r.Name
		if i == pageRows {
			s = sum{Name: fmt.Sprint(len(want), " more")}
			for name, cut := range want {
				s = s.plus(cut)
				if slices.ContainsFunc(rows[:i], func(kept sum) bool { return rank(kept) < rank(cut) }) {
					return fmt.Errorf("%q is left out", name)
				}
			}
		}
		s.Size = 0
		if fmt.Sprint(r) != fmt.Sprint(s) {
			return fmt.Errorf("a row is %v, want %v", r, s)
		}
		delete(want, r.Name)
	}
	return nil
}

func (k *walker) checkDirectory(d shown) {
	var all, own sum
	tables := []map[string]sum{{}, {}, {}, {}, {}, {}, {}, {}}
	for _, f := range k.files {
		below, ok := strings.CutPrefix(f.path+"/", d.path)
		if !ok {
			continue
		}
		all = all.plus(f.sum)
		isEntry := strings.Count(below, "/") == 1 && f.attr.Mode&syscall.S_IFMT != syscall.S_IFDIR
		if below == "" || isEntry || d.depth == k.depth {
			own = own.plus(f.sum)
		}
		for i, name := range rowNames(f, d.path) {
			if name != "" {
				tables[i][name] = tables[i][name].plus(f.sum)
			}
		}
	}
	own.Size = 0
	if got, want := fmt.Sprint(d.all, d.own), fmt.Sprint(all, own); got != want {
		k.t.Errorf("%q has %s, want %s", d.path, got, want)
	}
	for i, want := range tables {
		if err := checkTable(d.tables[i], want); err != nil {
			k.t.Errorf("%q by %s: %v", d.path, pageTables[i].column, err)
		}
	}
}

func TestPageEqualsAWalk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	inWorld(t, func(w *world) {
		rng := rand.New(rand.NewPCG(2, 0))
		dirs := map[string]format.Ino{".": format.RootIno}
		var files []format.Ino
		for _, name := range []string{"a", "b", "c"} {
			dir := w.made(w.Mkdir(root, format.RootIno, name, 0o755))
			dirs["./"+name] = dir
			files = append(files, w.file(dir, "f.thin", 3*4096)) // cut in each directory, but not in their parent
			for i := range pageRows {
				files = append(files, w.file(dir, fmt.Sprint("f.", name, i), (4+i%3)*4096))
			}
		}
		odd := w.made(w.Mkdir(root, format.RootIno, "d.dir", 0o755))
		for i, name := range strings.Fields(".rc end. a.tar.GZ .b.gz a.123456789012345 a.1234567890123456") {
			w.file(odd, name, i)
		}
		roots := map[string]format.Ino{"./a/f.thin": files[0]}
		maps.Copy(roots, dirs)
		w.grow(rng, 200, dirs, &files)
		for _, ino := range files {
			w.set(ino, volume.SetAttr{
				Valid: volume.SetUID | volume.SetGID | volume.SetMtime,
				UID:   4e9 + rng.Uint32N(30), GID: 4e9 + rng.Uint32N(3),
				Mtime: format.Timespec{Sec: uint64(time.Now().Unix()) - 1<<rng.IntN(30)},
			})
		}
		for _, c := range []struct {
			o     Options
			paths string
		}{
			{Options{Depth: 100}, "."},
			{Options{Depth: 100, dirs: 9, memory: 5000}, "."},
			{Options{}, "."},
			{Options{Depth: 1}, "./a"},
			{Options{Depth: 2}, "./c ./a/f.thin ./b ./c"},
			{Options{Depth: 2, dirs: 1}, "./c ./b"},
		} {
			k := walker{w, c.o.Depth, map[format.Ino]bool{}, map[string]sum{}, map[string]sum{}, nil}
			for p := range strings.FieldsSeq(c.paths) {
				k.walk(roots[p], p, 0)
			}
			page := w.page(c.o, strings.Fields(c.paths)...)
			if want := 1 + cmp.Or(c.o.dirs, len(k.dirs)); len(page) != want {
				w.t.Errorf("%v: %d directories, want %d", c, len(page), want)
			}
			for _, d := range page {
				k.checkDirectory(d)
			}
		}
	})
}

func TestPageStaysSmall(t *testing.T) {
	p := &page{counter: &counter{q: &query.Query{Roots: []*query.Root{{Path: "."}}}}}
	top, name := &paths.Dir{}, strings.Repeat("<", 240) // six bytes each in JSON
	deep := top
	for range 5000 {
		deep = &paths.Dir{Parent: deep, Name: name, Depth: deep.Depth + 1}
	}
	for i := range pageDirs {
		n := &node{name: name, regular: 1}
		n.files.list = []*bigFile{{top: top, dir: deep, name: fmt.Sprint(i)}}
		p.nodes = append(p.nodes, n)
	}
	data, err := p.data()
	if cut := strings.Count(string(data), `"…`); err != nil || len(data) > pageData+1 || cut < 500 {
		t.Errorf("%d bytes with %d paths that are cut: %v", len(data), cut, err)
	}
}
