// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file lays out the help of a command for a terminal.

const (
	// HelpWidth is the columns of the terminal.
	HelpWidth = 80
	// maxTerm is the longest term of a table that has its text beside it.
	maxTerm = 26
)

// Row is a line of a table in a help.
type Row struct{ Term, Text string }

// HelpPage returns what --help prints.
func HelpPage(c *cobra.Command) string {
	page := reflow(Description(c)) + "\nUsage:\n" + fill(usageWord.FindAllString(c.UseLine(), -1), "  ", "      ", "")
	if c.Example != "" {
		page += "\nExamples:\n" + verbatim(c.Example+"\n")
	}
	var commands, options []Row
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			commands = append(commands, Row{sub.Name(), sub.Short})
		}
	}
	if commands != nil {
		page += "\nAvailable Commands:\n" + Table(commands)
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		short := "    "
		if f.Shorthand != "" {
			short = "-" + f.Shorthand + ", "
		}
		value, help := describeOption(f)
		options = append(options, Row{strings.TrimRight(short+"--"+f.Name+" "+value, " "), help})
	})
	return page + "\nFlags:\n" + Table(options)
}

// Description returns the long text of a command, or else its short one as a sentence.
func Description(c *cobra.Command) string {
	return cmp.Or(c.Long, strings.ToUpper(c.Short[:1])+c.Short[1:]+".")
}

// Table returns rows with their texts in one column.
func Table(rows []Row) string {
	width := 0
	for _, r := range rows {
		if len(r.Term) <= maxTerm {
			width = max(width, len(r.Term))
		}
	}
	var out strings.Builder
	margin := strings.Repeat(" ", cmp.Or(width, 2)+4)
	for _, r := range rows {
		first := "  " + r.Term
		if len(r.Term) > width {
			out.WriteString(first + "\n")
			first = ""
		}
		out.WriteString(fill(strings.Fields(r.Text), first+margin[len(first):], margin, ""))
	}
	return out.String()
}

// reflow lays out a text as [Markdown] reads it. It keeps the indented blocks that fit.
func reflow(help string) string {
	return helpBlock.ReplaceAllStringFunc(help+"\n", func(block string) string {
		switch {
		case !strings.HasPrefix(block, "  "):
			return fill(proseWord.FindAllString(block, -1), "", "", "")
		case !tooWide.MatchString(block):
			return block
		case !isTable(block):
			return verbatim(block)
		}
		var rows []Row
		for _, row := range helpRow.FindAllStringSubmatch(block, -1) {
			rows = append(rows, Row{row[1], row[2]})
		}
		return Table(rows)
	})
}

var (
	tooWide = regexp.MustCompile(`(?m)^.{81,}\n`)

	// These find the parts of a text within which no line should end.
	proseWord = regexp.MustCompile(`'scoutfs [^'\n]{1,50}'\S*|\S+`)
	usageWord = regexp.MustCompile(`(?:\[[^\[\]]{1,50}\]|\S)+`)
	shellWord = regexp.MustCompile(`(?:--?[a-zA-Z-]+ +)?(?:'[^']*'|"[^"]*"|\S)+`)
)

// verbatim continues long command lines as a shell reads them.
func verbatim(block string) string {
	return tooWide.ReplaceAllStringFunc(block, func(line string) string {
		return fill(shellWord.FindAllString(line, -1), "  ", "      ", ` \`)
	})
}

// fill puts words on lines with given starts. All lines but the last get an end.
func fill(words []string, first, later, end string) string {
	var out strings.Builder
	line := first
	for i, word := range words {
		switch {
		case i == 0:
			line += word
		case len(line)+1+len(word)+len(end) > HelpWidth:
			out.WriteString(line + end + "\n")
			line = later + word
		default:
			line += " " + word
		}
	}
	return out.String() + line + "\n"
}
