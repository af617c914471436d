// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/daemon/health"
)

func newArchiveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "archive COMMAND",
		Short: "copy files to other storage, free their space, and bring them back",
		Long: `Keep copies of the volume's files in other directories or in S3 buckets, release their
data when the volume fills, recall it when applications read it, and rebuild a lost volume
from the copies. While an agent runs, all users can use ls, top, stage, cancel, release,
run --now, manifest, versions and undelete. Any user who can read a destination can use mount.
The others need root.

MOUNT is a mount point. For a path below it, cancel and repack fail, and the other commands
that work only on the whole volume print a warning.

If a file or an object fails, a command does the rest of its work and then exits with 1.`,
		Example: `  scoutfs archive init --to /mnt/nas/archive --to s3://bucket/archive /mnt/archive
  scoutfs archive run /mnt/archive`,
		RunE: listCommands,
	}
	for _, sub := range []*cobra.Command{
		newArchiveInit(), newArchiveRun(), newArchiveStatus(), newArchiveLs(), newArchiveCheck(),
		newArchiveStage(), newArchiveCancel(), newArchiveRelease(), newArchiveVerify(), newArchiveDrill(),
		newArchiveAudit(),
		newArchiveDump(), newArchiveRepack(), newArchiveRestore(), newArchiveUndelete(), newArchiveScrub(),
		newArchiveVersions(), newArchiveManifest(), newArchiveTestDestination(), newArchiveImport(),
		newArchiveReconcile(), newArchiveMount(), newArchiveAccept(), newArchiveTop(), newArchiveLog(),
		newArchivePause(), newArchiveResume(), newArchiveHold(),
	} {
		addJSONOption(sub, "JSON, an object on each line")
		prepare(sub)
		c.AddCommand(sub)
	}
	read := newArchiveReadUnchecked() // its output is no JSON
	prepare(read)
	c.AddCommand(read)
	return c
}

// archiveCall is one run of an archive command.
type archiveCall struct {
	*archive.Archive // nil for commands that make one
	files            fileCommands
	past             pastCommands
	c                *cobra.Command
	ctx              context.Context
	args             []string
	options          archive.Options
	console          *console
	request          string // the recall that the command has queued
}

// archiveRun returns the RunE of a command. It ends fn at SIGINT and SIGTERM, and shows progress on
// a terminal.
func archiveRun(fn func(*archiveCall) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		defer programOf(c).OnInterrupt(cancel)()
		call := &archiveCall{c: c, ctx: ctx, args: args}
		log := c.ErrOrStderr()
		useArchiveEnv(log)
		call.options.KeyFile, _ = c.Flags().GetString("key") // most commands lack the option
		defer call.startLog(log)()
		err := fn(call)
		if err != nil && ctx.Err() != nil {
			return call.interrupted()
		}
		return call.console.summarize(err)
	}
}

// withoutProgress has the commands that print their results as they find them, or that never
// finish.
var withoutProgress = []string{
	"ls", "check", "status", "top", "log", "manifest", "reconcile", "read-unchecked", "audit",
}

// startLog chooses the form of the command's log, and shows its progress on a terminal.
func (a *archiveCall) startLog(w io.Writer) (stop func()) {
	flags := a.c.Flags()
	isAgent := a.c.Name() == "run" && !flags.Changed("once") && !flags.Changed("now")
	isService := isAgent || a.c.Name() == "mount"
	isWatched := isTerminal(w) && !isService
	if !isAgent {
		a.options.Meter = &archive.Meter{IsShown: isWatched}
	}
	if isAgent { // applications depend on the agent, not on its log
		log := newDaemonLog(w, "archive", a.args[0])
		if !isTerminal(w) {
			a.c.Root().SetErr(log)
		}
		w = log
	}
	a.console = newConsole(w)
	a.options.Log = slog.New(a.console)
	if isService {
		a.options.Log = slog.New(slog.NewTextHandler(w, nil))
	}
	if !isWatched || slices.Contains(withoutProgress, a.c.Name()) {
		return func() {}
	}
	return a.console.follow(a.c.Name(), a.options.Meter)
}

// onArchive is archiveRun for the archive that has the first argument.
func onArchive(fn func(*archiveCall) error) func(*cobra.Command, []string) error {
	return archiveRun(func(a *archiveCall) (err error) {
		if err := a.completeArgs(); err != nil {
			return err
		}
		if a.Archive, err = a.open(); a.Archive == nil {
			return err
		}
		defer a.Close()
		a.files = a.Archive
		a.past = a.Archive
		return fn(a)
	})
}

// completeArgs gives a command without arguments its default path.
func (a *archiveCall) completeArgs() error {
	if len(a.args) > 0 {
		return nil
	}
	path, err := targetPath(a.c)
	a.args = []string{path}
	return err
}

// archivePoll is longer than the time without calls that a daemon needs to unmount after a signal.
const archivePoll = 4 * time.Second

// open opens the archive. It returns nil without an error if a signal has stopped --wait.
func (a *archiveCall) open() (*archive.Archive, error) {
	opened, err := archive.Open(a.args[0], a.options)
	wait, _ := a.c.Flags().GetBool("wait") // only run has the option
	if !wait || !errors.Is(err, archive.ErrNoArchive) {
		return opened, err
	}
	m, mountErr := client.Open(a.args[0])
	if mountErr != nil {
		return nil, mountErr
	}
	stateDir := filepath.Join(m.Dir(), container.Dir)
	m.Close() // a waiting agent must not keep the mount busy
	a.options.Log.Info("the volume has no archive yet, so the agent waits for scoutfs archive init")
	for errors.Is(err, archive.ErrNoArchive) {
		if !syncs.Sleep(a.ctx, archivePoll) {
			return nil, nil
		}
		// Without the directory, Open would search the whole volume for archived files.
		if _, absent := os.Lstat(stateDir); absent == nil {
			opened, err = archive.Open(a.args[0], a.options)
		}
	}
	return opened, err
}

// fileCommands are the commands that ordinary users have too.
type fileCommands interface {
	List(context.Context, []string, func(*archive.FileStatus) error) (archive.Report, error)
	PlanStage(context.Context, []string) (*archive.Plan, error)
	Submit(context.Context, *archive.Plan) error
	Await(context.Context, *archive.Plan, func(int64)) (archive.Report, error)
	Cancel(string) (archive.Report, error)
	Top(context.Context) (*archive.Activity, error)
	Release(context.Context, []string) (archive.Report, error)
	Manifest(context.Context, []string, func(archive.ManifestEntry) error) (archive.Report, error)
}

// onFiles is onArchive for a function that needs only [fileCommands].
func onFiles(fn func(*archiveCall) error) func(*cobra.Command, []string) error {
	if os.Geteuid() == 0 {
		return onArchive(fn)
	}
	return asUser(func(a *archiveCall, _ *archive.User) error { return fn(a) })
}

// asUser is archiveRun with a connection to the agent of the mount that has the first argument.
func asUser(fn func(*archiveCall, *archive.User) error) func(*cobra.Command, []string) error {
	return archiveRun(func(a *archiveCall) error {
		if err := a.completeArgs(); err != nil {
			return err
		}
		u, err := archive.OpenAsUser(a.ctx, a.args[0], a.options)
		if err != nil {
			return err
		}
		defer u.Close()
		a.files = u
		return fn(a, u)
	})
}

// print prints v if JSON is wanted, otherwise a line of text.
func (a *archiveCall) print(v any, text string, args ...any) {
	a.console.above(func() {
		if wantsJSON(a.c) {
			_ = printJSON(a.c.OutOrStdout(), v) // the output keeps the error
		} else {
			fmt.Fprintf(a.c.OutOrStdout(), text+"\n", args...)
		}
	})
}

// reportCopies is [archiveCall.report] for a report that counts a file once for each destination.
// The text counts it once, and JSON has both figures.
func (a *archiveCall) reportCopies(text string) func(archive.Report, error) error {
	return func(r archive.Report, err error) error {
		if err == nil {
			once := r
			once.Files, once.Bytes = a.options.Meter.Distinct()
			a.print(struct {
				archive.Report
				Files int64 `json:"distinct_files"`
				Bytes int64 `json:"distinct_bytes"`
			}{r, once.Files, once.Bytes}, "%s", fillReport(text, once))
		}
		return failures(r, err)
	}
}

// report returns a function that prints a report in a text with the words FILES, BYTES and OBJECTS.
// INODES stands for FILES where the report also counts directories.
func (a *archiveCall) report(text string) func(archive.Report, error) error {
	return func(r archive.Report, err error) error {
		if err == nil {
			a.print(r, "%s", fillReport(text, r))
		}
		return failures(r, err)
	}
}

func fillReport(pattern string, r archive.Report) string {
	return strings.NewReplacer("FILES", plural(r.Files, "file"), "BYTES", text.Size(r.Bytes),
		"INODES", text.Counted(int(r.Files), "file or directory", "files and directories"),
		"OBJECTS", plural(r.Objects, "object")).Replace(pattern)
}

func plural(n int64, noun string) string { return text.Counted(int(n), noun, noun+"s") }

func failures(r archive.Report, err error) error {
	if err == nil && r.Failed > 0 {
		err = &failuresError{r.Failed, r.Error}
	}
	return err
}

const addressHelp = `An ADDRESS is a directory that exists, or s3://BUCKET/PREFIX. The options endpoint=URL,
region=, profile=, class= and path-style= follow a question mark and are joined by &. The
keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, which root's commands also find in
/etc/scoutfs/archive.env, or from ~/.aws. For cold classes, Object Lock, roles and proxies,
see destinations.md in the manual. The address exec:NAME is the program NAME in
/etc/scoutfs/destinations.`

func newArchiveInit() *cobra.Command {
	c := &cobra.Command{
		Use:   "init [--to ADDRESS]... [--compress] [--encrypt --save-key FILE] MOUNT",
		Short: "set up an archive",
		Long: `Write a policy that copies all files to each ADDRESS, and mark these addresses as
destinations of this volume. Without --to, mark the destinations that were added to the
policy.

With --encrypt, the key goes into the volume and into the file that --save-key names. Keep
that file apart from the volume and the destinations: a lost key is a lost archive.

` + addressHelp,
		Example: `  scoutfs archive init --to /mnt/nas/archive \
    --to 's3://bucket/archive?region=eu-west-1' /mnt/archive`,
		Args: cobra.ExactArgs(1),
	}
	to := c.Flags().StringArray("to", nil, "keep a copy at `ADDRESS`")
	takeOver := c.Flags().Bool("take-over", false,
		"after a restore or a rollback: make this volume the owner of the destinations")
	abandon := c.Flags().Bool("abandon", false, "with --take-over: give up the changes that this volume lacks")
	var s archive.Storage
	c.Flags().BoolVar(&s.Compress, "compress", false, "compress the objects with zstd")
	c.Flags().BoolVar(&s.Encrypt, "encrypt", false, "encrypt the objects and dumps with age")
	c.Flags().StringVar(&s.SaveKey, "save-key", "", "write the key to the new `FILE`, outside of the volume")
	c.Flags().BoolVar(&s.RotateKey, "rotate-key", false, "add a key for new objects; needs --save-key")
	c.Flags().String("key", "", "give the volume the saved key in `FILE`")
	c.RunE = archiveRun(func(a *archiveCall) error {
		if a.options.Abandon = *abandon; *abandon && !*takeOver {
			return usagef("--abandon needs --take-over")
		}
		if a.isInVolume() {
			if err := a.refusePart(); err != nil && *abandon {
				return err
			}
			a.warnOfPart()
		}
		path, err := archive.InitWith(a.ctx, a.args[0], *to, *takeOver, s, a.options)
		if err == nil {
			advice := "Start an agent on each mount: scoutfs archive run " + text.SafeName(a.args[0])
			if unit := health.AgentUnit(a.args[0]); unit != "" {
				advice = "The agent of this host is " + unit + ", which notices the archive by itself."
			}
			a.print(map[string]string{"policy": path}, "The policy is %s.\n%s", text.SafeName(path), advice)
		}
		return err
	})
	return c
}

func newArchiveRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run [--once] [--now] [--wait] MOUNT",
		Short: "run an agent: copy, release, recall and maintain",
		Long: `Start an agent, which does what the policy says until it receives SIGINT or SIGTERM.
Agents on several mounts share the work. If an agent dies, the other agents take over its
work. An agent recalls files only for the applications of its own mount, so each mount
needs one. The unit scoutfs-archive@.service runs this command.

Users other than root can give --now and a file or a tree in place of MOUNT. The agent of the
mount then copies the files there that the user owns, and the command waits for the copies.`,
		Example: "  scoutfs archive run --now /mnt/archive",
		Args:    cobra.ExactArgs(1),
	}
	once := c.Flags().Bool("once", false, "do the work that is due, then exit")
	now := c.Flags().Bool("now", false, "like --once, but ignore the minimum ages of the policy")
	c.Flags().Bool("wait", false, "if the volume has no archive yet, wait until it has one")
	const copied = "copied FILES, BYTES, into OBJECTS"
	forUser := asUser(func(a *archiveCall, u *archive.User) error { return a.report(copied)(u.CopyNow(a.ctx, a.args)) })
	forRoot := onWholeVolume(func(a *archiveCall) error {
		debug.SetGCPercent(50) // the files of a whole object are in memory
		if *once || *now {
			return a.reportCopies(copied)(a.RunOnce(a.ctx, *now))
		}
		return a.Run(a.ctx)
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		if *now && os.Geteuid() != 0 {
			return forUser(c, args)
		}
		return forRoot(c, args)
	}
	return c
}

func newArchiveStage() *cobra.Command {
	c := &cobra.Command{
		Use:     "stage [--dry-run] [--no-wait] {PATH... | --files-from FILE}",
		Short:   "recall files and trees",
		Aliases: []string{"recall"},
		Long: `Recall the offline files at and below each PATH. The command prints what the recall needs,
queues a request, and waits for it. Each object is read only once, and files for which
applications wait come first. The request stays in the queue if this command is
interrupted or an agent restarts. Use 'scoutfs archive cancel' to remove it.

A symbolic link is followed only if it is a PATH. A tree that has only links is a failure.`,
		Example: "  scoutfs archive stage -n /mnt/archive/projects/2019",
		Args:    cobra.MinimumNArgs(1),
	}
	dryRun := c.Flags().BoolP("dry-run", "n", false, "only print what the recall needs")
	noWait := c.Flags().Bool("no-wait", false, "queue the request for the agents, and exit")
	c.RunE = onFiles(func(a *archiveCall) error {
		p, err := a.files.PlanStage(a.ctx, a.args)
		if err == nil {
			a.checkLinks(p)
		}
		if err == nil && !*dryRun && p.Files > 0 {
			err = a.files.Submit(a.ctx, p)
		}
		if err != nil {
			return err
		}
		a.print(p, "%s", describePlan(p))
		if p.Request == "" || *noWait {
			return failures(p.Report, nil)
		}
		a.request = p.Request
		return a.report("staged FILES, BYTES")(a.files.Await(a.ctx, p, func(int64) {}))
	})
	return withFilesFrom(c)
}

func describePlan(p *archive.Plan) string {
	size := text.Size(p.Bytes)
	if data := text.Size(p.Data); data != size {
		size += " (" + data + " without holes)"
	}
	line := fmt.Sprintf("%s, %s, in %s: about %v", plural(p.Files, "released file"), size,
		plural(p.Objects, "object"), time.Duration(math.Ceil(p.Seconds))*time.Second)
	if !p.Measured {
		line += " at a guessed speed"
	}
	if p.Cold > 0 {
		line += fmt.Sprintf(", after the store has fetched %d from a cold class", p.Cold)
	}
	if p.Request != "" {
		line += "\nrequest " + p.Request
	}
	return line
}

func newArchiveCancel() *cobra.Command {
	return &cobra.Command{
		Use: "cancel MOUNT {REQUEST|all}", Short: "cancel a recall that 'stage' has queued", Args: cobra.ExactArgs(2),
		Example: "  scoutfs archive cancel /mnt/archive all",
		RunE: onFiles(func(a *archiveCall) error {
			if err := a.refusePart(); err != nil {
				return err
			}
			return a.report("cancelled FILES in OBJECTS")(a.files.Cancel(a.args[1]))
		}),
	}
}

func newArchiveRelease() *cobra.Command {
	c := &cobra.Command{
		Use:   "release [--dry-run] {PATH... | --files-from FILE}",
		Short: "free the space of files and trees now", Args: cobra.MinimumNArgs(1),
		Example: "  scoutfs archive release /mnt/archive/projects/2019",
		Long: `Take the data of the files at and below each PATH offline. A file is released only if all
the copies that it requires are verified and still exist, even if its online data is damaged.
Files that match no_archive or no_release are left out. Users other than root can release only
their own files.

A dry run checks that the copies exist, but reads none, and asks for no read-back of a tape.
It says for how many files the real command would do that, which is 'unchecked' in JSON. It
cannot tell that a file is a running program or has a lease.`,
		RunE: onFiles(func(a *archiveCall) error {
			return a.report("released FILES, BYTES")(a.files.Release(a.ctx, a.args))
		}),
	}
	return withFilesFrom(withDryRun(c, "would release FILES, BYTES", (*archiveCall).previewRelease))
}

func newArchiveVerify() *cobra.Command {
	c := &cobra.Command{
		Use:   "verify [--destination NAME]... [--rate SIZE] [--older-than TIME] {MOUNT [PATH...] | PATH...}",
		Short: "read copies and compare their checksums", Args: cobra.MinimumNArgs(1),
		Long: `Read the copies of all files, or of those at and below each PATH. Agents replace copies
that are damaged or missing.`,
		Example: "  scoutfs archive verify --rate 200M --older-than 30d /mnt/archive",
	}
	rate := c.Flags().String("rate", "0", "read `SIZE` bytes per second, instead of the policy's rate")
	age := c.Flags().String("older-than", "0", "leave out copies that were verified within `TIME`")
	only := addDestinationOption(c)
	c.RunE = onArchive(func(a *archiveCall) error {
		n, err := text.ParseRate(*rate)
		d, ageErr := text.ParseLongDuration(*age)
		if err = cmp.Or(err, ageErr); err != nil {
			return usagef("%v", err)
		}
		o := archive.TaskOptions{Paths: a.paths(), Rate: n, OlderThan: d}
		o.Destinations = *only
		return a.reportCopies("verified copies of FILES, BYTES, in OBJECTS")(a.Task(a.ctx, "verify", o))
	})
	return c
}

func addDestinationOption(c *cobra.Command) *[]string {
	return c.Flags().StringArray("destination", nil, "read only the destination `NAME`; can be repeated")
}

func newArchiveDrill() *cobra.Command {
	c := &cobra.Command{
		Use:   "drill [--destination NAME]... [--sample N] [--dir DIR] [--key FILE] [--fetch] MOUNT",
		Short: "rehearse a restore", Args: cobra.ExactArgs(1),
		Example: "  scoutfs archive drill --sample 20 /mnt/archive",
		Long: `Test each destination by restoring random files from that destination alone, one file at a
time. Each restored file is compared with its checksum, and with the file in the volume if
that is online. 'scoutfs archive status' shows the result.`,
	}
	n := c.Flags().Uint32("sample", 100, "restore `N` files from each destination")
	dir := c.Flags().String("dir", "", "restore into `DIR`, instead of the temporary directory")
	c.Flags().String("key", "", "use only the saved key in `FILE`, to prove that it suffices")
	fetch := c.Flags().Bool("fetch", false, "order cold objects for the next drill, which may cost money")
	only := addDestinationOption(c)
	c.RunE = onWholeVolume(func(a *archiveCall) error {
		o := archive.TaskOptions{Sample: int(*n), Dir: *dir, Fetch: *fetch, Destinations: *only}
		return a.reportCopies("restored and compared FILES, BYTES, from OBJECTS")(a.Task(a.ctx, "drill", o))
	})
	return c
}

func newArchiveDump() *cobra.Command {
	return &cobra.Command{
		Use: "dump MOUNT", Short: "write all names and attributes to the destinations now", Args: cobra.ExactArgs(1),
		Example: "  scoutfs archive dump /mnt/archive",
		RunE: onWholeVolume(func(a *archiveCall) error {
			return a.report("dumped INODES")(a.Task(a.ctx, "dump", archive.TaskOptions{}))
		}),
	}
}

func newArchiveRepack() *cobra.Command {
	c := &cobra.Command{
		Use:   "repack [--dry-run] [--purge] [--rekey] [--fetch] MOUNT",
		Short: "free unused space in the destinations", Args: cobra.ExactArgs(1),
		Example: "  scoutfs archive repack /mnt/archive",
		Long: `Delete dumps and objects that no file has needed for the policy's keep_deleted, and move
the files of objects that are more than half empty into new objects. The files of cold
objects move only with --fetch or --rekey.

With --purge, move the files of each object that also has data of deleted files or earlier
versions, and delete these objects as far as keep_deleted allows. The log names each object
with such data that stays, and the command then exits with 1.

A dry run writes no dump, and orders no cold object. It assumes that the destinations have
room, and does not count what interrupted copies have left. It also assumes that the expired
copies of a file can go, and counts these files, which is 'unchecked' in JSON.`,
	}
	var o archive.TaskOptions
	c.Flags().BoolVar(&o.Purge, "purge", false, "rewrite each object with old data, and name those that stay")
	c.Flags().BoolVar(&o.Rekey, "rekey", false, "also move the files of objects that have an older key")
	c.Flags().BoolVar(&o.Fetch, "fetch", false, "also move the files of cold objects, which may cost money")
	c.RunE = onArchive(func(a *archiveCall) error {
		if err := a.refusePart(); err != nil {
			return err
		}
		return a.report("moved FILES; deleted OBJECTS, BYTES")(a.Task(a.ctx, "repack", o))
	})
	preview := func(a *archiveCall) (archive.Preview, error) { return a.previewRepack(o) }
	return withDryRun(c, "would move FILES; would delete OBJECTS, BYTES", preview)
}

const datesHelp = `A bucket's server has its own date for each object. With lock or versions=first these dates
decide what belongs to a time. Otherwise they must give the same files as the archive's own
dates. Use --dates=archive for a copy of a bucket, and --dates=server after an intrusion.`

func addDatesOption(c *cobra.Command) *string {
	return c.Flags().String("dates", "", "`WHOSE` dates count in a bucket: archive or server")
}

func newArchiveRestore() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore --from ADDRESS... [--key FILE] [--at TIME [--dates WHOSE]] [--read-only] MOUNT",
		Short: "rebuild a lost volume", Args: cobra.ExactArgs(1),
		Long: `Restore all names and attributes into the new, empty volume at MOUNT. The restored files
are offline. Their data is recalled when an application reads it, or by 'scoutfs archive
stage'. Name all destinations that you still have. The destinations then belong to the new
volume, and refuse the old volume. If the command is interrupted, run it again.

` + timeHelp + "\n\n" + datesHelp + "\n\n" + addressHelp,
		Example: "  scoutfs archive restore --from /mnt/nas/archive --from s3://bucket/archive /mnt/new",
	}
	from := c.Flags().StringArray("from", nil, "read the destination at `ADDRESS`")
	c.Flags().String("key", "", "decrypt the destinations with the saved key in `FILE`")
	readOnly := c.Flags().Bool("read-only", false,
		"leave the destinations to the old volume: the new one only recalls, and only from these")
	at := addTimeOption(c, "at", "restore the volume as the archive knew it at `TIME`")
	dates := addDatesOption(c)
	c.RunE = archiveRun(func(a *archiveCall) error {
		if len(*from) == 0 {
			return usagef("--from is missing")
		}
		if *dates != "" && at.IsZero() {
			return usagef("--dates needs --at")
		}
		if a.isInVolume() {
			a.warnOfPart()
		}
		a.options.Dates = *dates
		r, err := archive.RestoreAt(a.ctx, a.args[0], *from, *at, !*readOnly, a.options)
		return a.report("restored INODES, BYTES, from OBJECTS")(r, err)
	})
	return c
}

func newArchiveUndelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "undelete [--dry-run] [--at TIME [--to DIR]] PATH",
		Short: "bring back deleted files and trees, or earlier versions", Args: cobra.ExactArgs(1),
		Long: `Restore the files and directories that were deleted at and below PATH. The restored files
are offline. Nothing is overwritten, so move a newer file of the same name away first.

A file is restored only into the directory that it was in, or into a directory that this
command or the same owner has created again. Restored files lose their set-user-id and
set-group-id bits and their capabilities. The log names each file that loses them, and
each file that is left out.

With --at, make PATH as the archive knew it at TIME, including files that were overwritten
or renamed since. The new files share the copies of the old ones, so no data is moved. With
--to they go to DIR/NAME, where NAME is the last part of PATH. If DIR is missing, it is
made so that only the caller can enter it. If DIR is more open than the directories above
PATH, only the owner can use DIR/NAME.

Users other than root get only their own files, in directories to which they may write.

` + timeHelp,
		Example: `  scoutfs archive undelete -n /mnt/archive/home/kim/thesis
  scoutfs archive undelete --at '2h ago' --to /mnt/archive/old /mnt/archive/home/kim`,
	}
	dryRun := c.Flags().BoolP("dry-run", "n", false, "only list the files")
	at := addTimeOption(c, "at", "bring back the state that the archive knew at `TIME`")
	to := c.Flags().String("to", "", "with --at: put the files into `DIR` of the same volume")
	c.RunE = onPast(func(a *archiveCall) error {
		found := func(path string) {
			a.print(struct {
				Path string `json:"path"`
				Raw  []byte `json:"path_base64,omitempty"`
			}{path, notText([]byte(path))}, "%s", text.SafeName(path))
		}
		switch {
		case c.Flags().Changed("to") && (at.IsZero() || *to == ""):
			return usagef("--to needs a directory, and the option --at")
		case at.IsZero():
			return a.report("INODES, BYTES")(a.past.Undelete(a.ctx, a.args[0], *dryRun, found))
		}
		return a.report("INODES, BYTES")(a.past.UndeleteAt(a.ctx, a.args[0], *at, *to, *dryRun, found))
	})
	return c
}

const timeHelp = `A TIME is a local time such as '2026-03-01 14:30', one with a zone such as
2026-03-01T14:30:00Z, an age such as '2h ago', or 'yesterday' for this time of that day.`

// addTimeOption returns a time that stays zero without the option.
func addTimeOption(c *cobra.Command, name, usage string) *time.Time {
	at := new(time.Time)
	c.Flags().Func(name, usage, func(value string) (err error) {
		*at, err = text.ParseMoment(value, time.Now())
		return err
	})
	return at
}

func newArchiveVersions() *cobra.Command {
	return &cobra.Command{
		Use: "versions PATH", Short: "list the earlier contents of a file", Args: cobra.ExactArgs(1),
		Long: `List the contents that the archive has of the file at PATH, and of earlier files at that
path, from the oldest on. To get one of them back, give the time and the path of its line
to 'scoutfs archive undelete --at'. Users other than root see only their own files.`,
		Example: "  scoutfs archive versions /mnt/archive/home/kim/thesis/main.tex",
		RunE: onPast(func(a *archiveCall) error {
			width := foldWidth(a.c.OutOrStdout())
			found := func(v *archive.Version) { a.print(v, "%s", describeVersion(v, width)) }
			return failures(a.past.Versions(a.ctx, a.args[0], found))
		}),
	}
}

func describeVersion(v *archive.Version, width int) string {
	line := v.String()
	if len(line) > width {
		line = strings.Replace(line, "  modified ", "\n  modified ", 1)
	}
	return strings.TrimSuffix(fold(line, width, "  "), "\n")
}
