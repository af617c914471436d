// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// AcceptPathArgument lets a command that reads the option -p take its value as a last argument.
func AcceptPathArgument(c *cobra.Command) { convertArgs(c, mountToOption) }

// AcceptPathOption lets a command that reads a mount from its first argument take it with -p. The
// option has no abbreviation, so that those of the command's own options stay.
func AcceptPathOption(c *cobra.Command) {
	c.Flags().StringP("path", "p", "", "the `MOUNT`, instead of the first argument")
	convertArgs(c, mountToArgument)
}

// conversion returns the arguments that a command gets. check is its own test of them.
type conversion func(c *cobra.Command, args []string, check cobra.PositionalArgs) ([]string, error)

func convertArgs(c *cobra.Command, convert conversion) {
	check, run := c.Args, c.RunE
	var args []string
	c.Args = func(c *cobra.Command, given []string) (err error) {
		if usage, _ := c.Flags().GetBool("usage"); usage {
			return check(c, given)
		}
		if args, err = convert(c, given, check); err != nil {
			return err
		}
		return check(c, args)
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return run(c, args) }
}

func mountToArgument(c *cobra.Command, args []string, _ cobra.PositionalArgs) ([]string, error) {
	if option := c.Flags().Lookup("path"); option.Changed {
		return append([]string{option.Value.String()}, args...), nil
	}
	return args, nil
}

// mountToOption takes a path behind the other arguments for the value of -p. With --offline it is a
// device.
func mountToOption(c *cobra.Command, args []string, check cobra.PositionalArgs) ([]string, error) {
	if len(args) == 0 || c.Flags().Changed("path") || c.Flags().Changed("offline") {
		return args, nil
	}
	rest, last := args[:len(args)-1], args[len(args)-1]
	isPath := strings.Contains(last, "/") || last == "." || check(c, args) != nil && exists(last)
	if !isPath || check(c, rest) != nil {
		return args, nil
	}
	return rest, c.Flags().Set("path", last)
}

// exists does not ask for the attributes of a mount point, whose daemon may hang.
func exists(name string) bool {
	_, err := os.Readlink(name)
	return !errors.Is(err, fs.ErrNotExist)
}
