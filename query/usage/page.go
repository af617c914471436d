// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed" // the parts of the page are embedded
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/host/owners"
	"scoutfs/query"
	"scoutfs/query/export"
)

const (
	// PageDepth is the default depth of a page.
	PageDepth = 12

	pageDirs = 5000     // the most directories in the treemap
	pageRows = 12       // the most rows in a table, before the row for all others
	pagePath = 1024     // bytes of a path in a table; a longer one loses its start
	pageData = 4 << 20  // bytes of JSON; further directories are left out
	maxPage  = 16 << 20 // bytes: more than a page of any release has
)

var (
	//go:embed page.html
	pageFrame string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// largest keeps the elements that sort first, of any number of them.
type largest[T any] struct {
	list []T
	seen uint64
}

// add keeps n elements. Equal ones stay in the order in which they came.
func (l *largest[T]) add(e T, n int, before func(a, b T) bool) {
	l.seen++
	if len(l.list) < n || before(e, l.list[n-1]) {
		at := sort.Search(len(l.list), func(i int) bool { return before(e, l.list[i]) })
		l.list = slices.Insert(l.list[:min(len(l.list), n-1)], at, e)
	}
}

// page has what a page shows.
type page struct {
	*counter
	dirs  largest[*directory]
	nodes []*node // the node of all roots together, and then the nodes of dirs
	roots map[int]*node
}

// WritePage writes a web page that needs nothing else. It has a treemap of the largest directories
// of a query, and for each of them its largest files and its sums in all ways.
//
// It reads the files twice, since tables for all directories could take more room than the inodes.
// The first run only chooses the directories. All figures are of the second, so they agree with
// each other even if that run has a newer view.
func WritePage(ctx context.Context, w io.Writer, q *query.Query, o Options) error {
	o.By = State                             // reads the policy while the view is new
	c, err := count(ctx, q, o, Project, Dir) // learns the paths of projects
	if err != nil {
		return err
	}
	defer c.close()
	p := &page{counter: c}
	if err := c.results(func(*row) error { return nil }, p.addDir); err != nil {
		return err
	}
	p.makeNodes()
	c.close()
	if err := query.Run(ctx, q, query.Want{Once: true}, p.visit, p.collect); err != nil {
		return err
	}
	if err := p.fillTables(); err != nil {
		return err
	}
	p.learnOwners(User, owners.Users)
	p.learnOwners(Group, owners.Groups)
	top := p.nodes[0]
	if len(q.Roots) == 1 && len(p.nodes) > 1 {
		top = p.nodes[1]
	}
	top.name = title(q.Roots, o.Path)
	data, err := p.data()
	if err != nil {
		return err
	}
	notice := ""
	if q.Err() != nil {
		notice = `<p class="notice">Some files could not be read, so these sums are incomplete.</p>`
	}
	hash := sha256.Sum256([]byte(pageScript))
	_, err = strings.NewReplacer(
		"{{style}}", pageStyle, "{{script}}", pageScript, "{{hash}}", base64.StdEncoding.EncodeToString(hash[:]),
		"{{title}}", html.EscapeString(top.name),
		"{{time}}", q.Now.Format("2 January 2006, 15:04 MST"),
		"{{online}}", top.Online.human(), "{{offline}}", top.Offline.human(),
		"{{size}}", top.Size.human(), "{{inodes}}", grouped(top.Inodes),
		"{{notice}}", notice, "{{tables}}", p.sections(top), "{{data}}", string(data),
	).WriteString(w, pageFrame)
	return err
}

// SavePage is [WritePage] to a file. It does not replace a file that cannot be an earlier page: if
// the operand of --html was forgotten, the path may be the image of a metadata device.
func SavePage(ctx context.Context, path string, q *query.Query, o Options) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > maxPage {
		return fmt.Errorf("'%s' is too large to be an earlier page: give another file to --html, or remove it", path)
	}
	return export.ToFile(path, func(w io.Writer) error { return WritePage(ctx, w, q, o) })
}

func (p *page) addDir(d *directory) error {
	// A directory sorts before those in it, so the ones that are kept form a tree.
	p.dirs.add(d, cmp.Or(p.o.dirs, pageDirs), func(a, b *directory) bool {
		return cmp.Or(cmp.Compare(b.rank(), a.rank()), a.depth-b.depth) < 0
	})
	return nil
}

func (p *page) makeNodes() {
	p.nodes = []*node{{depth: -1}}
	p.roots = map[int]*node{}
	of := map[*directory]*node{nil: p.nodes[0]}
	for _, d := range p.dirs.list {
		of[d] = &node{parent: of[d.parent], name: text.SafeName(d.name), index: len(p.nodes), depth: d.depth}
		of[d].children = map[string]*node{}
		if d.parent == nil {
			p.roots[d.root] = of[d]
		} else {
			of[d.parent].children[d.name] = of[d]
		}
		p.nodes = append(p.nodes, of[d])
	}
}

func (p *page) learnOwners(by By, list *owners.List) {
	var ids []uint32
	for _, n := range p.nodes {
		for _, e := range n.tables[by].list {
			ids = append(ids, uint32(e.number()))
		}
	}
	slices.Sort(ids)
	for some := range slices.Chunk(slices.Compact(ids), namesAtOnce) {
		list.Learn(some)
	}
}

// data returns the nodes for page.js, as many as fit. Each has the index of its parent, its name,
// the three sums, those without subdirectories, the apparent size, the texts that no node before it
// has used, and its tables. A table has four numbers for each row: the index of its text, the
// online and the offline blocks, and the inodes.
func (p *page) data() ([]byte, error) {
	var list []json.RawMessage
	known, size := map[string]int{}, 0
	for _, n := range p.nodes {
		texts, tables := []string{}, make([][]float64, len(pageTables))
		for i, table := range pageTables {
			for _, r := range p.rowsOf(n, table.by) {
				if _, ok := known[r.text]; !ok {
					known[r.text] = len(known)
					texts = append(texts, r.text)
				}
				tables[i] = append(tables[i], float64(known[r.text]), r.Online.float()/format.SmallSize,
					r.Offline.float()/format.SmallSize, float64(r.Inodes))
			}
		}
		b, err := json.Marshal([]any{ // it escapes <, so no name can close the element
			cmp.Or(n.parent, &node{index: -1}).index, n.name, n.Online, n.Offline, n.Inodes,
			n.own.Online, n.own.Offline, n.own.Inodes, n.Size, texts, tables,
		})
		if err != nil {
			return nil, err
		}
		size += len(b) + 1
		if size > pageData {
			break
		}
		list = append(list, b)
	}
	return json.Marshal(list)
}

// title has an absolute path, since the page is read elsewhere.
func title(roots []*query.Root, path string) string {
	if len(roots) > 1 {
		return fmt.Sprint(len(roots), " paths")
	}
	if whole, err := filepath.Abs(path); err == nil && path != "" {
		return text.SafeName(whole)
	}
	return text.SafeName(roots[0].Path)
}

// grouped returns a number with commas.
func grouped(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// pageTables are in the order of the page. Dir stands for the largest files. page.js assumes
// that they are the first table, and that only the last one can be missing.
var pageTables = []struct {
	by              By
	column, heading string
}{
	{Dir, "file", "Largest files"}, {bySuffix, "suffix", "By type of the file"},
	{Age, "age", "By time since the last "}, {Size, "size", "By size of the file"},
	{User, "user", "By user"}, {Group, "group", "By group"},
	{State, "state", "By state"}, {Project, "project", "By project"},
}

// sections returns the tables of a node, for a reader without scripts. page.js replaces their rows.
func (p *page) sections(n *node) string {
	var b strings.Builder
	hasProjects := slices.ContainsFunc(n.tables[Project].list, func(e entry) bool { return e.number() != 0 })
	for _, t := range pageTables {
		if t.by == Age {
			t.heading += [...]string{"modification", "access", "change"}[p.o.Time]
		}
		if t.by == Project && !hasProjects {
			break
		}
		fmt.Fprintf(&b, `<section id="by-%s"><h2>%s</h2><table><thead><tr><th scope="col">%[1]s<th scope="col">Online`+
			`<th scope="col">Offline<th scope="col">Inodes<tbody>`+"\n", t.column, t.heading)
		for _, r := range p.rowsOf(n, t.by) {
			fmt.Fprintf(&b, `<tr><th scope="row"><bdi>%s</bdi><td>%s<td>%s<td>%s`+"\n",
				html.EscapeString(r.text), r.Online.human(), r.Offline.human(), grouped(r.Inodes))
		}
		b.WriteString("</table></section>\n")
	}
	return b.String()
}

type pageRow struct {
	text string
	Usage
}

// rowsOf returns a table. If it is cut, its last row has the sum of the others.
func (p *page) rowsOf(n *node, by By) (rows []pageRow) {
	rest, all := n.Usage, n.tables[by].seen
	add := func(name string, u Usage) {
		if len(name) > pagePath {
			name = "…" + strings.TrimLeft(name[len(name)-pagePath:], "\uFFFD") // drop the rest of a cut character
		}
		rows = append(rows, pageRow{text.SafeName(name), u})
		rest.Inodes -= u.Inodes
		rest.Online = rest.Online.minus(u.Online)
		rest.Offline = rest.Offline.minus(u.Offline)
	}
	for _, e := range n.tables[by].list {
		add(p.nameOf(by, e.label), e.Usage)
	}
	if by == Dir {
		all = n.regular
		rest.Inodes = all
		for _, f := range n.files.list {
			add(p.pathOf(f, n), Usage{Inodes: 1, Online: ofBlocks(f.blocks - f.offline), Offline: ofBlocks(f.offline)})
		}
	}
	if more := all - uint64(len(rows)); more > 0 {
		add(grouped(more)+" more", rest)
	}
	return rows
}

func (p *page) nameOf(by By, l label) string {
	switch by {
	case Age:
		return ages[l.number()].text
	case Size:
		return sizes[l.number()].text
	case State, bySuffix:
		return cmp.Or(strings.Replace(l.text(), "/", "not a regular file", 1), "no suffix")
	case Project:
		return cmp.Or(p.tops[l.number()], fmt.Sprint(l.number()))
	}
	return (&row{by: by, id: l.number()}).name()
}

// pathOf returns the path of a file from a node, or enough of its end.
func (p *page) pathOf(f *bigFile, n *node) string {
	path, root := f.name, p.q.Roots[f.root].Path
	if f.dir == nil {
		return root
	}
	for d := f.dir; d.Depth > f.top.Depth+max(n.depth, 0) && len(path) <= pagePath; d = d.Parent {
		path = d.Name + "/" + path
	}
	if n.parent == nil {
		return strings.TrimSuffix(root, "/") + "/" + path
	}
	return path
}
