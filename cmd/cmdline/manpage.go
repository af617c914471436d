// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

// This file makes manual pages from the help of commands and from Markdown.

// GroupList returns Markdown that names the pages of those commands that belong to a group.
func GroupList(g *cobra.Group, commands []*cobra.Command) string {
	var list strings.Builder
	fmt.Fprintf(&list, "### %s\n", strings.TrimSuffix(g.Title, ":"))
	for _, c := range commands {
		if c.GroupID == g.ID && hasPage(c) {
			list.WriteString(definition("**"+PageName(c)+"**(8)", c.Short))
		}
	}
	return list.String()
}

// WriteMarkdown converts a page that is written in Markdown.
func WriteMarkdown(dir, name, text string) error {
	return writePage(dir, name, md2man.Render([]byte(text)))
}

// WriteCommands writes a page for each command below root. exitHelp is the exit status of a command
// whose help has no paragraph "Exit codes".
func WriteCommands(dir string, root *cobra.Command, exitHelp string) error {
	for _, c := range Documented(root) {
		var page bytes.Buffer
		header := doc.GenManHeader{Title: strings.ToUpper(PageName(c)), Section: "8", Source: "ScoutFS"}
		if err := doc.GenMan(pageCommand(c, exitHelp), &header, &page); err != nil {
			return err
		}
		if err := writePage(dir, PageName(c)+".8", page.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

var (
	roffText = regexp.MustCompile(`(?m)^[^.'\n].*`)
	// plainGlyphs keeps groff from printing typographic forms, which a shell does not understand,
	// and from breaking lines within options. Escapes that are there already stay.
	plainGlyphs = strings.NewReplacer(`\\`, `\\`, `\-`, `\-`, "\\`", `\(ga`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~",
		`\(ti`)
)

// writePage writes a page without hyphenation and justification, which garble options and paths.
func writePage(dir, name string, page []byte) error {
	page = []byte(roffText.ReplaceAllStringFunc(string(page), plainGlyphs.Replace))
	page = bytes.Replace(page, []byte("\n.SH "), []byte("\n.nr HY 0\n.nh\n.ds AD l\n.ad l\n.SH "), 1)
	return os.WriteFile(filepath.Join(dir, name), page, 0o644)
}

func hasPage(c *cobra.Command) bool { return c.IsAvailableCommand() && c.Name() != "completion" }

// PageName is the name of the page of a command, without its section.
func PageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// Documented returns the commands below parent that have a page.
func Documented(parent *cobra.Command) (list []*cobra.Command) {
	for _, c := range parent.Commands() {
		if hasPage(c) {
			list = append(append(list, c), Documented(c)...)
		}
	}
	return list
}

// pageCommand returns a stand-in for c whose texts are Markdown, as cobra/doc wants them. Options
// are part of the description: cobra/doc omits the names of their values, and has no section for
// the exit status.
func pageCommand(c *cobra.Command, exitHelp string) *cobra.Command {
	long, exit := Description(c), exitHelp
	if before, rest, ok := strings.Cut(long, "Exit codes:"); ok {
		codes, after, _ := strings.Cut(rest, "\n\n")
		long, exit = before+after, strings.TrimPrefix(codes, " ")
	}
	for _, alias := range c.Aliases {
		long += fmt.Sprintf("\n\nThe command can also be called as '%s %s'.", c.Parent().CommandPath(), alias)
	}
	text := Markdown(long) + "# OPTIONS\n"
	c.Flags().VisitAll(func(f *pflag.Flag) { text += optionText(f) })
	page := &cobra.Command{
		Use: escapeMarkdown(c.Use), Short: escapeMarkdown(c.Short), Example: unindent(c.Example),
		Long:              text + "# EXIT STATUS\n" + Markdown(exit),
		DisableAutoGenTag: true, DisableFlagsInUseLine: true,
	}
	page.Flags().Bool("help", false, "")
	page.Flags().Lookup("help").Hidden = true // otherwise cobra/doc adds a second list of options
	for _, sub := range c.Commands() {
		page.AddCommand(&cobra.Command{Use: sub.Name(), Hidden: !hasPage(sub), RunE: sub.RunE})
	}
	for child, p := page, c.Parent(); p != nil; child, p = child.Parent(), p.Parent() {
		(&cobra.Command{Use: p.Name()}).AddCommand(child)
	}
	return page
}

func optionText(f *pflag.Flag) string {
	if f.Hidden {
		return ""
	}
	value, help := describeOption(f)
	term := "**--" + escapeMarkdown(f.Name) + "**"
	if f.Shorthand != "" {
		term = "**-" + f.Shorthand + "**, " + term
	}
	if value != "" {
		term += " *" + escapeMarkdown(value) + "*"
	}
	return definition(term, help)
}

// describeOption returns the name of an option's value, which is empty for a switch, and its help.
func describeOption(f *pflag.Flag) (value, help string) {
	value, help = pflag.UnquoteUsage(f)
	switch {
	case f.Value.Type() == "bool":
		value = ""
	case strings.HasSuffix(f.Name, "-dir"):
		value = "DIR"
	case value != strings.ToUpper(value) && !strings.Contains(value, "|"): // the name of a type
		value = "VALUE"
	}
	switch f.DefValue {
	case "", "0", "0s", "false", "[]":
	default:
		help += " (default " + f.DefValue + ")"
	}
	return value, help
}

func definition(term, text string) string { return term + "\n: " + escapeMarkdown(text) + "\n\n" }

var (
	// helpBlock is a run of indented lines, or of other lines.
	helpBlock = regexp.MustCompile(`(?m)(?:^  .*\n)+|(?:^ ?\S.*\n)+`)
	// helpRow is a row of a table: a term and its text, with further lines that are indented more.
	helpRow = regexp.MustCompile(`(?m)^ {2,3}(\S+(?: \S+)*)  +(\S.*\n(?: {4,}\S+(?: \S+)*\n)*)`)

	escapeMarkdown = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "`", "\\`", "[", `\[`,
		"]", `\]`, "<", `\<`, "|", `\|`, "#", `\#`).Replace
)

// Markdown converts a help text. Indented lines are a table if all fit [helpRow], otherwise they
// stay as they are.
func Markdown(help string) string {
	var out strings.Builder
	for _, block := range helpBlock.FindAllString(help+"\n", -1) {
		switch {
		case !strings.HasPrefix(block, "  "):
			out.WriteString(escapeMarkdown(oneLine(block)) + "\n\n")
		case isTable(block):
			for _, row := range helpRow.FindAllStringSubmatch(block, -1) {
				out.WriteString(definition("**"+escapeMarkdown(row[1])+"**", oneLine(row[2])))
			}
		default:
			out.WriteString("```\n" + unindent(block) + "```\n\n")
		}
	}
	return out.String()
}

// isTable reports whether all lines of a block are rows. A line of fstab has columns too.
func isTable(block string) bool {
	return helpRow.ReplaceAllString(block, "") == "" && !strings.HasPrefix(block, "  /")
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

func unindent(s string) string { return strings.TrimPrefix(strings.ReplaceAll(s, "\n  ", "\n"), "  ") }
