// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package find is the language of find(1) for the files of a query. See
// doc/guide/query.md#find-files.
package find

import (
	"context"
	"io"
	"time"

	"scoutfs/query"
	"scoutfs/query/export"
)

// Options say what a command line does not.
type Options struct {
	Now time.Time // the time from which ages count; its location is that of printed times
	// UTF8 says that patterns match characters. Otherwise they match bytes, as in the locale C.
	UTF8 bool
	// Quote says that the output is a terminal, which names must not control.
	Quote bool
}

// Command is a parsed command line.
type Command struct {
	Paths []string
	// Help is "help" or "usage" if the line asks for that. Then nothing else is valid.
	Help string

	o            Options
	test         test
	want         query.Want
	minDepth     int
	json         bool
	needsArchive bool // it fails without one
	showsStates  bool
	destinations []string
}

// test is a part of an expression.
type test func(*subject) bool

// subject is the file that an expression looks at, with the buffers of one goroutine.
type subject struct {
	*query.File
	q       *query.Query
	out     []byte
	path    []byte // empty until it is needed
	scratch []byte
	json    query.Printer
}

func (s *subject) wholePath() []byte {
	if len(s.path) == 0 {
		s.path = s.AppendPath(s.path)
	}
	return s.path
}

// Run applies the expression to the files of a query, and writes what it prints.
func (c *Command) Run(ctx context.Context, q *query.Query, out io.Writer) error {
	if c.needsArchive {
		if err := q.UseArchive(); err != nil {
			return err
		}
	} else if c.showsStates || c.json {
		q.TryArchive()
	}
	for _, name := range c.destinations {
		q.CheckDestination(name)
	}
	return query.Print(ctx, q, c.want, out, func() query.Printer {
		s := &subject{q: q, json: export.NewJSONPrinter()}
		return func(b []byte, f *query.File) []byte {
			if f.Depth() < c.minDepth {
				return b
			}
			s.File, s.out, s.path = f, b, s.path[:0]
			c.test(s)
			return s.out
		}
	})
}
