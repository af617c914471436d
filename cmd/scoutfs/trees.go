// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/archive"
	"scoutfs/base/text"
	"scoutfs/cmd/cmdline"
)

// treeObserver prints what cp, rm and tar do, and connects them with the archiver.
type treeObserver struct {
	c    *cobra.Command
	line func(from, to string, isDir bool) string // the output of --verbose; nil without that option
	out  io.Writer

	mu        sync.Mutex
	bar       *progressbar.ProgressBar // nil without a terminal
	entries   int64
	bytes     int64
	shown     time.Time
	answers   *bufio.Reader
	hasFailed bool
}

func addTreeOptions(c *cobra.Command) {
	c.Flags().BoolP("verbose", "v", false, "print each name")
	c.Flags().Bool("no-progress", false, "show no progress on a terminal")
}

// onFlag adds an option that calls set, so that the last one of conflicting options counts.
func onFlag(c *cobra.Command, name, letter, usage string, set func()) {
	c.Flags().BoolFuncP(name, letter, usage, func(value string) error {
		if value != "true" {
			return fmt.Errorf("it takes no value: %w", syscall.EINVAL)
		}
		set()
		return nil
	})
}

// addedLater marks options that must not change the meaning of abbreviations in existing scripts.
func addedLater(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		_ = f.SetAnnotation(name, cmdline.Later, nil) // the option exists
	}
}

// addLetter adds a short option that has no long form, and that the help does not list.
func addLetter(c *cobra.Command, letter string) *bool {
	name := "letter-" + letter
	isGiven := c.Flags().BoolP(name, letter, false, "")
	c.Flags().Lookup(name).Hidden = true
	_ = c.Flags().SetAnnotation(name, cmdline.Exact, nil) // the option exists
	return isGiven
}

// isAlone reports whether a command has one option and no argument.
func isAlone(c *cobra.Command, args []string) bool { return c.Flags().NFlag() == 1 && len(args) == 0 }

// refuseH lets -h print the help only if the command has no work to do, since that exits with 0.
func refuseH(c *cobra.Command) {
	hasH, run := addLetter(c, "h"), c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case !*hasH:
			return run(c, args)
		case isAlone(c, args):
			return c.Help()
		}
		return usagef("invalid option -- 'h'")
	}
}

// once is an option with a text, which may be given only once.
func once(c *cobra.Command, name, letter, usage string, value *string) {
	c.Flags().FuncP(name, letter, usage, func(given string) error {
		if c.Flags().Changed(name) {
			return fmt.Errorf("give it only once: %w", syscall.EINVAL)
		}
		*value = given
		return nil
	})
}

// addRecursive adds both -r and -R.
func addRecursive(c *cobra.Command, value *bool, verb string) {
	c.Flags().BoolVarP(value, "recursive", "r", false, verb+" directories with all that is below them; also -R")
	c.Flags().BoolVarP(value, "R", "R", false, "")
	c.Flags().Lookup("R").Hidden = true
}

func observe(c *cobra.Command, line func(from, to string, isDir bool) string) *treeObserver {
	o := &treeObserver{c: c, out: c.OutOrStdout(), answers: bufio.NewReader(c.InOrStdin())}
	isQuiet, _ := c.Flags().GetBool("no-progress")
	if isVerbose, _ := c.Flags().GetBool("verbose"); isVerbose {
		o.line = line
	} else if !isQuiet && isTerminal(c.ErrOrStderr()) {
		o.bar = newByteBar(c.ErrOrStderr(), -1, c.Name(), progressbar.OptionShowBytes(c.Name() != "rm"),
			progressbar.OptionThrottle(0))
	}
	return o
}

// end returns the result of a command that has returned err.
func (o *treeObserver) end(err error, code int) error {
	if err != nil {
		o.Failed(err)
	}
	if o.bar != nil {
		_ = o.bar.Clear()
	}
	if o.hasFailed {
		return &exitError{code: code}
	}
	return nil
}

func (o *treeObserver) sayLocked(message, end string) {
	if o.bar != nil {
		_ = o.bar.Clear()
	}
	fmt.Fprint(o.c.ErrOrStderr(), o.c.Name(), ": ", text.SafeLine(message), end)
}

// Failed implements [trees.Observer].
func (o *treeObserver) Failed(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hasFailed = true
	o.sayLocked(err.Error(), "\n")
}

// Warn implements [trees.Observer].
func (o *treeObserver) Warn(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sayLocked("warning: "+text.OfError(err), "\n")
}

// Done implements [trees.Observer].
func (o *treeObserver) Done(from, to string, isDir bool) {
	if o.line != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		fmt.Fprintln(o.out, text.SafeLine(o.line(from, to, isDir)))
	}
}

// Progress implements [trees.Observer].
func (o *treeObserver) Progress(entries int, bytes int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.entries += int64(entries)
	o.bytes += bytes
	if o.bar != nil && time.Since(o.shown) > 100*time.Millisecond {
		o.shown = time.Now()
		o.bar.Describe(o.c.Name() + ": " + plural(o.entries, "file"))
		_ = o.bar.Add64(o.bytes)
		o.bytes = 0
	}
}

// Confirm implements [trees.Observer].
func (o *treeObserver) Confirm(question string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sayLocked(question, "? ")
	answer, _ := o.answers.ReadString('\n') // no answer means no
	return strings.HasPrefix(strings.ToLower(answer), "y")
}

// Recall implements [trees.Observer] with the steps of archive stage. A file that stays released
// gives its error when it is read.
func (o *treeObserver) Recall(paths []string) error {
	ctx, options := o.c.Context(), archive.Options{Log: slog.New(slog.DiscardHandler)}
	var files fileCommands
	if os.Geteuid() == 0 {
		useArchiveEnv(o.c.ErrOrStderr())
		a, err := archive.Open(paths[0], options)
		if err != nil {
			return err
		}
		defer a.Close()
		files = a
	} else {
		u, err := archive.OpenAsUser(ctx, paths[0], options)
		if err != nil {
			return err
		}
		defer u.Close()
		files = u
	}
	p, err := files.PlanStage(ctx, paths)
	if err != nil || p.Files == 0 {
		return err
	}
	if err := files.Submit(ctx, p); err != nil {
		return err
	}
	if o.bar != nil || o.line != nil {
		o.mu.Lock()
		o.sayLocked("recalling "+strings.ReplaceAll(describePlan(p), "\n", "; "), "\n")
		o.mu.Unlock()
	}
	r, err := files.Await(ctx, p, func(int64) { o.Progress(0, 0) })
	if r.Failed > p.Failed {
		return failures(r, err)
	}
	return err
}
