// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed" // for the parts of the page
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"scoutfs/internal/base/text"
	"scoutfs/internal/query"
	"scoutfs/internal/query/export"
)

const (
	// PageDepth is the default depth of a page.
	PageDepth = 12

	pageDirs   = 5000     // in the treemap, at most
	pageOwners = 12       // in a table, before the row for all others
	maxPage    = 16 << 20 // bytes: more than pageDirs names take with all their escapes
)

var (
	//go:embed page.html
	pageFrame string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// largest keeps the n elements that sort first, of any number of them.
type largest[T any] struct {
	n       int
	compare func(a, b T) int
	list    []T
	isFull  bool // the first n of list are sorted, and nothing after the last of them is needed
}

func (l *largest[T]) add(e T) {
	if l.isFull && l.compare(e, l.list[l.n-1]) >= 0 {
		return
	}
	if l.list = append(l.list, e); len(l.list) == 2*l.n {
		l.sorted()
	}
}

func (l *largest[T]) sorted() []T {
	slices.SortStableFunc(l.list, l.compare)
	if len(l.list) >= l.n {
		l.list, l.isFull = slices.Delete(l.list, l.n, len(l.list)), true
	}
	return l.list
}

// page has what a page shows.
type page struct {
	total  Usage
	tables [Dir]largest[*row]
	rows   [Dir]uint64 // of each table, with those that were left out
	dirs   largest[*directory]
}

// WritePage writes a web page that needs nothing else. It has the sums of the files of a query in
// all ways, and a treemap of the largest directories.
func WritePage(ctx context.Context, w io.Writer, q *query.Query, o Options) error {
	c, err := count(ctx, q, o, User, Group, Project, Age, Size, State, Dir)
	if err != nil {
		return err
	}
	defer c.close()
	p := newPage()
	if err := c.results(p.addRow, p.addDir); err != nil {
		return err
	}
	tree := p.tree()
	if len(q.Roots) == 1 && len(tree) > 1 {
		tree[1][1] = title(q.Roots, o.Path)
	}
	data, err := json.Marshal(tree) // it escapes <, so no name can close the element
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
		"{{title}}", html.EscapeString(title(q.Roots, o.Path)),
		"{{time}}", q.Now.Format("2 January 2006, 15:04 MST"),
		"{{online}}", p.total.Online.human(), "{{offline}}", p.total.Offline.human(),
		"{{size}}", p.total.Size.human(), "{{inodes}}", grouped(p.total.Inodes),
		"{{notice}}", notice, "{{tables}}", p.allTables(o.Time), "{{data}}", string(data),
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

func newPage() *page {
	// A directory sorts before those in it, so the ones that are kept form a tree.
	p := &page{dirs: largest[*directory]{n: pageDirs, compare: func(a, b *directory) int {
		return cmp.Or(cmp.Compare(b.rank(), a.rank()), a.depth-b.depth)
	}}}
	for by := range Dir {
		t := &p.tables[by]
		t.n, t.compare = pageOwners, func(a, b *row) int { return cmp.Compare(b.rank(), a.rank()) }
		if by == Age || by == Size {
			t.compare = func(a, b *row) int { return cmp.Compare(a.id, b.id) }
		}
	}
	return p
}

func (p *page) addRow(r *row) error {
	p.tables[r.by].add(r)
	p.rows[r.by]++
	return nil
}

func (p *page) addDir(d *directory) error {
	p.total.add(&d.own)
	p.dirs.add(d)
	return nil
}

// tree returns the list for page.js. It starts with the sum of all roots, and a parent comes before
// its children. An element has the index of the parent, the name, the three sums, and the three
// sums without subdirectories.
func (p *page) tree() [][]any {
	element := func(parent int, name string, all, own *Usage) []any {
		return []any{parent, name, all.Online, all.Offline, all.Inodes, own.Online, own.Offline, own.Inodes}
	}
	list, index := [][]any{element(-1, "All paths", &p.total, &Usage{})}, map[*directory]int{}
	for _, d := range p.dirs.sorted() {
		index[d] = len(list)
		list = append(list, element(index[d.parent], text.SafeName(d.name), &d.Usage, &d.own))
	}
	return list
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

func (p *page) allTables(t Time) string {
	var b strings.Builder
	p.table(&b, Age, "By time since the last "+[...]string{"modification", "access", "change"}[t])
	p.table(&b, Size, "By size of the file")
	p.table(&b, User, "By user")
	p.table(&b, Group, "By group")
	p.table(&b, State, "By state")
	if projects := p.tables[Project].list; len(projects) > 1 || len(projects) == 1 && projects[0].id != 0 {
		p.table(&b, Project, "By project")
	}
	return b.String()
}

func (p *page) table(b *strings.Builder, by By, heading string) {
	var names []string
	var list []Usage
	rest := p.total
	for _, r := range p.tables[by].sorted() {
		name := cmp.Or(r.path, r.name())
		if classes := map[By][]class{Age: ages, Size: sizes}[by]; classes != nil {
			name = classes[r.id].text
		}
		names, list = append(names, name), append(list, r.Usage)
		rest.Inodes -= r.Inodes
		rest.Online, rest.Offline = rest.Online.minus(r.Online), rest.Offline.minus(r.Offline)
	}
	if more := p.rows[by] - uint64(len(list)); more > 0 {
		names, list = append(names, grouped(more)+" more"), append(list, rest)
	}
	longest := 1.0
	for _, u := range list {
		longest = max(longest, u.space().float())
	}
	fmt.Fprintf(b, `<section><h2>%s</h2><table><thead><tr><th scope="col">%s<th scope="col">Online`+
		`<th scope="col">Offline<th scope="col">Inodes</thead>`+"\n", heading, by)
	for i, u := range list {
		fmt.Fprintf(b, `<tr><th scope="row"><bdi>%s</bdi><span class="bar"><i class="online" style="width:%.1f%%">`+
			`</i><i class="offline" style="width:%.1f%%"></i></span><td>%s<td>%s<td>%s`+"\n",
			html.EscapeString(text.SafeName(names[i])), 100*u.Online.float()/longest, 100*u.Offline.float()/longest,
			u.Online.human(), u.Offline.human(), grouped(u.Inodes))
	}
	b.WriteString("</table></section>\n")
}
