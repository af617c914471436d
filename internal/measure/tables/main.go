// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command tables writes results into a page, for scripts/figures and scripts/campaign:
//
//	tables figures  -page PAGE -commit COMMIT JSON
//	tables campaign -page PAGE -commit COMMIT -name NAME -status N [-settings S] [-report RE] LOG
//
// With an empty commit it leaves the page as it is. It exits with 1 if it fails, and also if the
// campaign has not passed.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"

	"scoutfs/bench"
	"scoutfs/internal/measure"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tables:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	usage := errors.New("usage: tables {figures|campaign} FLAGS FILE")
	if len(args) == 0 {
		return usage
	}
	var c measure.Campaign
	flags := flag.NewFlagSet("tables", flag.ExitOnError)
	page := flags.String("page", "", "the page to change")
	flags.StringVar(&c.Commit, "commit", "", "the commit that the results belong to")
	flags.StringVar(&c.Name, "name", "", "the name of the campaign")
	flags.StringVar(&c.Settings, "settings", "", "the variables that the campaign ran with")
	flags.IntVar(&c.Status, "status", 1, "the exit status of the campaign")
	flags.Func("report", "a regular expression for the lines of the campaign's report", func(s string) (err error) {
		if s != "" {
			c.Report, err = regexp.Compile(s)
		}
		return err
	})
	if flags.Parse(args[1:]) != nil || flags.NArg() != 1 {
		return usage
	}
	input, err := os.ReadFile(flags.Arg(0))
	if err != nil {
		return err
	}
	switch args[0] {
	case "figures":
		return figures(*page, c.Commit, input)
	case "campaign":
		c.Output = string(input)
		return campaign(*page, &c)
	}
	return usage
}

func figures(page, commit string, input []byte) error {
	var s measure.Sheet
	if err := json.Unmarshal(input, &s); err != nil || commit == "" {
		return err
	}
	return edit(page, func(text string) (string, error) {
		text, written, err := measure.WriteFigures(text, &s, commit)
		if err == nil {
			fmt.Fprintf(os.Stderr, "%s: new tables: %v\n", page, written)
		}
		return text, err
	})
}

func campaign(page string, c *measure.Campaign) error {
	m := bench.ThisMachine()
	c.Machine = measure.Machine{CPU: m.CPU, Cores: runtime.NumCPU(), Kernel: m.Kernel}
	_, result, passed, err := c.Judge()
	if err == nil && c.Commit != "" {
		err = edit(page, func(text string) (string, error) { return measure.WriteCampaign(text, c) })
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", c.Name, err)
	case !passed:
		return fmt.Errorf("%s: %s", c.Name, result)
	}
	fmt.Fprintf(os.Stderr, "%s: %s\n", c.Name, result)
	return nil
}

func edit(page string, change func(string) (string, error)) error {
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	text, err := change(string(old))
	if err != nil {
		return fmt.Errorf("%s: %w", page, err)
	}
	return os.WriteFile(page, []byte(text), 0o644)
}
