// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"syscall"
	"time"

	"scoutfs/fuseconn"
	"scoutfs/internal/rundir"
	"scoutfs/internal/systemd"
	"scoutfs/mount"
)

// systemd restarts neither mount units nor scopes. So the daemon of a mount from fstab starts a
// service, its supervisor, which waits for the daemon's end. If a dead mount remains, the
// supervisor mounts again and exits; the new daemon starts its own. systemd repeats a supervisor
// whose mount has failed.

const (
	// restartDelay limits the rate of restarts, and lets a forced unmount remove its dead mount.
	restartDelay = 2 * time.Second
	// stuckPoll is how often a supervisor looks for a killed daemon that cannot exit.
	stuckPoll = 5 * time.Second
)

// startSupervisor starts the supervisor of this daemon, if fstab or a unit file defines its mount.
func (s *server) startSupervisor() {
	if !systemd.Running() || s.args.foreground || s.rec == nil || successor != nil {
		return
	}
	if ns, _ := os.Readlink("/proc/1/ns/mnt"); ns != rundir.MountNamespace() {
		return // the directory is not the one that systemd knows
	}
	args := append(s.args.commandLine(), "--supervise="+s.rec.ID)
	if err := systemd.StartSupervisor(s.args.dir, args, restartDelay); err != nil {
		s.log.Warn("systemd will not restart this daemon: mount again by hand if it dies", "dir", s.args.dir, "err", err)
	}
}

// supervise runs the supervisor of the mount with the ID a.supervise.
func supervise(a *mountArgs) error {
	log := slog.New(slog.NewTextHandler(a.say, nil))
	if err := awaitDaemon(a, log); err != nil || !rundir.IsDeadVolume(a.dir) {
		return err
	}
	systemd.Notify("STATUS=the daemon has died, mounting again")
	time.Sleep(restartDelay)
	if !rundir.IsDeadVolume(a.dir) {
		return nil
	}
	if r, proc, err := rundir.Dir(a.runDir).Find(a.dir); err == nil {
		proc.Close()
		return fmt.Errorf("process %d is already mounting %s: %w", r.PID, a.dir, syscall.EBUSY)
	}
	log.Error("the daemon has died, mounting again: restart the programs that had files open", "dir", a.dir, "log", rundir.Dir(a.runDir).Log(a.dir))
	o, err := parseMountOptions(a.options)
	if err != nil {
		return err
	}
	// A remount may have changed the generic options, for example to ro.
	flags := fuseconn.CurrentFlags(a.dir)
	if !slices.Contains(flags, "relatime") && !slices.Contains(flags, "noatime") {
		flags = append(flags, "strictatime") // the mount table has no word for it
	}
	a.options = slices.Concat([]string{o.ours}, o.security, flags)
	if err := startDaemon(a); err != nil && fuseconn.IsMounted(a.dir) {
		return err
	} else if err != nil {
		log.Warn("the directory is unmounted, giving up: mount it by hand if it is needed", "dir", a.dir, "err", err)
	}
	return nil
}

// awaitDaemon returns when the supervised daemon has ended.
func awaitDaemon(a *mountArgs, log *slog.Logger) error {
	r, proc, err := rundir.Dir(a.runDir).Find(a.dir)
	if err != nil {
		return nil
	}
	defer proc.Close()
	if r.ID != a.supervise {
		return nil
	}
	systemd.Notify(fmt.Sprintf("STATUS=daemon %d runs", r.PID))
	releaser := mount.Releaser{Dir: a.registryDir, Log: log}
	for {
		if ended, err := proc.Wait(stuckPoll); ended || err != nil {
			return err
		}
		releaser.Release()
	}
}
