// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/fuseconn"
	"scoutfs/internal/procfs"
	"scoutfs/internal/rundir"
	"scoutfs/monitor"
	"scoutfs/mount"
)

// healthLimit is how long the command may take: Nagios gives a plugin 10 seconds.
const healthLimit = 9 * time.Second

func newHealthCommand() *cobra.Command {
	var runDir string
	var codes strings.Builder
	for _, c := range monitor.Checks {
		fmt.Fprintf(&codes, "  %-27s  %-8s  %s\n", c.Code, c.Severity, c.Summary)
	}
	c := &cobra.Command{
		Use:   "health [-p PATH] [--json]",
		Short: "say whether all is well, and what to do if not",
		Long: `Check the mount that has PATH, or all mounts of this host. The first line is the
result; each finding follows with its code, its severity and a command that helps.
The command ends within ` + healthLimit.String() + `, also if a mount hangs or its daemon is dead.
It needs no root, but only root sees the files and addresses of an archive's faults.

Codes:

` + codes.String() + `
With --json one object is printed:

  status    ok, warning, critical or unknown
  mounts    the directories that were checked
  findings  code, severity, dir, message, command
  error     why the status is unknown; absent otherwise

Exit codes: 0 ok, 1 warning, 2 critical, 3 unknown, as for a plugin of Nagios;
64 wrong arguments.`,
		Example: `  scoutfs health
  scoutfs health -p /mnt/archive --json | jq -r '.findings[].code'`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runHealth(c, runDir) },
	}
	c.Flags().StringP("path", "p", "", "any `PATH` in a mount, default $"+mountPathEnv+" or all mounts of this host")
	addJSONOption(c, "a JSON object")
	c.Flags().StringVar(&runDir, "run-dir", mount.DefaultRunDir, "directory of the status tree")
	return c
}

// healthReport is the output of the command.
type healthReport struct {
	Status   monitor.Severity  `json:"status"`
	Mounts   []string          `json:"mounts"`
	Findings []monitor.Finding `json:"findings"`
	Error    string            `json:"error,omitempty"`
}

func runHealth(c *cobra.Command, runDir string) (err error) {
	path := targetPath(c)
	if !namesPath(c) {
		path = ""
	}
	var facts []monitor.Facts
	if err = errNoChild; !inChild() {
		err = bounded(c, healthLimit)
	}
	switch exit := new(exitError); {
	case err == nil || errors.As(err, &exit):
		return err
	case errors.Is(err, errNoChild):
		facts, err = gatherFacts(runDir, path)
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("no answer within %v: a file system on the way to the mount hangs, or this host is overloaded", healthLimit)
	default:
		err = fmt.Errorf("the process that asks the mounts has failed, try again: %w", err)
	}
	r := healthReport{Mounts: []string{}}
	if r.Status, r.Findings = monitor.Judge(facts...); err != nil {
		r.Status, r.Error = monitor.Unknown, err.Error()
	}
	for _, f := range facts {
		if !slices.Contains(r.Mounts, f.Dir) {
			r.Mounts = append(r.Mounts, f.Dir)
		}
	}
	if wantsJSON(c) {
		err = printJSON(c.OutOrStdout(), r)
	} else {
		err = r.print(c.OutOrStdout())
	}
	if err != nil {
		return &exitError{int(monitor.Unknown), err}
	}
	if r.Status != monitor.OK {
		return &exitError{code: int(r.Status)}
	}
	return nil
}

func (r *healthReport) print(w io.Writer) error {
	var codes []string
	var details strings.Builder
	for _, f := range r.Findings {
		codes = append(codes, f.Code)
		fmt.Fprintf(&details, "%s %s %s: %s\n  run: %s\n", f.Severity, f.Code, quotedIfOdd(f.Dir), f.Message, f.Command)
	}
	summary := strings.Join(slices.Compact(codes), ", ") + r.Error
	if r.Status == monitor.OK {
		summary = quotedIfOdd(strings.Join(r.Mounts, ", "))
	}
	_, err := fmt.Fprintf(w, "SCOUTFS %s: %s\n%s", strings.ToUpper(r.Status.String()), summary, details.String())
	return err
}

// gatherFacts asks the mount that has the path, or all mounts if it is "".
func gatherFacts(runDir, path string) (facts []monitor.Facts, err error) {
	all := rundir.Dir(runDir).Records()
	asked := slices.DeleteFunc(slices.Clone(all), func(r *rundir.Record) bool { return !r.Lives() })
	dead := unservedMounts(all)
	if path != "" {
		abs, err := resolveOutside(path, dead, all)
		if err != nil {
			return nil, err
		}
		dead = slices.DeleteFunc(dead, func(m procfs.Mount) bool { return !rundir.IsBelow(abs, []string{m.Point}) })
		r := rundir.Longest(asked, abs)
		if asked = nil; r != nil {
			asked, facts = []*rundir.Record{r}, deadOfVolume(all, r.ID)
		}
	}
	var wg sync.WaitGroup
	deadline := time.Now().Add(healthLimit - 2*time.Second)
	found := make([]monitor.Facts, len(asked)+len(dead))
	for i, r := range asked {
		wg.Go(func() {
			f := &found[i]
			if *f = askDaemon(runDir, r); f.Vitals == nil {
				return
			}
			answer := askArchive(runDir, r, f, deadline)
			if path != "" {
				addLeadersView(runDir, &f.Vitals.Cluster)
			}
			answer().addTo(f)
		})
	}
	for i, m := range dead {
		wg.Go(func() { // its daemon may live, with another run directory
			if fuseconn.IsDead(m.Point) && !slices.ContainsFunc(facts, func(f monitor.Facts) bool { return f.Dir == m.Point }) {
				found[len(asked)+i] = monitor.Facts{Dir: m.Point, Dead: true}
			}
		})
	}
	wg.Wait()
	facts = append(slices.DeleteFunc(found, func(f monitor.Facts) bool { return f.Dir == "" }), facts...)
	switch {
	case len(facts) > 0:
		return facts, nil
	case path == "":
		return nil, errors.New("no volume is mounted on this host")
	}
	return nil, fmt.Errorf("'%s' is not in a mounted ScoutFS file system%s", path, rundir.MountsHere(all))
}

// resolveOutside makes a path absolute. It follows symbolic links only if the text of the path
// does not lead into a mount, which may hang.
func resolveOutside(path string, dead []procfs.Mount, all []*rundir.Record) (string, error) {
	abs, err := rundir.Absolute(path)
	if err != nil || rundir.Longest(all, abs) != nil || slices.ContainsFunc(dead, func(m procfs.Mount) bool { return rundir.IsBelow(abs, []string{m.Point}) }) {
		return abs, err
	}
	return rundir.RealDir(abs)
}

// unservedMounts returns the mounts of volumes that no live daemon of the records serves. A daemon
// that was fenced removes its record, but leaves its mount.
func unservedMounts(all []*rundir.Record) []procfs.Mount {
	return slices.DeleteFunc(rundir.MountTable("self"), func(m procfs.Mount) bool {
		return !rundir.IsVolumeType(m.Type) || slices.ContainsFunc(all, func(r *rundir.Record) bool {
			return (r.Dev == m.Dev || r.Dev == "" && r.Dir == m.Point && !r.Waiting()) && r.Lives() // earlier releases record no device
		})
	})
}

// deadOfVolume returns the mounts that killed daemons have left of the volume of the status tree
// id. It accesses no mount.
func deadOfVolume(all []*rundir.Record, id string) (dead []monitor.Facts) {
	volume, _, _ := strings.Cut(id, ".r.")
	for _, m := range unservedMounts(all) {
		if slices.ContainsFunc(all, func(r *rundir.Record) bool {
			return r.Dir == m.Point && r.Dev == m.Dev && strings.HasPrefix(r.ID, volume)
		}) {
			dead = append(dead, monitor.Facts{Dir: m.Point, Dead: true})
		}
	}
	return dead
}

// askDaemon reads the vitals of a live daemon.
func askDaemon(runDir string, r *rundir.Record) monitor.Facts {
	f := monitor.Facts{Dir: r.Dir, Meta: r.Meta, Data: r.Data}
	var err error
	f.Vitals, err = rundir.ReadStatus[mount.Vitals](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), mount.VitalsFile))
	if errors.Is(err, fs.ErrNotExist) {
		f.Vitals, f.Older = &mount.Vitals{}, true
		var s *mount.ClusterStatus
		if s, err = rundir.Dir(runDir).Cluster(r.ID); err == nil {
			f.Vitals.Cluster = *s
		}
	}
	switch {
	case err == nil:
		f.SyncProblem = askSyncProblem(runDir, r)
		return f
	case errors.Is(err, syscall.ETIMEDOUT):
		err = fmt.Errorf("no answer within %v", rundir.StatusWait)
	case fuseconn.IsDead(r.Dir): // a killed daemon stays a process until its last thread has ended
		return monitor.Facts{Dir: r.Dir, Dead: true}
	}
	f = monitor.Facts{Dir: r.Dir, Silent: fmt.Errorf("the daemon (process %d) does not report its state (%w)", r.PID, err)}
	pid := r.LocalPID()
	if status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)); strings.Contains(string(status), "\nState:\tT") {
		f.StoppedPID = pid
	}
	return f
}

// leaderWait limits the wait for the other mounts of this host, which may hang.
const leaderWait = 2 * time.Second

// addLeadersView adds what only the leader's mount knows, if that is on this host.
func addLeadersView(runDir string, s *mount.ClusterStatus) {
	done, view := make(chan struct{}), *s
	go func() {
		rundir.Dir(runDir).AskLeader(&view)
		close(done)
	}()
	select {
	case <-done:
		*s = view
	case <-time.After(leaderWait):
	}
}
