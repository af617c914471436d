// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"scoutfs/daemon/systemd"
)

const (
	fenceUnit = systemd.FenceUnit
	// mountWait covers an election, but not the time until setup has run on another host.
	mountWait = 15 * time.Second
)

// systemctl returns the output of that program. The program also works while systemd does not run,
// as in the image of a host. A job continues when ctx is done.
func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("systemctl %s: %s (%w)", strings.Join(args, " "),
			strings.Join(strings.Fields(string(exit.Stderr)), " "), err)
	}
	return strings.TrimSpace(string(out)), err
}

// ask returns the answer to a question such as is-enabled. The exit code only repeats it.
func (h *Host) ask(question, unit string) string {
	answer, _ := h.systemctl(context.Background(), question, unit)
	return answer
}

func (h *Host) runs(unit string) bool {
	return h.hasSystemd && slices.Contains([]string{"active", "activating", "deactivating"}, h.ask("is-active", unit))
}

func (h *Host) control(args ...string) func() error {
	return func() error {
		_, err := h.systemctl(context.Background(), args...)
		return err
	}
}

// checkUnits refuses a directory that a unit of the administrator mounts.
func (h *Host) checkUnits(dir string) error {
	unit := systemd.MountUnit(dir)
	if _, err := os.Lstat(h.root + "/etc/systemd/system/" + unit); err == nil {
		return refuse("/etc/systemd/system/%s defines the mount on %s: remove that file first", unit, dir)
	}
	service := systemd.ServiceUnit(dir)
	if h.ask("is-enabled", service) == "enabled" {
		return refuse("%s mounts %s: disable and stop that unit first", service, dir)
	}
	return nil
}

func (h *Host) reload() error {
	if !h.hasSystemd || h.dryRun {
		return nil
	}
	return h.control("daemon-reload")()
}

// enable enables a service and queues its start, unless the administrator has masked it.
func (h *Host) enable(unit string) error {
	switch h.ask("is-enabled", unit) {
	case "enabled":
	case "masked", "masked-runtime":
		h.say("warning: %s is masked, and stays so", unit)
		return nil
	case "", "not-found":
		if !h.hasSystemd {
			return nil
		}
		fallthrough
	default:
		if err := h.change("enable", "enabled", unit, h.control("enable", unit)); err != nil {
			return err
		}
	}
	if !h.hasSystemd || h.runs(unit) {
		return nil
	}
	return h.change("start", "started", unit, h.control("start", "--no-block", unit))
}

func (h *Host) disable(unit string) error {
	if h.runs(unit) {
		if err := h.change("stop", "stopped", unit, h.control("stop", unit)); err != nil {
			return err
		}
	}
	if h.ask("is-enabled", unit) != "enabled" {
		return nil
	}
	return h.change("disable", "disabled", unit, h.control("disable", unit))
}

// startMount leaves a mount that waits for other hosts to systemd.
func (h *Host) startMount(dir string) error {
	unit := systemd.MountUnit(dir)
	if !h.hasSystemd {
		h.say("warning: systemd does not run, so nothing is started: run `scoutfs fenced`, `mount %s` and "+
			"`scoutfs archive run --wait %[1]s`, now and at each boot", dir)
		return nil
	}
	if h.ask("is-active", unit) == "active" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), mountWait)
	defer cancel()
	err := h.change("mount", "mounted", dir, func() error {
		_, err := h.systemctl(ctx, "start", unit)
		return err
	})
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s is not mounted: see journalctl -u '%s', and run the command again: %w", dir, unit, err)
	}
	if err != nil {
		h.say("%s is not mounted yet, and waits in the background: set up the other hosts, or see scoutfs health", dir)
	}
	return nil
}

func (h *Host) stopMount(dir string) error {
	unit := systemd.MountUnit(dir)
	return h.change("unmount", "unmounted", dir, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), mountWait)
		defer cancel()
		_, err := h.systemctl(ctx, "stop", unit)
		if ctx.Err() != nil {
			h.say("still unmounting %s: a member that the majority needs waits until the other hosts unmount", dir)
			err = h.control("stop", unit)()
		}
		if err != nil {
			return refuse("%s cannot be unmounted, so nothing is removed: stop the programs that use it, "+
				"which journalctl -u '%s' names", dir, unit)
		}
		return nil
	})
}
