// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"os"

	"scoutfs/bench/figures"

	"github.com/spf13/cobra"
)

// errSlower is the result of compare --limit.
var errSlower = fmt.Errorf("slower than the limit allows")

func newCompareCommand() *cobra.Command {
	o := figures.CompareOptions{}
	var asJSON bool
	c := &cobra.Command{
		Use:   "compare [--rounds=N] [--limit=PERCENT] [--together] [--json] A B -- JOB OPTIONS",
		Short: "run one job on two sides in turn, and say how B differs from A, with a 95 % confidence interval",
		Long: `Run one job on two sides in turn, and print how the CPU time of an operation and the rate of B
differ from those of A. A side is a directory, such as a mount point, a scoutfs-bench program, or
a revision of the git repository in the working directory, which is built.

The ratio is the median over all rounds. The interval that holds the true one with 95 % comes from
the order of the rounds, so bursts of other work on the machine count little.

With --limit the exit code is 1 if B surely takes more CPU time than A by more than PERCENT,
in two series of rounds. The rounds end early once B is surely within the limit.`,
		Example: `  scoutfs-bench compare /mnt/archive /mnt/ext4 -- --ioengine=path --op=create --nrfiles=10000
  scoutfs-bench compare --limit=5 HEAD~1 HEAD -- --ioengine=btree --op=insert --directory=/tmp --nrfiles=200000`,
		Args: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() != 2 || len(args) < 3 {
				return usageError{fmt.Errorf("compare takes two sides, then -- and a job")}
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) (err error) {
			o.A, o.B, o.Job = args[0], args[1], args[2:]
			if o.Self, err = os.Executable(); err != nil {
				return err
			}
			o.Progress = newProgressLine(c.ErrOrStderr())
			all, err := figures.Compare(c.Context(), o)
			o.Progress("")
			if err != nil {
				return err
			}
			if asJSON {
				err = json.NewEncoder(c.OutOrStdout()).Encode(all)
			} else {
				err = printComparisons(c, all)
			}
			if err == nil && o.Limit > 0 && all[0].Exceeds(o.Limit) {
				err = errSlower
			}
			return err
		},
	}
	c.Flags().IntVar(&o.Rounds, "rounds", 11, "how often each side runs")
	c.Flags().Float64Var(&o.Limit, "limit", 0, "percent of CPU time that B may take more")
	c.Flags().StringVar(&o.Profiles, "profiles", "", "directory for a CPU profile of each side, a.pprof and b.pprof")
	c.Flags().BoolVar(&o.Together, "together", false, "run both sides at once on one CPU: steadier CPU times, no rates")
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return c
}

func printComparisons(c *cobra.Command, all []figures.Comparison) error {
	for _, x := range all {
		if _, err := fmt.Fprintf(c.OutOrStdout(), "%-20s A %.4g, B %.4g: %s\n", x.What, x.A, x.B,
			difference(x)); err != nil {
			return err
		}
	}
	return nil
}

// difference says in words what an interval means.
func difference(x figures.Comparison) string {
	percent := func(r float64) float64 { return 100 * (r - 1) }
	text := fmt.Sprintf("B has %+.1f %% (%+.1f to %+.1f, %d rounds)", percent(x.Ratio), percent(x.Low),
		percent(x.High), x.Rounds)
	if x.Low <= 1 && x.High >= 1 {
		text += ", no sure difference"
	}
	return text
}
