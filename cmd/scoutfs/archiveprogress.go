// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/base/syncs"
	"scoutfs/base/text"
)

const (
	redrawInterval = 500 * time.Millisecond
	// rateReadings is how many of the last readings give the rate.
	rateReadings = 20
	// fileCost is how many bytes take about as much time as a file does besides its own bytes.
	fileCost   = 64 << 10
	maxPrinted = 1000
	clearLine  = "\r\x1b[K"
)

// console is the [slog.Handler] of an archive command. It prints each warning and error once, as a
// sentence. On a terminal it can show the progress on the last line, below them.
type console struct {
	w io.Writer

	mu       sync.Mutex
	isDrawn  bool
	failures int64           // the failures that were printed
	printed  map[string]bool // recent lines; the walks of several destinations meet the same faults
	// explained counts the errors that a part has printed, and that its task has not counted as
	// failures yet. The key is the file and the reason.
	explained map[string]int
}

func newConsole(w io.Writer) *console {
	return &console{w: w, printed: make(map[string]bool), explained: make(map[string]int)}
}

// follow redraws the line until the returned function is called.
func (c *console) follow(name string, meter *archive.Meter) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var drawing sync.WaitGroup
	drawing.Go(func() {
		var readings []archive.Progress
		for began := time.Now(); ; {
			readings = append(readings[max(0, len(readings)-rateReadings):], meter.Read())
			if len(readings) > 1 {
				c.draw(name + ": " + describeProgress(readings, time.Since(began)))
			}
			if !syncs.Sleep(ctx, redrawInterval) {
				return
			}
		}
	})
	return func() {
		cancel()
		drawing.Wait()
		c.above(func() {})
	}
}

func (c *console) draw(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprint(text.Unwrap(c.w), clearLine+strings.TrimSuffix(clip(line, 1, columnsOf(c.w)-1), "\n"))
	c.isDrawn = true
}

// above takes the line of progress away, and calls print.
func (c *console) above(print func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isDrawn {
		fmt.Fprint(text.Unwrap(c.w), clearLine)
		c.isDrawn = false
	}
	print()
}

// describeProgress takes readings that are redrawInterval apart.
func describeProgress(readings []archive.Progress, passed time.Duration) string {
	first, now := readings[0], readings[len(readings)-1]
	if now == (archive.Progress{}) {
		return fmt.Sprintf("working for %v", passed.Round(time.Second))
	}
	seconds := float64(len(readings)-1) * redrawInterval.Seconds()
	line := describeAmount(now)
	if now.TotalFiles > 0 && now.Files >= now.TotalFiles { // a commit or a dump follows, of unknown length
		return line + ", finishing"
	}
	if now.TotalFiles > 0 {
		line += fmt.Sprintf(", %d%%", min(int(100*shareDone(now, now)), 99))
	}
	if now.Bytes+now.TotalBytes > 0 {
		line += fmt.Sprintf(", %s/s", text.Size(float64(max(now.Bytes-first.Bytes, 0))/seconds))
	} else {
		line += fmt.Sprintf(", %.0f files/s", float64(max(now.Files-first.Files, 0))/seconds)
	}
	// Small files are finished a whole object at a time, and their bytes say little about the rest.
	isMeasured := now.Files > first.Files || now.TotalBytes >= now.TotalFiles*fileCost
	if gain := shareDone(now, now) - shareDone(first, now); gain > 0 && isMeasured {
		line += ", " + shortDuration(seconds*(1-shareDone(now, now))/gain) + " left"
	}
	return line
}

// shareDone returns the share of the totals of another reading that p has done.
func shareDone(p, totals archive.Progress) float64 {
	if totals.TotalFiles == 0 {
		return 0
	}
	work := func(files, bytes int64) float64 { return float64(files)*fileCost + float64(bytes) }
	return min(work(p.Files, p.Bytes)/work(totals.TotalFiles, totals.TotalBytes), 1)
}

// describeAmount leaves out what a command does not count. A restore, for example, moves no data.
func describeAmount(p archive.Progress) string {
	var parts []string
	if p.TotalFiles > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s", p.Files, plural(p.TotalFiles, "file")))
	} else if p.Files > 0 {
		parts = append(parts, plural(p.Files, "file"))
	}
	if p.TotalBytes > 0 {
		parts = append(parts, text.Size(p.Bytes)+" of "+text.Size(p.TotalBytes))
	} else if p.Bytes > 0 {
		parts = append(parts, text.Size(p.Bytes))
	}
	return strings.Join(parts, ", ")
}

// shortDuration has at most six characters.
func shortDuration(seconds float64) string {
	const minute, hour, day = 60, 3600, 86400
	n := int64(min(seconds, 9999*day)) + 1
	switch {
	case n < minute:
		return fmt.Sprintf("%ds", n)
	case n < hour:
		return fmt.Sprintf("%dm%02ds", n/minute, n%minute)
	case n < 2*day:
		return fmt.Sprintf("%dh%02dm", n/hour, n%hour/minute)
	}
	return fmt.Sprintf("%dd", n/day)
}

// Enabled implements [slog.Handler].
func (c *console) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

// WithAttrs implements [slog.Handler]. The archiver does not use it.
func (c *console) WithAttrs([]slog.Attr) slog.Handler { return c }

// WithGroup implements [slog.Handler]. The archiver does not use it.
func (c *console) WithGroup(string) slog.Handler { return c }

// Handle implements [slog.Handler].
func (c *console) Handle(_ context.Context, r slog.Record) error {
	line, about := sentenceOf(r)
	isFailure := strings.HasSuffix(r.Message, archive.FailureAdvice)
	c.above(func() {
		if len(c.printed) >= maxPrinted {
			clear(c.printed)
			clear(c.explained)
		}
		switch {
		case isFailure && c.explained[about] > 0:
			c.explained[about]--
		case !c.printed[line]:
			fmt.Fprintln(c.w, line)
			c.printed[line] = true
		}
		if isFailure {
			c.failures++
		} else if r.Level == slog.LevelError && about != "" {
			c.explained[about]++
		}
	})
	return nil
}

// sentenceOf words a record like an error of other programs: the path, what has happened, and why.
// It also returns the path and the reason alone, if the record has both. A bug report knows these
// lines by their first word.
func sentenceOf(r slog.Record) (line, about string) {
	line = strings.TrimSuffix(r.Message, archive.FailureAdvice)
	var subject, reason string
	var details []string
	for a := range r.Attrs {
		switch err, isError := a.Value.Any().(error); {
		case isError:
			reason = ": " + text.OfError(err)
		case subject == "" && (a.Key == "name" || a.Key == "path"):
			subject = text.SafeName(a.Value.String()) + ": "
		default:
			details = append(details, strings.ReplaceAll(a.Key, "_", " ")+" "+a.Value.String())
		}
	}
	if len(details) > 0 {
		line += " (" + strings.Join(details, ", ") + ")"
	}
	if subject != "" && reason != "" {
		about = subject + reason
	}
	prefix := map[slog.Level]string{slog.LevelInfo: "note: ", slog.LevelWarn: "warning: ", slog.LevelError: "error: "}
	return text.SafeLine(prefix[r.Level] + subject + line + reason), about
}

// summarize keeps the error of a command from repeating the failures that were printed.
func (c *console) summarize(err error) error {
	failed, ok := err.(*failuresError)
	if !ok || c.failures < failed.Failed {
		return err
	}
	if failed.Failed == 1 {
		return &exitError{code: exitFailure}
	}
	return fmt.Errorf("%s, which the lines above name", plural(failed.Failed, "failure"))
}

// failuresError is the error of a command that has done the rest of its work.
type failuresError struct {
	Failed int64
	first  string
}

func (e *failuresError) Error() string {
	return fmt.Sprintf("%s, the first: %s", plural(e.Failed, "failure"), text.SafeName(e.first))
}

// interrupted says what a command has done before a signal, and what is left.
func (a *archiveCall) interrupted() error {
	p := a.options.Meter.Read()
	done := "stopped"
	if p != (archive.Progress{}) {
		done += " after " + describeAmount(p)
	}
	left := "what is done stays, and the same command does the rest"
	switch {
	case a.request != "":
		left = fmt.Sprintf("the agents go on with the other %s, unless you cancel the request %s",
			plural(p.TotalFiles-p.Files, "file"), a.request)
	case a.c.Name() == "run":
		left = "what is done stays, and queued work goes on"
	case a.c.Name() == "verify" || a.c.Name() == "scrub":
		left = "what was found is recorded, and the other files are not checked"
	}
	return fmt.Errorf("%s; %s: %w", done, left, text.Explained(syscall.EINTR))
}
