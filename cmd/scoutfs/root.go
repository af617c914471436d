// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	_ "embed"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/cmd/cmdline"
)

type newCommand = func() *cobra.Command

// tasks has all commands by what people want to do, with the original's low-level ones last.
var tasks = []struct {
	title    string
	common   string // the commands that the first level of help shows
	commands []newCommand
}{
	{"Archive files", "archive tape", []newCommand{
		newArchiveCommand, newTapeCommand,
	}},
	{"Find and copy files, and manage space", "cp df du find project", []newCommand{
		newCpCommand, newRmCommand, newTarCommand, newFindCommand, newExportCommand, newWatchCommand, newDfCommand,
		newDuCommand, newProjectCommand, newFreePreallocCommand,
	}},
	{"Set up a cluster", "mkfs setup mount umount upgrade", []newCommand{
		newMkfsCommand, newSetupCommand, newMountCommand, newUmountCommand, newUpgradeCommand, newBlockCommand,
	}},
	{"Keep it healthy", "health mounts top check fence report", []newCommand{
		newHealthCommand, newNotifyCommand, newMountsCommand, newTopCommand, newQuorumStatusCommand,
		newCheckCommand, newLostJobsCommand, newFenceCommand, newFencedCommand, newReportCommand,
	}},
	{"Change a volume", "", []newCommand{
		newResizeCommand, newChangeQuorumCommand, newChangeVersionCommand, newPrepareDataCommand,
		newClusterKeyCommand, newReserveCommand,
	}},
	{"Low level: raw quota rules", "", []newCommand{
		newQuotaAddCommand, newQuotaDelCommand, newQuotaListCommand, newQuotaWipeCommand, newQuotaRestoreCommand,
	}},
	{"Low level: for other archive software", "", []newCommand{
		newStageCommand, newReleaseCommand, newDataWaitingCommand, newDataWaitErrCommand, newMoveBlocksCommand,
		newPunchOfflineCommand, newGetAttrXCommand, newSetAttrXCommand, newSetattrCommand, newSysfsBindCommand,
	}},
	{"Low level: inspect a volume", "", []newCommand{
		newStatCommand, newStatfsCommand, newCountersCommand, newWalkInodesCommand, newInoPathCommand,
		newReferringCommand, newListHiddenCommand, newSearchXattrsCommand, newReadXattrTotalsCommand,
		newReadXattrIndexCommand, newAllocatedInosCommand, newFiemapCommand, newPrintCommand,
	}},
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "scoutfs",
		Version:       version(),
		SilenceErrors: true,
		SilenceUsage:  true,
		// An argument that is no command must not be reported as an unknown option.
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		Args:               cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &unknownCommandError{args[0]}
			}
			return &unknownCommandError{}
		},
	}
	root.SetFlagErrorFunc(flagError)
	for _, task := range tasks {
		root.AddGroup(&cobra.Group{ID: task.title, Title: task.title + ":"})
		for _, create := range task.commands {
			c := create()
			c.GroupID = task.title
			prepare(c)
			root.AddCommand(c)
		}
	}
	for _, hidden := range []*cobra.Command{newManCommand(), newWhileAliveCommand()} {
		prepare(hidden)
		root.AddCommand(hidden)
	}
	for _, c := range cmdline.Documented(root) {
		acceptMount(c)
		cmdline.AcceptLsAndList(c)
		addCompletions(c)
	}
	addHelp(root)
	return root
}

// listCommands runs a command that only has subcommands.
func listCommands(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		return &unknownCommandError{args[0]}
	}
	return c.Help()
}

// prepare adds the common behaviour to a subcommand: --help and --usage, abbreviated long
// options, and exit code 64 for errors in the arguments.
func prepare(c *cobra.Command) {
	f := c.Flags()
	f.BoolP("help", "?", false, "give this help list")
	f.Bool("usage", false, "give a short usage message")
	f.VisitAll(cmdline.UseOurParsers)
	f.SetNormalizeFunc(cmdline.Abbreviations(f))
	c.DisableFlagsInUseLine = true
	args := c.Args
	c.Args = func(c *cobra.Command, given []string) error {
		if usage, _ := c.Flags().GetBool("usage"); usage {
			fmt.Fprintf(c.OutOrStdout(), "Usage: %s\n", c.UseLine())
			return errUsageShown
		}
		if args == nil {
			return nil
		}
		if err := args(c, given); err != nil {
			return &usageError{err.Error()}
		}
		return nil
	}
}

// mountFirst has the commands that read their mount from the first argument.
var mountFirst = []string{
	"umount", "upgrade", "check", "counters", "du", "export", "archive init", "archive run", "archive status",
	"archive cancel", "archive verify", "archive scrub", "archive drill", "archive dump", "archive repack",
	"archive restore", "archive read-unchecked", "archive accept", "archive top", "archive pause", "archive resume",
	"free-prealloc",
}

// findsMount has the commands that take the only mount of the host. They only report, since a wrong
// guess must do no harm. The exception is cluster-key, whose released actions all do that.
var findsMount = []string{
	"archive check", "archive ls", "archive manifest", "archive reconcile", "archive status", "check", "cluster-key",
	"counters", "data-waiting", "df", "du", "export", "find", "get-allocated-inos", "get-referring-entries",
	"ino-path", "mounts", "project list", "quorum-status", "quota-list", "read-xattr-index", "read-xattr-totals",
	"search-xattrs", "statfs", "top", "walk-inodes", "watch", "archive top", "archive log", "lost-jobs",
	"archive audit",
}

// defaultMountHelp completes the help of the commands in findsMount.
const defaultMountHelp = `If no mount or path is named, the command takes $` + mountPathEnv + `, or the current
directory if that is in a volume, or the only mount of this host.`

// addDefaultMountHelp adds defaultMountHelp to the help of a command, before its exit codes.
func addDefaultMountHelp(c *cobra.Command) {
	before, codes, hasCodes := strings.Cut(cmdline.Description(c), "\n\nExit codes:")
	c.Long = before + "\n\n" + defaultMountHelp
	if hasCodes {
		c.Long += "\n\nExit codes:" + codes
	}
}

// acceptMount lets a command that takes a mount accept it both with -p and as an argument.
func acceptMount(c *cobra.Command) {
	name, option := commandName(c), c.Flags().Lookup("path")
	switch {
	case name == "walk-inodes": // it reads both
	case option != nil:
		cmdline.AcceptPathArgument(c)
	case slices.Contains(mountFirst, name):
		cmdline.AcceptPathOption(c)
	}
	if slices.Contains(findsMount, name) {
		addDefaultMountHelp(c)
		if option != nil {
			option.Usage = pathOptionHelp
		}
	}
}

// commandName returns the words that name a command, such as "archive ls".
func commandName(c *cobra.Command) string { return strings.TrimPrefix(c.CommandPath(), "scoutfs ") }

// packageVersion is set by packaging/build, through the linker.
var packageVersion string

// release is the number of the release. Between two releases it is that of the next one, with
// "~dev", which dpkg and rpm sort before that release.
//
//go:embed VERSION
var release string

// version is that of the package, or otherwise the release. Between two releases it also names the
// commit if the go command has recorded it, so that health can tell the builds of a cluster apart.
func version() string {
	if packageVersion != "" {
		return packageVersion
	}
	number := strings.TrimSpace(release)
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasSuffix(number, "~dev") {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return fmt.Sprintf("%s.g%.8s", number, s.Value)
			}
		}
	}
	return number
}

// takesNegatives are the commands whose arguments may be negative numbers.
var takesNegatives = []string{"walk-inodes", "read-xattr-index"}
