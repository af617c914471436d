// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon/health"
	"scoutfs/host/jobs"
)

func newLostJobsCommand() *cobra.Command {
	var runDir string
	var sessions []string
	c := &cobra.Command{
		Use:   "lost-jobs [-p PATH] [--json | --resume SESSION]",
		Short: "list the jobs that get EIO after a crash, or let them go on",
		Long: `List the jobs of this host that have lost changes or file locks with a daemon that was
killed or fenced. Their changes and syncs on this mount fail with EIO, so that they cannot end
with success. A job is a session, such as a login, a service or a batch job.

Start such a job again in a new session. Or check the files that it has written last, and let it
go on with --resume. The SESSION "all" lets all jobs go on. The command needs root.

With --json a list of objects is printed. Each has the fields session and processes, and each
process has pid and name.`,
		Example: `  scoutfs lost-jobs /mnt/archive
  scoutfs lost-jobs /mnt/archive --resume 4211`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			file, err := lostJobsFile(c)
			switch {
			case err != nil:
				return err
			case c.Flags().Changed("resume"):
				return resumeJobs(file, sessions)
			}
			return listLostJobs(c, file)
		},
	}
	addPathOption(c)
	addJSONOption(c, "a JSON list")
	c.Flags().StringArrayVar(&sessions, "resume", nil, "let the job of this `SESSION` go on; may be repeated")
	c.MarkFlagsMutuallyExclusive("json", "resume")
	addRunDirOption(c, &runDir)
	return c
}

func lostJobsFile(c *cobra.Command) (string, error) {
	path, err := targetPath(c)
	if err != nil {
		return "", err
	}
	r, err := runDirOf(c).RecordOf(path)
	if err != nil {
		return "", err
	}
	if r == nil {
		return "", fmt.Errorf("'%s' is not in a mounted ScoutFS file system", path)
	}
	if !r.Lives() {
		return "", fmt.Errorf("the daemon of %s is dead: mount the volume again first", r.Dir)
	}
	return filepath.Join(r.StatusTree(), health.LostJobsFile), nil
}

func listLostJobs(c *cobra.Command, file string) error {
	lost, err := rundir.ReadStatus[[]jobs.Lost](file)
	if err != nil {
		return explainLostJobs(err)
	}
	if wantsJSON(c) {
		return printJSON(c.OutOrStdout(), lost)
	}
	if len(*lost) == 0 {
		fmt.Fprintln(c.OutOrStdout(), "no job has lost anything")
	}
	for _, job := range *lost {
		fmt.Fprintln(c.OutOrStdout(), text.SafeLine(job.String()))
	}
	return nil
}

func resumeJobs(file string, sessions []string) error {
	for _, session := range sessions {
		n, err := strconv.ParseUint(session, 10, 31)
		if isNumber := err == nil && n > 0; !isNumber && session != "all" {
			return usagef("'%s' is neither the number of a session nor \"all\"", session)
		}
	}
	for _, session := range sessions {
		err := rundir.WriteStatus(file, session)
		if errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("session %s is no lost job: scoutfs lost-jobs lists them", session)
		}
		if err != nil {
			return explainLostJobs(err)
		}
	}
	return nil
}

func explainLostJobs(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("only root may see or resume lost jobs; a job that you start in a new session works: %w",
			syscall.EACCES)
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("the daemon of this mount knows no jobs: run scoutfs upgrade")
	}
	return err
}
