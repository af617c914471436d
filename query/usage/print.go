// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"scoutfs/base/text"
	"scoutfs/host/owners"
	"scoutfs/query"
)

// Print prints the sums of the files of a query, as a table or as lines of JSON.
func Print(ctx context.Context, w io.Writer, q *query.Query, o Options) error {
	c, err := count(ctx, q, o, o.By)
	if err != nil {
		return err
	}
	defer c.close()
	p := printer{w: bufio.NewWriterSize(w, 64<<10), o: o}
	if !o.JSON {
		_ = p.columns("ONLINE", "OFFLINE", "SIZE", "INODES", strings.ToUpper(o.By.String())) // Flush fails too
	}
	if err := c.results(p.addRow, p.directory); err != nil {
		return err
	}
	if err := p.printRows(); err != nil {
		return err
	}
	if !o.JSON && (o.By != Dir || len(q.Roots) > 1) {
		_ = p.text(&p.total, "total")
	}
	return p.w.Flush()
}

type printer struct {
	w     *bufio.Writer
	o     Options
	total Usage
	path  []byte
	rows  []*row // the rows that are not printed yet
}

// line is a line of --json.
type line struct {
	ID    *uint64 `json:"id,omitempty"`
	Name  string  `json:"name,omitempty"`
	Path  string  `json:"path,omitempty"`
	Raw   []byte  `json:"path_base64,omitempty"`
	Depth *int    `json:"depth,omitempty"`
	*Usage
}

func (l *line) setPath(path string) {
	l.Path = path
	if !utf8.ValidString(path) {
		l.Raw = []byte(path)
	}
}

// namesAtOnce is how many owners are looked up together, since each look-up may start a program.
const namesAtOnce = 1000

func (p *printer) addRow(r *row) error {
	if p.rows = append(p.rows, r); len(p.rows) < namesAtOnce {
		return nil
	}
	return p.printRows()
}

func (p *printer) printRows() error {
	if list := map[By]*owners.List{User: owners.Users, Group: owners.Groups}[p.o.By]; list != nil {
		ids := make([]uint32, len(p.rows))
		for i, r := range p.rows {
			ids[i] = uint32(r.id)
		}
		list.Learn(ids)
	}
	for _, r := range p.rows {
		if err := p.row(r); err != nil {
			return err
		}
	}
	p.rows = p.rows[:0]
	return nil
}

func (p *printer) row(r *row) error {
	p.total.add(&r.Usage)
	if !p.o.JSON {
		name := text.SafeName(r.name())
		if r.path != "" {
			name += "  " + text.SafeName(r.path)
		}
		return p.text(&r.Usage, name)
	}
	l := line{Name: r.name(), Usage: &r.Usage}
	l.setPath(r.path)
	if r.by <= Project {
		l.ID = &r.id
	}
	return json.NewEncoder(p.w).Encode(&l)
}

func (p *printer) directory(d *directory) error {
	p.total.add(&d.own)
	p.path = d.appendPath(p.path[:0])
	if !p.o.JSON {
		return p.text(&d.Usage, text.SafeName(string(p.path)))
	}
	l := line{Depth: &d.depth, Usage: &d.Usage}
	l.setPath(string(p.path))
	return json.NewEncoder(p.w).Encode(&l)
}

func (p *printer) text(u *Usage, safeName string) error {
	amount := Bytes.String
	if p.o.Human {
		amount = Bytes.human
	}
	return p.columns(amount(u.Online), amount(u.Offline), amount(u.Size), Bytes{lo: u.Inodes}.String(), safeName)
}

// columns has fixed widths, because there can be more lines than fit into memory.
func (p *printer) columns(online, offline, size, inodes, name string) error {
	width := 16
	if p.o.Human {
		width = 9
	}
	_, err := fmt.Fprintf(p.w, "%*s %*s %*s %11s  %s\n", width, online, width, offline, width, size, inodes, name)
	return err
}
