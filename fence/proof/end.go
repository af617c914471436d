// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/host/hostdir"
	"scoutfs/host/procfs"
)

// FenceSignal tells a mount's daemon to stop writing and to exit, since the server no longer
// counts the mount as a member.
const FenceSignal = unix.SIGUSR2

// endPoll is how often End looks for proof.
const endPoll = 50 * time.Millisecond

var (
	endGrace  = syncs.Scaled(3 * time.Second) // the time from FenceSignal until the daemon is killed
	killGrace = 200 * time.Millisecond        // the time from SIGKILL until the connection to the kernel is cut
)

// ErrUnknown says that a registry has no entry of a mount, so that this host can prove nothing
// about it. It matches fs.ErrNotExist.
var ErrUnknown = fmt.Errorf("mount: no mount of this host: %w", fs.ErrNotExist)

// EndOptions control how a mount is ended.
type EndOptions struct {
	Patience time.Duration // how long a running process may take to exit by itself
	Log      *slog.Logger  // required
}

// End makes sure that a mount of this host writes to none of the devices any more. It returns nil
// when that is proven, see [Registry.Judge]; otherwise ErrUnknown or ctx's error. A stopped
// process is killed at once: it might wake and write. A running process gets FenceSignal, and is
// killed a little later. If a killed process hangs, End cuts its connection to the kernel.
func (r *Registry) End(ctx context.Context, rid format.Rid, o EndOptions, devices ...Device) error {
	if e, err := r.Get(rid); err == nil && e.BootID != r.boot {
		if err := r.listenOn(ctx, devices); err != nil {
			o.Log.Warn("the mount is not proven dead yet", "err", err)
		}
	}
	tick := time.NewTicker(endPoll)
	defer tick.Stop()
	began := time.Now()
	told, killed, cut := false, false, false
	var dying time.Time // the time at which the process was first seen dying
	once := func(done *bool, what string, e *Entry, do func() error) {
		if !*done {
			*done = true
			report(o.Log, what, e, do())
		}
	}
	for {
		verdict, e := r.Judge(rid, devices...)
		running := time.Since(began) - o.Patience
		if verdict != Dying || dying.IsZero() {
			dying = time.Now()
		}
		switch {
		case verdict == Dead:
			o.Log.Info("local proof that the mount is dead")
			return nil
		case verdict == Unknown:
			return ErrUnknown
		case verdict == Suspended:
			once(&killed, "killing a stopped daemon that might write when it goes on",
				&e, func() error { return e.signal(unix.SIGKILL) })
		case verdict == Dying && time.Since(dying) > killGrace && e.stuck():
			once(&cut, cutOff, &e, e.cut)
		case verdict == Alive && running >= endGrace:
			once(&killed, "killing a daemon that does not end", &e, func() error { return e.signal(unix.SIGKILL) })
		case verdict == Alive && running >= 0:
			once(&told, "telling a daemon to end, since its mount is to be fenced", &e,
				func() error { return e.signal(FenceSignal) })
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// EndMount is [Registry.End] for a mount of any volume, on the devices that its entry names. dir
// is the registry of the host, "" for the default.
func EndMount(ctx context.Context, dir string, rid format.Rid, log *slog.Logger) (err error) {
	dir = cmp.Or(dir, DefaultDir)
	paths, _ := filepath.Glob(filepath.Join(dir, "*", text.Hex16(rid)))
	if len(paths) == 0 {
		return fmt.Errorf("%s has no entry of mount %s: run the command on the host of that mount, or switch "+
			"that host off and use --confirm: %w", dir, text.Hex16(rid), text.Explained(ErrUnknown))
	}
	e, err := readEntry(paths[0])
	if err != nil {
		return err
	}
	r, err := registryAt(filepath.Dir(paths[0]))
	if err != nil {
		return err
	}
	if e.Host == r.host && e.BootID != r.boot {
		return r.proveReboot(ctx, rid, &e)
	}
	var devices []Device
	for _, path := range []string{e.Meta, e.Data} {
		f, err := block.Open(path, block.OpenOptions{ReadOnly: true, NoRing: true})
		if err != nil {
			return fmt.Errorf("device %q of mount %s: %w", path, text.Hex16(rid), err)
		}
		defer f.Close() // nothing was written
		devices = append(devices, f)
	}
	return r.End(ctx, rid, EndOptions{Log: log}, devices...)
}

// Confirm records an administrator's statement that a mount of another host can write to no
// device any more. All present and later servers of this host rely on it. dir is as in
// [EndMount]. It fails for a mount of this host, which can be ended instead.
func Confirm(dir string, rid format.Rid) error {
	dir = cmp.Or(dir, DefaultDir)
	volumes, _ := filepath.Glob(filepath.Join(dir, "????????????????"))
	if len(volumes) == 0 {
		return fmt.Errorf("%s has no volume, so no server of this host can need the confirmation: %w", dir, unix.ENOENT)
	}
	for _, path := range volumes {
		r, err := registryAt(path)
		if err != nil {
			return err
		}
		if e, err := r.Get(rid); err == nil && e.Host == r.host && e.BootID == r.boot {
			return fmt.Errorf("it is a mount of this host, on %q: %w", e.Dir, unix.EEXIST)
		}
		// An id belongs to one mount of one volume: servers of other volumes never look it up.
		e := Entry{Host: r.host, BootID: confirmed, PID: 1}
		if err := hostdir.WriteDurable(r.path(rid), e.text(), 0o644); err != nil {
			return fmt.Errorf("mount: registry: %w", err)
		}
	}
	return nil
}

// confirmed is the boot id in the entries that Confirm makes; it never equals a real one.
const confirmed = "confirmed"

// IsConfirmation reports whether [Confirm] has made the entry.
func (e *Entry) IsConfirmation() bool { return e.BootID == confirmed }

// Releaser finds killed daemons of this host that cannot exit, since one of their threads waits
// in the kernel for an answer of the daemon itself. The kernel keeps their devices, connections
// and mounts open until the mount's connection is cut; then programs on it get errors, and the
// devices are free.
type Releaser struct {
	Dir string // registry of the host
	Log *slog.Logger

	done map[uint64]bool // MountIDs
}

// Release cuts the connections of all killed daemons that it finds, each once. It blocks for a
// moment if there are any.
func (r *Releaser) Release() {
	stuck := r.find()
	if len(stuck) == 0 {
		return
	}
	time.Sleep(killGrace)
	if r.done == nil {
		r.done = make(map[uint64]bool)
	}
	for _, e := range stuck {
		if e.stuck() {
			r.done[e.MountID] = true
			report(r.Log, cutOff, &e, e.cut())
		}
	}
}

// find returns the entries of killed daemons that still have a mount.
func (r *Releaser) find() (stuck []Entry) {
	boot, err := procfs.BootID()
	if err != nil {
		return nil
	}
	paths, _ := filepath.Glob(filepath.Join(r.Dir, "*", "????????????????"))
	for _, path := range paths {
		if checkVolumeDir(filepath.Dir(path)) != nil {
			continue
		}
		e, err := readEntry(path)
		if err == nil && e.MountID != 0 && !r.done[e.MountID] && e.BootID == boot && e.Host == hostID() &&
			e.localize() && e.stuck() {
			stuck = append(stuck, e)
		}
	}
	return stuck
}

const cutOff = "cutting off the mount of a killed daemon, which may wait for itself"

// report logs what was done to a daemon, or that it failed.
func report(log *slog.Logger, what string, e *Entry, err error) {
	log = log.With("pid", e.PID, "dir", e.Dir)
	if err != nil {
		log.Error(what+": that failed; end the mount with scoutfs umount -f, or boot this host", "err", err)
		return
	}
	log.Warn(what + "; mount it again if it is needed")
}
