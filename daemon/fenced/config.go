// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/host/process"
)

const (
	ConfigEnv    = "SCOUTFS_FENCED_CONFIG_FILE"
	configFile   = "/etc/scoutfs/scoutfs-fenced.conf"
	DefaultDelay = "2"              // seconds
	configLimit  = 10 * time.Second // the script may do anything, even hang
	// for output of processes that an agent leaves running, such as a shared ssh connection
	agentOutputWait = time.Second
)

// Environment variables of a fence agent. See doc/reference/interfaces.md#fence-agents.
const (
	RidEnv = "SCOUTFS_FENCED_REQ_RID"
	IPEnv  = "SCOUTFS_FENCED_REQ_IP"
)

// configuration is the configuration of the fence daemon.
type configuration struct {
	delay time.Duration
	run   []string // the agent and its arguments
	env   []string // the daemon's environment and the variables that the configuration exports

	// The files of the agent may be on a mount that hangs.
	searching syncs.Sample[*scan]
	comparing syncs.Sample[*scan]
	searched  atomic.Pointer[scan] // the last search that has finished
}

// sourceConfig runs a configuration and prints the result: delay, agent and its arguments, an
// empty string, and the environment; each ends with a zero byte. The last command of a
// configuration may fail: [ -e FILE ] && . FILE. $2, if given, is run instead of $1. It names
// descriptor 3, which has the standard input.
const sourceConfig = `. "${2:-$1}" 3<&0 >&2 </dev/null
unset IFS
set -f
export ` + trustEnv + `
printf '%s\000' "$SCOUTFS_FENCED_DELAY" "$SCOUTFS_FENCED_RUN" $SCOUTFS_FENCED_RUN_ARGS ''
exec env -0`

// readConfig runs the configuration in the shell. Errors name the file.
func readConfig() (*configuration, error) {
	path, err := filepath.Abs(cmp.Or(os.Getenv(ConfigEnv), configFile))
	if err != nil {
		return nil, err
	}
	saved, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return nil, fmt.Errorf("configuration of the fence daemon: %w", err)
	}
	decoded, err := text.Decode(saved)
	if err != nil {
		return nil, fmt.Errorf("configuration %s: %w", path, err)
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), configLimit,
		fmt.Errorf("it did not end within %v", configLimit))
	defer cancel()
	sh := exec.CommandContext(ctx, "/bin/sh", "-c", sourceConfig, "sh", path)
	if !bytes.Equal(decoded, saved) { // the shell would take CR for a part of each value
		sh.Args = append(sh.Args, "/proc/self/fd/3")
		sh.Stdin = bytes.NewReader(decoded)
	}
	var complaint bytes.Buffer
	sh.Stderr, sh.WaitDelay = &complaint, time.Second
	out, err := sh.Output()
	if err != nil {
		return nil, fmt.Errorf("configuration %s: the shell says: %w %s", path, cmp.Or(context.Cause(ctx), err),
			strings.Join(strings.Fields(complaint.String()), " "))
	}
	c, err := parseConfig(strings.Split(string(out), "\x00"))
	if err != nil {
		return nil, fmt.Errorf("configuration %s: %w", path, err)
	}
	return c, nil
}

func parseConfig(fields []string) (*configuration, error) {
	if len(fields) < 3 {
		return nil, errors.New("it ends the shell")
	}
	delay, run, rest := cmp.Or(fields[0], DefaultDelay), fields[1], fields[2:]
	interval, err := text.ParseSeconds(delay)
	if err != nil || interval < 10*time.Millisecond || interval > time.Hour {
		return nil, fmt.Errorf("SCOUTFS_FENCED_DELAY is %q, not a number of seconds from 0.01 to 3600", delay)
	}
	if run == "" {
		return nil, errors.New("it does not set SCOUTFS_FENCED_RUN, the program that fences")
	}
	agent, err := exec.LookPath(run)
	if err != nil {
		return nil, fmt.Errorf("SCOUTFS_FENCED_RUN: %w", err)
	}
	c := &configuration{delay: interval, run: []string{agent}}
	for i, arg := range rest {
		if arg == "" {
			c.env = rest[i+1:]
			break
		}
		c.run = append(c.run, arg)
	}
	if n := len(c.env); n > 0 { // drop the empty field after the last zero byte
		c.env = c.env[:n-1]
	}
	return c, nil
}

// runAgent runs the agent for a request. It returns nil if the mount is fenced. When ctx ends, the
// request is not open any more, or the agent fails or takes too long, it kills the agent and all
// processes that the agent started. out receives their output.
func (c *configuration) runAgent(ctx context.Context, r request, runDir string, out io.Writer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, agentLimit,
		fmt.Errorf("it did not end within %v and was killed", agentLimit))
	defer cancel()
	if err := c.inspect(); err != nil {
		return err
	}
	if err := checkRequest(r.dir); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go cancelOnError(ctx, stop, requestPoll, func() error { return checkRequest(r.dir) })
	cmd := exec.CommandContext(ctx, c.run[0], c.run[1:]...)
	cmd.Env = append(c.env[:len(c.env):len(c.env)], RidEnv+"="+r.rid, IPEnv+"="+r.ip,
		requestEnv+"="+r.dir, runDirEnv+"="+runDir)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.WaitDelay = agentOutputWait
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error {
		killSession(cmd.Process.Pid)
		return nil
	}
	if err := process.Unprotected(cmd.Start); err != nil {
		err = process.ExplainStart(cmd, err)
		return fmt.Errorf("%s: %w", c.run[0], cmp.Or(context.Cause(ctx), err))
	}
	if err := cmd.Wait(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		killSession(cmd.Process.Pid) // nothing watches the request for them any more
		return fmt.Errorf("%s: %w", c.run[0], cmp.Or(context.Cause(ctx), err))
	}
	return nil
}
