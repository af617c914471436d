// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package daemon is the process that serves a mount, and what commands do to start, upgrade and
// stop it.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/fuseconn"
	"scoutfs/fusefs"
	"scoutfs/internal/fenced"
	"scoutfs/internal/health"
	"scoutfs/internal/oomscore"
	"scoutfs/internal/rundir"
	"scoutfs/internal/sample"
	"scoutfs/internal/systemd"
	"scoutfs/monitor"
	"scoutfs/mount"
	"scoutfs/ublk"
)

// Args are the arguments of a mount command.
type Args struct {
	Foreground bool
	Verbose    bool
	CacheMiB   uint32 // 0: the default
	Options    []string
	RunDir     string
	Transport  fuseconn.Transport
	Data, Dir  string
	Say        io.Writer // messages for the user while the command waits; the log of a daemon

	RegistryDir string
	Supervise   string // see supervise.go
	Version     string // of this program
}

// cacheBudget is the budget of each of the two caches in bytes, 0 for the default. Three
// sixteenths are left for fragmentation between buffers of different sizes, and for the indexes
// of the caches.
func (a *Args) cacheBudget() int64 { return int64(a.CacheMiB) << 20 * 13 / 16 / 2 }

// Mount runs the mount command.
func Mount(a *Args) (err error) {
	if a.Dir, err = rundir.RealDir(a.Dir); err != nil {
		return err
	}
	if a.Supervise != "" {
		return supervise(a)
	}
	if !a.Foreground && !IsDaemon() {
		o, err := parseMountOptions(a.Options)
		if err != nil {
			return err
		}
		if o.remount {
			return remount(a, o)
		}
		if _, err := mount.ParseOptions(o.ours); err != nil {
			return err
		}
		if os.Geteuid() != 0 {
			return fmt.Errorf("only root can mount a volume: %w", syscall.EPERM)
		}
		if err := fuseconn.TimeLimit(); err != nil {
			fmt.Fprintf(a.Say, "%s: %v\n", a.Dir, err)
		}
		return startDaemon(a)
	}
	ready := reporter()
	err = serveMount(a, ready)
	if err != nil && ready.socket != nil {
		daemonLog(a).Error("the daemon ends with an error: mend the cause and mount again", "dir", a.Dir, "err", err)
		ready.failed(err)
		return ErrReported
	}
	return err
}

// Daemon is the daemon of one mount.
type Daemon struct {
	args   *Args
	opts   mount.MountOptions
	ready  *readiness
	log    *slog.Logger
	kernel *fusefs.Kernel
	status *fusefs.StatusMount // nil if there is none
	rec    *rundir.Record      // nil if there is none
	m      *mount.Mount
	conn   *fuseconn.Conn
	use    useMonitor
	stats  fuseconn.Stats
	faults sample.Value[health.Archive]

	blocks    *ublk.Server
	served    atomic.Pointer[fuseconn.Conn] // conn, for the status tree
	detaching atomic.Int32                  // commands that wait for their answer
}

// serveMount runs a mount's daemon. It returns after the unmount.
func serveMount(a *Args, ready *readiness) error {
	log := daemonLog(a)
	d := &Daemon{args: a, ready: ready, log: log, kernel: fusefs.NewKernel(log)}
	o, err := parseMountOptions(a.Options)
	if err != nil {
		return err
	}
	if d.opts, err = mount.ParseOptions(o.ours); err != nil {
		return err
	}
	if err := leaveDirectory(a, &d.opts); err != nil {
		return err
	}
	if err := d.prepareHost(); err != nil {
		return err
	}
	raiseProcs()
	if err := oomscore.Protect(); err != nil {
		log.Info("the kernel may end this daemon when memory is short", "err", err)
	}
	ctx, stop := signal.NotifyContext(ready.ctx(), endSignals()...)
	defer stop()
	defer func() {
		if d.status != nil {
			d.status.Close()
		}
		d.rec.Remove()
	}()
	late := time.AfterFunc(sayAfter, func() {
		systemd.Notify("STATUS=waiting for the volume: see scoutfs quorum-status -p " + a.Dir)
		log.Warn("still waiting for the volume; the command shows the reason", "command", "scoutfs quorum-status -p "+a.Dir)
	})
	d.m, err = openMount(ctx, mount.Options{
		Device: a.Data, MountOptions: d.opts, RunDir: a.RunDir, RegistryDir: a.RegistryDir, Kernel: d.kernel, OnStatus: d.showStatus,
		OnFence: func() { fenced.Call(a.RunDir, log) }, OnHeld: d.recordDeparture, Log: log,
		CacheBudget: a.cacheBudget(), ItemBudget: a.cacheBudget(), Version: d.args.Version,
	})
	late.Stop()
	if errors.Is(err, block.ErrBusy) {
		return fmt.Errorf("%w%s", err, rundir.Dir(a.RunDir).LivingMounts(func(r *rundir.Record) bool { return rundir.SourceName(r.Meta) == rundir.SourceName(d.opts.MetadevPath) }))
	}
	if err != nil {
		return err
	}
	if successor != nil {
		return d.serve(ctx)
	}
	d.conn, err = fuseconn.Mount(a.Dir, fuseconn.Options{
		Source: rundir.SourceName(a.Data), Flags: o.flags, FuseOptions: append(fusefs.MountOptions(), o.security...), Log: log, Transport: a.Transport,
		Buffer: block.AlignedBuf, Free: block.FreeBuf, Minor: deviceMinor(d.m.Super().Hdr.Fsid), Sync: syncMode(d.opts.Durable),
	})
	if err != nil {
		return errors.Join(err, d.close())
	}
	d.kernel.Attach(d.conn)
	if err := d.m.MountedOn(a.Dir, d.conn.MountID()); err != nil {
		log.Warn("cannot record the mount: if this daemon is killed, other processes may not be able to end it; check the registry directory", "err", err)
	}
	return d.serve(ctx)
}

// prepareHost makes sure that the directory can be mounted on, unless this program takes its mount over.
func (d *Daemon) prepareHost() error {
	if successor != nil {
		return d.inherit(successor)
	}
	releaser := mount.Releaser{Dir: d.args.RegistryDir, Log: d.log}
	releaser.Release() // otherwise an earlier daemon may still hold the directory and the devices
	if _, err := fuseconn.UsableMountPoint(d.args.Dir); err != nil {
		return err
	}
	if err := checkFuse(); err != nil {
		return err
	}
	if !d.args.Foreground {
		systemd.JoinScope(d.args.Dir, d.log)
	}
	return nil
}

// deviceMinor is the preferred device number of a volume, the same on all hosts and at every
// mount: above those that a host uses for other mounts, and low enough to be free at once.
func deviceMinor(fsid uint64) uint32 { return 256 + uint32(fsid%500) }

// showStatus mounts the status tree and records its place. A mount works without both.
func (d *Daemon) showStatus(id string, root *mount.Node) {
	var err error
	if d.rec, err = rundir.Dir(d.args.RunDir).Add(id, d.args.Data, d.args.Dir, d.opts); err != nil {
		d.log.Warn("scoutfs umount will not find this mount: check the run directory", "err", err)
	}
	status, err := d.mountStatus(id, d.withSyncStatus(d.withArchiveHealth(monitor.WithRequests(root, &d.stats))))
	if err != nil {
		d.log.Error("cannot mount the status tree: check the run directory, then unmount and mount again", "err", err)
		return
	}
	d.status = status
}

// serve answers requests until the unmount, then ends the mount.
func (d *Daemon) serve(ctx context.Context) error {
	super := d.m.Super()
	fs := fusefs.New(d.m.Volume(), fusefs.Options{
		Log: d.log, NoACL: !d.opts.ACL, FormatVersion: super.FmtVers, Kernel: d.kernel, Resize: d.m.Resize,
		FileLocks: d.m.FileLocks(), NoPageCache: d.opts.NoPageCache,
	})
	d.blocks = &ublk.Server{Volume: d.m.Volume(), Fsid: super.Hdr.Fsid, Mount: d.m.ID(), RunDir: d.args.RunDir, Log: d.log}
	if successor != nil {
		fs.Restore(&successor.state.FS)
		successor.awaitBlocks = d.blocks.Adopt(successor.state.Blocks)
	}
	defer d.startMetrics()()
	served := make(chan error, 1)
	d.use.Handler = fs.Handler()
	unwatch := fs.WatchHolders()
	go func() {
		err := d.conn.Serve(&d.use)
		unwatch()
		served <- err
	}()

	force, fenced := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(force, syscall.SIGUSR1) // umount -f sends it as soon as the record exists
	signal.Notify(fenced, mount.FenceSignal)
	defer d.serveBlocks()()
	err := d.rec.MarkMounted()
	if err != nil {
		d.log.Warn("scoutfs umount will not find this mount: check the run directory", "err", err)
	}
	if successor == nil { // otherwise the note is there
		systemd.NoteNetwork(d.args.Data, d.args.Dir, d.log)
	}
	forget := func() { systemd.ForgetNetwork(d.args.Dir, d.log) }
	upgrades, stopUpgrades := d.listenForUpgrades()
	defer stopUpgrades()
	d.startSupervisor()
	d.startAgentUnit()
	d.noteSyncs()
	if !d.ready.done() {
		return d.takeBack(served)
	}
	systemd.Notify("STATUS=mounted")
	d.announce()

	ended := d.outliveDevices(served)
	leaving, left := context.WithCancel(context.Background())
	defer left()
	for signalled := ctx.Done(); ; {
		select {
		case err = <-ended:
			stopUpgrades()
			forget()
			return errors.Join(err, d.close())
		case r := <-upgrades:
			r.refuse(d, d.upgrade(ctx, fs, r))
		case <-force:
			d.log.Warn("forced unmount: uncommitted changes are lost; check the files that were written last", "dir", d.args.Dir)
			d.m.Abort()
			return errors.Join(d.forceOff(), lastRequests(ended))
		case <-fenced:
			return d.endFenced(ended)
		case <-d.m.Fenced():
			return d.endFenced(ended)
		case <-signalled:
			d.log.Info("ending by signal as soon as the mount is free", "dir", d.args.Dir)
			signalled = nil
			go d.leaveWhenFree(leaving)
		}
	}
}

// takeBack unmounts a mount that became ready after its command had ended.
func (d *Daemon) takeBack(served <-chan error) error {
	d.log.Info("the mount command was interrupted: unmounting", "dir", d.args.Dir)
	if d.conn.Unmount(false, false) != nil {
		_ = d.conn.Unmount(true, true)
	}
	return errors.Join(<-served, d.close())
}

// endFenced ends a mount that was fenced. The mount point stays and returns errors, so that
// programs do not write to the directory below it by mistake.
func (d *Daemon) endFenced(served <-chan error) error {
	d.log.Error("this mount was fenced and ends: uncommitted changes are lost; the leader's log has the reason; mount again", "dir", d.args.Dir)
	d.m.Abort()
	return errors.Join(fmt.Errorf("%s was fenced: %w", d.args.Dir, syscall.ENOLINK), d.conn.Abort(), lastRequests(served))
}

// lastRequests waits for the requests of a mount that was aborted. It does not wait for requests
// to a device that hangs: they end with the process, when the device answers.
func lastRequests(served <-chan error) error {
	select {
	case err := <-served:
		return err
	case <-time.After(5 * time.Second):
		return nil
	}
}

// close ends the mount cleanly. SIGUSR1 or a fence ends the wait for the server and other mounts.
func (d *Daemon) close() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1, mount.FenceSignal)
	defer stop()
	systemd.Notify("STATUS=unmounted, committing and leaving the cluster")
	start := time.Now()
	if d.conn != nil {
		go func() { // sync waits for the last commit, but not for other members to leave
			_ = d.m.Commit(ctx) // Close reports its error
			d.conn.EndSyncs()
		}()
	}
	err := d.m.Close(ctx)
	if err != nil {
		return fmt.Errorf("unmount %s: %w", d.args.Dir, err)
	}
	d.log.Info("unmounted", "dir", d.args.Dir, "took", time.Since(start).Round(time.Millisecond))
	return nil
}

// leaveDirectory makes paths absolute and leaves the working directory, which may lie on the
// mount that this daemon will serve.
func leaveDirectory(a *Args, o *mount.MountOptions) error {
	for _, p := range []*string{&a.Data, &a.Dir, &a.RunDir, &a.RegistryDir, &o.MetadevPath} {
		abs, err := filepath.Abs(*p)
		if err != nil {
			return err
		}
		*p = abs
	}
	return os.Chdir("/")
}

func checkFuse() error {
	f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("%w (load the fuse module; this process must be root)", err)
	}
	return f.Close()
}

func daemonLog(a *Args) *slog.Logger {
	level := slog.LevelInfo
	if a.Verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(a.Say, &slog.HandlerOptions{Level: level}))
}
