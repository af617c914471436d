// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/text"
	"scoutfs/fence/proof"
	"scoutfs/host/process"
)

// Limits for one run of an agent.
const (
	statusLimit = 30 * time.Second
	outputMax   = 64 << 10 // bytes that are kept of an agent's output
	shownMax    = 500      // bytes of that in a message
)

// powerControl runs the agents of the table.
type powerControl struct {
	Env []string // the environment of the agents; never nil
	// IPMITool is the program scoutfs-ipmitool, which takes the password from the environment.
	// Without it, the agents for IPMI put the password into the arguments of ipmitool.
	IPMITool string
}

// program returns the path of a switch's agent.
func (s powerSwitch) program() (path string, err error) {
	for _, name := range []string{s.Agent, filepath.Join("/usr/sbin", s.Agent)} {
		if path, err = exec.LookPath(name); err == nil {
			return path, checkTrusted(path)
		} else if filepath.IsAbs(s.Agent) {
			break
		}
	}
	return "", fmt.Errorf("%s is not installed: install the package fence-agents, or correct the name", s.Agent)
}

// isUsable reports whether all agents of some level are installed.
func (h hostEntry) isUsable() bool {
	return slices.ContainsFunc(h.Levels, func(level []powerSwitch) bool {
		return !slices.ContainsFunc(level, func(s powerSwitch) bool { _, err := s.program(); return err != nil })
	})
}

// powerStatus is the answer of a switch.
type powerStatus struct {
	Off     bool
	Remarks string // what else the agent has printed, such as that it ignores an option
}

var statusLine = regexp.MustCompile(`(?im)^\s*Status: (on|off)\s*$`)

// status asks for the power of a host. The exit code 2 stands for "off", but interpreters and some
// agents also use it for errors. So the agent must print that state too.
func (p powerControl) status(ctx context.Context, s powerSwitch) (powerStatus, error) {
	code, out, err := p.run(ctx, s, "status", statusLimit)
	if err != nil {
		return powerStatus{}, err
	}
	var said string
	if m := statusLine.FindStringSubmatch(out); m != nil {
		said = strings.ToLower(m[1])
	}
	if code == 0 && said != "off" || code == 2 && said == "off" {
		return powerStatus{Off: code == 2, Remarks: s.shown(statusLine.ReplaceAllString(out, ""))}, nil
	}
	return powerStatus{}, fmt.Errorf("%v reports no power state (exit code %d): %s", s, code, s.shown(out))
}

// off succeeds if all switches of one level have confirmed that the host is off. Each switch is
// asked after all have been switched, since only then was the host without power. An error of
// recheck keeps it from going on to the next level. The event is for the history.
func (p powerControl) off(ctx context.Context, h hostEntry, recheck func() error) (proof.Event, error) {
	var failures []string
	var maySleep atomic.Bool
	e := proof.Event{How: proof.HowPower}
	for i, level := range h.Levels {
		if i > 0 {
			if err := recheck(); err != nil {
				return e, err
			}
		}
		err := each(level, func(s powerSwitch) error {
			code, out, err := p.run(ctx, s, "off", h.levelLimit()) // it does nothing to a host that is off
			if virtualAgent.MatchString(s.Agent) && !strings.Contains(out, "Success: Powered OFF") {
				maySleep.Store(true)
			}
			if err == nil && code != 0 {
				err = fmt.Errorf("%v has not switched it off (exit code %d): %s", s, code, s.shown(out))
			}
			return err
		})
		if err == nil {
			err = each(level, func(s powerSwitch) error { return p.confirm(ctx, s) })
		}
		if err == nil {
			e.Level = uint8(level[0].Level)
			if h.PowerOn && maySleep.Load() {
				e.Power = proof.PowerFoundOff
			} else if h.PowerOn {
				e.Power = proof.PowerDue
			}
			return e, nil
		}
		if ctx.Err() != nil {
			return e, context.Cause(ctx)
		}
		failures = append(failures, err.Error())
	}
	return e, errors.New(cmp.Or(strings.Join(failures, "; "), "the table has no line for it"))
}

// levelLimit shares the time of the agent, so that a level that hangs leaves time for the others.
func (h hostEntry) levelLimit() time.Duration { return agentLimit / time.Duration(len(h.Levels)) }

// A switch may be slow, or miss a question.
const confirmTries = 3

var confirmPause = time.Second

func (p powerControl) confirm(ctx context.Context, s powerSwitch) error {
	for try := 1; ; try++ {
		st, err := p.status(ctx, s)
		if st.Off {
			return nil
		} else if err == nil {
			err = fmt.Errorf("%v reports that it is still on", s)
		}
		if try == confirmTries || ctx.Err() != nil {
			return err
		}
		time.Sleep(confirmPause)
	}
}

// each calls fn for all switches at once, and returns the first error.
func each(switches []powerSwitch, fn func(powerSwitch) error) error {
	errs := make([]error, len(switches))
	var wg sync.WaitGroup
	for i, s := range switches {
		wg.Go(func() { errs[i] = fn(s) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// run runs an agent with its options on standard input. out may have secrets.
func (p powerControl) run(
	ctx context.Context, s powerSwitch, action string, limit time.Duration,
) (code int, out string, err error) {
	program, err := s.program()
	if err != nil {
		return 0, "", fmt.Errorf("line %d: %w", s.Line, err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %v", limit))
	defer cancel()
	options, env := p.hidePassword(s)
	var input strings.Builder
	for _, o := range append(options, option{"action", action}) {
		if v := o.value; v != strings.TrimSpace(v) || strings.HasPrefix(v, `"`) {
			o.value = `"` + v + `"` // agents remove spaces, and then one pair of quotes
		}
		fmt.Fprintf(&input, "%s=%s\n", o.name, o.value)
	}
	var output head
	// The agent stays in this process group, so that the fence daemon can kill it.
	cmd := exec.CommandContext(ctx, program)
	// A trial would show Python's advice to the agent's authors as a warning.
	cmd.Env = append([]string{"PYTHONWARNINGS=ignore::DeprecationWarning"}, env...)
	cmd.Stdin = strings.NewReader(input.String())
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.WaitDelay = time.Second
	err = process.ExplainStart(cmd, cmd.Run())
	if state := cmd.ProcessState; state != nil && state.Sys().(syscall.WaitStatus).Exited() {
		return state.ExitCode(), output.b.String(), nil
	}
	return 0, "", fmt.Errorf("%v: %w", s, cmp.Or(context.Cause(ctx), err))
}

// ipmiAgents are the names of fence_ipmilan.
var ipmiAgents = []string{"fence_ipmilan", "fence_ipmilanplus", "fence_idrac", "fence_imm", "fence_ilo3", "fence_ilo4",
	"fence_ilo5"}

// hidePassword returns the options and the environment for an agent. See [powerControl.IPMITool].
func (p powerControl) hidePassword(s powerSwitch) (options []option, env []string) {
	env = slices.Clip(p.Env)
	if p.IPMITool == "" || !slices.Contains(ipmiAgents, filepath.Base(s.Agent)) || s.has("use_sudo") || s.has("sudo") {
		return slices.Clone(s.options), env
	}
	for _, o := range s.options {
		switch o.name {
		case "password", "passwd":
			env = append(env, "IPMITOOL_PASSWORD="+o.value)
		case "ipmitool_path":
			env = append(env, "SCOUTFS_IPMITOOL_PATH="+o.value)
		default:
			options = append(options, o)
		}
	}
	return append(options, option{"ipmitool_path", p.IPMITool}), env
}

var secretName = regexp.MustCompile(`pass|secret|token|key|community|_kg$`)

// secrets returns the values that must not be shown, the longest first.
func (s powerSwitch) secrets() (list []string) {
	for _, o := range s.options {
		isPath := strings.HasSuffix(o.name, "_script") || strings.HasSuffix(o.name, "_file")
		if v := strings.TrimSpace(o.value); v != "" && secretName.MatchString(o.name) && !isPath {
			list = append(list, v)
		}
	}
	slices.SortFunc(list, func(a, b string) int { return len(b) - len(a) })
	return list
}

// unknownOption matches how an agent repeats an option whose name is misspelled.
var unknownOption = regexp.MustCompile(`(unknown option '[^=\n]*)=.*`)

// shown returns the end of an agent's output as one line without secrets.
func (s powerSwitch) shown(out string) string {
	out = unknownOption.ReplaceAllString(out, "$1'")
	for _, secret := range s.secrets() {
		out = strings.ReplaceAll(out, secret, "***")
	}
	out = strings.Join(strings.Fields(out), " ")
	return text.SafeLine(out[max(0, len(out)-shownMax):])
}

// head keeps the first lines of what is written to it. A part of a line could be a part of a
// secret.
type head struct {
	b    bytes.Buffer
	full bool
}

// Write implements io.Writer.
func (h *head) Write(p []byte) (int, error) {
	if !h.full {
		h.b.Write(p)
	}
	if h.b.Len() > outputMax {
		h.full = true
		h.b.Truncate(bytes.LastIndexByte(h.b.Bytes()[:outputMax], '\n') + 1)
	}
	return len(p), nil
}
