// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
)

// exitError ends a command with an exit code of its own. err is printed, if any.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return fmt.Sprintf("exit code %d: %v", e.code, e.err) }

// checkArgs are the options of a check command.
type checkArgs struct {
	reportPrinter
	noProgress, repair, yes, dataSuper bool
	olderSuper                         bool      // the user accepts a spare super block that may lack commits
	notes                              io.Writer // gets the text that has no place in JSON
	dead                               bool      // mounts that have not ended are certainly dead
	salvage                            bool
	salvaging                          salvage.Options
	archiveKey                         string
	log                                io.Writer
}

func (a *checkArgs) unused() mkfs.Proof {
	if a.dead {
		return mkfs.ByCaller
	}
	return mkfs.ByVolume
}

const checkHelp = `Read all metadata of the volume on META and DATA and print violations of the format, one
line for each finding. Nothing is written. The command refuses a volume that is mounted
on any host. After a crash it watches the devices for some seconds to find that out. A
bar shows the progress, the rate, and the time left. The check includes what dead mounts
have synced to their intent logs, and a repair or a salvage commits that first.

With --repair the command also prints the repairs that it would make, and what to do about
the other findings. It writes only with --yes. It repairs only damage with a single
possible fix: it frees space that nothing owns, rebuilds damaged records of free space and
search files, corrects wrong lengths and counts, and deletes inodes without a name, which
the original sometimes leaves behind. It refuses to repair while a mount uses the volume,
or if a mount died and no server has reclaimed it: mount and unmount the volume first. If
the volume cannot be mounted any more, use --dead to state that those mounts are dead. Be
sure that they cannot write to the devices. If the repair is interrupted, even by a power
failure, the volume is no worse than before: run it again.

With --salvage the command deals with metadata blocks that cannot be read. It rebuilds
parent blocks from their children. It replaces a lost leaf from the other items and from
the archive, with the same inode numbers and offline data. It first prints what it would
do and which files it cannot bring back, and writes only with --yes. Keep that output. It
finds the archive through the volume's policy, or through --archive. --dead and an
interruption work as for --repair.

Both first bring back a damaged or outdated super block. If only a spare is left that may
lack the last commits, the command says so, and uses it only with --older-super. That is
always so if the start of META was overwritten, and the spare on DATA has to be used.
If nothing is left of the super block of DATA, --data-super writes it again, but nothing
proves that DATA is the right device: on a wrong device, files have wrong contents.

Each finding names its severity, the number of the rule in the format's description, the
structure, its block and the item's key. Known oddities, which volumes of the original
have, are listed only with -v. The last line is a summary.

With --json the report is an object on one line: "findings" with rule, severity,
structure, block, key, message and repairable, their "counts" by severity, the "plan" of
--repair with counters, leaked_inodes and extents of meta and data to make free, and
numbers such as inodes, meta_used and data_used. With --salvage an object with the field
"salvage" comes first.

Exit codes:
   0  clean, or only known oddities
   2  warnings or leaked space, but no damage
   4  damage
   8  the check or the repair could not be made, because a device cannot be read
      or written, or is in use
  16  wrong arguments
After a repair, the exit code describes the repaired volume.`

func newCheckCommand() *cobra.Command {
	a := &checkArgs{}
	c := &cobra.Command{
		Use: "check [--json] [-q] [-v] [--no-progress] [--repair|--salvage [--yes [--dead] " +
			"[--data-super] [--older-super]]] META DATA",
		Short:      "check and repair an unmounted volume",
		Long:       checkHelp,
		SuggestFor: []string{"fsck", "repair", "salvage"},
		Example: `  scoutfs check /dev/vg/meta /dev/vg/data
  scoutfs check --repair --yes /dev/vg/meta /dev/vg/data
  scoutfs check --salvage --yes /dev/vg/meta /dev/vg/data | tee salvage.txt`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error { return runCheck(c, args, a) },
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if errors.Is(err, pflag.ErrHelp) {
			return err
		}
		return &exitError{check.ExitUsage, flagError(c, err)}
	})
	c.Flags().BoolVarP(&a.quiet, "quiet", "q", false, "print findings only, no progress and no summary")
	c.Flags().BoolVarP(&a.verbose, "verbose", "v", false, "print known oddities too")
	c.Flags().BoolVar(&a.noProgress, "no-progress", false, "show no progress, not even on a terminal")
	c.Flags().BoolVar(&a.repair, "repair", false, "print what can be repaired, and what to do about the rest")
	addSalvageFlags(c, a)
	c.Flags().BoolVar(&a.yes, "yes", false, "with --repair or --salvage: write the repairs")
	c.Flags().BoolVar(&a.dead, "dead", false,
		"with --yes: the mounts that did not unmount are dead, and their hosts are off or rebooted")
	c.Flags().BoolVar(&a.dataSuper, "data-super", false,
		"with --yes: first write the lost super block of DATA again")
	c.Flags().BoolVar(&a.olderSuper, "older-super", false,
		"with --yes: use a spare super block even if the last commits may be lost")
	addJSONOption(c, "the report as a JSON object; another one follows each repair")
	return withOnline(c, a)
}

func runCheck(c *cobra.Command, args []string, a *checkArgs) error {
	if len(args) != 2 {
		return &exitError{check.ExitUsage, usagef("accepts 2 arg(s), received %d", len(args))}
	}
	if a.yes && !a.repair && !a.salvage || (a.dead || a.dataSuper) && !a.yes {
		return &exitError{
			check.ExitUsage, usagef("--yes needs --repair or --salvage, --dead and --data-super need both"),
		}
	}
	if has, none := len(a.salvaging.Addresses) > 0, a.salvaging.NoArchive; has && none || (has || none) && !a.salvage {
		return &exitError{check.ExitUsage, usagef("give --archive or --without-archive, and only with --salvage")}
	}
	if a.archiveKey != "" && !a.salvage {
		return &exitError{check.ExitUsage, usagef("--key needs --salvage")}
	}
	if a.olderSuper && !a.yes {
		return &exitError{check.ExitUsage, usagef("--older-super needs --repair and --yes")}
	}
	a.w, a.log, a.json = c.OutOrStdout(), c.ErrOrStderr(), wantsJSON(c)
	a.notes = a.w
	if a.json {
		a.notes = c.ErrOrStderr()
	}
	return withVolume(c.Context(), args[0], args[1], func(ctx context.Context, v *checkedVolume) error {
		if w := c.ErrOrStderr(); !a.quiet && !a.noProgress && !a.json && isTerminal(w) {
			v.bar = &checkBar{w: w}
		}
		if !a.quiet {
			v.notes = a.notes
		}
		r, err := v.run(ctx, a)
		if err != nil {
			return &exitError{check.ExitFailure, interrupted(ctx, err)}
		}
		if r == nil { // a salvage is needed
			return &exitError{code: check.ExitErrors}
		}
		v.printUsers(c.ErrOrStderr(), r)
		a.summary(args[0], r)
		noteRepaired(c, a, r)
		if code := r.ExitCode(); code != check.ExitClean {
			return &exitError{code: code}
		}
		return nil
	})
}

// checkedVolume is a volume whose devices are locked against mounts of this host.
type checkedVolume struct {
	meta, data *block.File
	bar        *checkBar // nil: no progress is shown

	mayReplay bool      // the command may write, and no mount can
	notes     io.Writer // gets the lines about intent records
	noted     []string
}

// withVolume opens a volume, calls fn, and closes it. The context of fn ends on signals.
func withVolume(ctx context.Context, metaPath, dataPath string, fn func(context.Context, *checkedVolume) error) error {
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	meta, data, err := devices.OpenUnused(metaPath, dataPath)
	if err != nil {
		return &exitError{check.ExitFailure, err}
	}
	defer meta.Close()
	defer data.Close()
	if err := stamp.CheckIdle(ctx, meta, data); err != nil {
		return &exitError{check.ExitFailure, interrupted(ctx, err)}
	}
	return fn(ctx, &checkedVolume{meta: meta, data: data, notes: io.Discard})
}

func (v *checkedVolume) check(ctx context.Context) (*check.Report, error) {
	meta, findings := v.replayed()
	o := check.Options{}
	if v.bar != nil {
		o.Progress = v.bar.show
		defer v.bar.end()
	}
	r, err := check.Run(ctx, meta, v.data, o)
	if err != nil {
		return nil, err
	}
	for _, f := range findings {
		addFinding(r, f)
	}
	return r, nil
}

// run checks the volume, repairs it if that was requested, and returns the last report.
func (v *checkedVolume) run(ctx context.Context, a *checkArgs) (*check.Report, error) {
	if !a.yes {
		return v.checkAndRepair(ctx, a)
	}
	release, err := devices.ForWriting(v.meta, v.data)
	if err != nil {
		return nil, err
	}
	defer release()
	r, err := v.checkAndRepair(ctx, a)
	if err == nil && a.unused().Check(v.meta) == nil {
		devices.UpdateFarSpare(a.log, v.meta, v.data)
	}
	return r, err
}

func (v *checkedVolume) checkAndRepair(ctx context.Context, a *checkArgs) (*check.Report, error) {
	if a.dataSuper {
		if err := mkfs.RestoreDataSuper(v.meta, v.data, a.unused()); err != nil {
			return nil, hintDead(err)
		}
		devices.WarnOfData(ctx, a.notes, v.meta)
	}
	pending, err := v.repairSupers(ctx, a)
	if err != nil {
		return nil, err
	}
	stale := v.staleCopy()
	v.mayReplay = a.yes && !pending && stale == nil && a.unused().Check(v.meta) == nil
	if stale != nil && (a.repair || a.salvage) { // no repair helps, and the others must not depend on it
		fmt.Fprintln(a.log, text.SafeLine(fmt.Sprint(*stale)))
		stale = nil
	}
	if a.salvage && !pending {
		return v.salvage(ctx, a)
	}
	r, err := v.check(ctx)
	if err == nil && stale != nil {
		addFinding(r, *stale)
	}
	if err == nil {
		err = a.findings(r)
	}
	if err == nil && !a.repair && !pending && !a.json && !a.quiet && salvage.IsNeeded(r) {
		fmt.Fprintln(a.w, "next: run 'scoutfs check --salvage' to see what can be brought back")
	}
	if err == nil && !a.repair && !pending && !a.json && !a.quiet && r.Fsid == 0 {
		fmt.Fprintln(a.w, "next: run 'scoutfs check --repair' to see whether a spare can replace the super block")
	}
	if err == nil && a.repair && !pending {
		r, err = v.repairFound(ctx, a, r)
	}
	return r, err
}

// staleCopy returns a warning if a mount would refuse the two devices as a pair, or nil.
func (v *checkedVolume) staleCopy() *check.Finding {
	super, _, err := block.ReadSupers(v.meta, v.data)
	if err != nil {
		return nil // the report says why
	}
	if err := stamp.NewPair(v.meta, v.data, super.Hdr.Fsid).Read().Stale(super); err != nil {
		return &check.Finding{Rule: 1, Severity: check.Warning, Structure: "devices", Message: err.Error()}
	}
	return nil
}

// addFinding makes f the first error or the first warning of a report.
func addFinding(r *check.Report, f check.Finding) {
	at, _ := slices.BinarySearchFunc(r.Findings, f, func(a, b check.Finding) int {
		return cmp.Compare(a.Severity, b.Severity)
	})
	r.Findings = slices.Insert(r.Findings, at, f)
	if f.Severity == check.Error {
		r.Counts.Errors++
	} else {
		r.Counts.Warnings++
	}
	r.ByRule[f.Rule]++
}

// printUsers prints whether findings may come from mounts of other hosts.
func (v *checkedVolume) printUsers(w io.Writer, r *check.Report) {
	if used := new(mkfs.InUseError); !r.Clean() && errors.As(mkfs.CheckUnused(v.meta, nil), &used) {
		fmt.Fprintf(w, "these findings may be changes of a live mount: %v\n", used)
	}
}

// interrupted gives an error that a signal caused the error number of an interruption.
func interrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, syscall.EINTR)
	}
	return err
}

// reportPrinter prints the findings of a check.
type reportPrinter struct {
	w                    io.Writer
	json, quiet, verbose bool
}

func (p *reportPrinter) findings(r *check.Report) error {
	if p.json {
		return printJSON(p.w, r)
	}
	for _, f := range r.Findings {
		if p.verbose || f.Severity != check.Oddity {
			fmt.Fprintln(p.w, text.SafeLine(fmt.Sprint(f)))
		}
	}
	for _, r := range r.Lost {
		fmt.Fprintf(p.w, "lost: metadata of some inodes from %d to %d, if no newer changes have it; on a mount "+
			"'find DIR -inum +%d -inum -%d' names them\n", r.First, r.Last, r.First-1, r.Last+1)
	}
	return nil
}

func (p *reportPrinter) summary(name string, r *check.Report) {
	if !p.json && !p.quiet {
		fmt.Fprintf(p.w, "%s: %s\n", text.SafeName(name), summary(r))
	}
}

func summary(r *check.Report) string {
	s := "clean"
	if !r.Clean() {
		s = text.Counted(r.Counts.Errors, "error", "errors") + ", " +
			text.Counted(r.Counts.Warnings, "warning", "warnings") + ", " +
			text.Counted(r.Counts.Leaks, "leak", "leaks")
	}
	if r.Counts.Oddities > 0 {
		s += ", " + text.Counted(r.Counts.Oddities, "known oddity", "known oddities")
	}
	if r.Doubtful > 0 {
		s += ", " + text.Counted(r.Doubtful, "doubtful conclusion", "doubtful conclusions") + " left out"
	}
	return s + fmt.Sprintf(", %d inodes, %d of %d metadata blocks used, %d of %d data blocks used",
		r.Inodes, r.MetaUsed, r.MetaBlocks, r.DataUsed, r.DataBlocks)
}

// checkBar shows on a terminal how much has been read, at which rate, and the time left.
type checkBar struct {
	w     io.Writer
	mu    sync.Mutex
	bar   *progressbar.ProgressBar // guarded by mu
	known bool                     // the total is known; guarded by mu
}

// show is check.Options.Progress.
func (b *checkBar) show(done, total uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if known := total > 0; b.bar == nil || known != b.known {
		size := int64(-1)
		if known {
			size = int64(max(total, done)) << format.LargeShift
		}
		b.clearLocked()
		b.known = known
		b.bar = newByteBar(b.w, size, "checking")
	}
	_ = b.bar.Set64(int64(done) << format.LargeShift)
}

func (b *checkBar) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clearLocked()
}

// The caller holds b.mu.
func (b *checkBar) clearLocked() {
	if b.bar != nil {
		_ = b.bar.Clear()
		b.bar = nil
	}
}
