// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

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

	"github.com/spf13/cobra"

	"scoutfs/block"
	"scoutfs/fuseconn"
	"scoutfs/fusefs"
	"scoutfs/internal/fenced"
	"scoutfs/internal/health"
	"scoutfs/internal/rundir"
	"scoutfs/internal/sample"
	"scoutfs/internal/systemd"
	"scoutfs/monitor"
	"scoutfs/mount"
	"scoutfs/ublk"
)

// mountArgs are the arguments of a mount command.
type mountArgs struct {
	foreground bool
	verbose    bool
	cacheMiB   uint32 // 0: the default
	options    []string
	runDir     string
	transport  fuseconn.Transport
	data, dir  string
	say        io.Writer // messages for the user while the command waits; the log of a daemon

	registryDir string
	supervise   string // see supervise.go
}

// cacheBudget is the budget of each of the two caches in bytes, 0 for the default. Three
// sixteenths are left for fragmentation between buffers of different sizes, and for the indexes
// of the caches.
func (a *mountArgs) cacheBudget() int64 { return int64(a.cacheMiB) << 20 * 13 / 16 / 2 }

func newMountCommand() *cobra.Command {
	var a mountArgs
	c := &cobra.Command{
		Use:   "mount [-f] -o metadev_path=META[,quorum_slot_nr=N][,OPTION...] DATA DIR",
		Short: "mount a volume on a directory",
		Long: `Mount the volume whose data device is DATA on the directory DIR. The command
returns when the volume can be used; a daemon then serves it until it is
unmounted. Devices are block devices or plain files.

Without quorum_slot_nr the mount is a plain client, and waits until a mount
with a slot runs the server. Options:

` + mount.OptionsHelp() + `  ro, nosuid, nodev, noexec, ...  the generic options of mount(8), also with remount
  context=... and similar         for SELinux

Numbers in parentheses are defaults. Values with commas need double quotes. Installed as /sbin/mount.scoutfs it serves mount(8) and /etc/fstab:

  /dev/vg/data  /mnt/archive  scoutfs  metadev_path=/dev/vg/meta,quorum_slot_nr=0,_netdev  0 0`,
		Example: "  scoutfs mount -o metadev_path=/dev/vg/meta,quorum_slot_nr=0 /dev/vg/data /mnt/archive",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			a.data, a.dir, a.say = args[0], args[1], c.ErrOrStderr()
			if a.foreground || isDaemon() || a.supervise != "" {
				a.say = newDaemonLog(a.say, "mount", a.dir)
				c.Root().SetErr(a.say)
			}
			return runMount(&a)
		},
	}
	c.Flags().BoolVarP(&a.foreground, "foreground", "f", false, "serve in the foreground; log to standard error")
	c.Flags().StringArrayVarP(&a.options, "options", "o", nil, "comma separated mount options; may be repeated")
	c.Flags().StringVar(&a.runDir, "run-dir", mount.DefaultRunDir, "directory of the status tree")
	addRegistryOption(c, &a.registryDir)
	c.Flags().BoolVarP(&a.verbose, "verbose", "v", false, "log more")
	c.Flags().Uint32Var(&a.cacheMiB, "cache-size", 0, fmt.Sprintf("memory for caches: `SIZE` in MiB or with a unit, half for metadata blocks, half for items (default %d)", 2*block.DefaultBudget>>20))
	c.Flag("cache-size").Value = mebibytes{c.Flag("cache-size").Value}
	c.Flags().Var(&a.transport, "transport", "how requests come from the kernel")
	c.Flags().StringVar(&a.supervise, "supervise", "", "mount only after the daemon with this ID has died")
	c.Flags().Lookup("supervise").Hidden = true
	return c
}

func runMount(a *mountArgs) (err error) {
	if a.dir, err = rundir.RealDir(a.dir); err != nil {
		return err
	}
	if a.supervise != "" {
		return supervise(a)
	}
	if !a.foreground && !isDaemon() {
		o, err := parseMountOptions(a.options)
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
			fmt.Fprintf(a.say, "%s: %v\n", a.dir, err)
		}
		return startDaemon(a)
	}
	ready := reporter()
	err = serveMount(a, ready)
	if err != nil && ready.socket != nil {
		daemonLog(a).Error("the daemon ends with an error: mend the cause and mount again", "dir", a.dir, "err", err)
		ready.failed(err)
		return errReported
	}
	return err
}

// server is the daemon of one mount.
type server struct {
	args   *mountArgs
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
func serveMount(a *mountArgs, ready *readiness) error {
	log := daemonLog(a)
	s := &server{args: a, ready: ready, log: log, kernel: fusefs.NewKernel(log)}
	o, err := parseMountOptions(a.options)
	if err != nil {
		return err
	}
	if s.opts, err = mount.ParseOptions(o.ours); err != nil {
		return err
	}
	if err := leaveDirectory(a, &s.opts); err != nil {
		return err
	}
	if err := s.prepareHost(); err != nil {
		return err
	}
	raiseProcs()
	if err := protectFromOOM(); err != nil {
		log.Info("the kernel may end this daemon when memory is short", "err", err)
	}
	ctx, stop := signal.NotifyContext(ready.ctx(), endSignals()...)
	defer stop()
	defer func() {
		if s.status != nil {
			s.status.Close()
		}
		s.rec.Remove()
	}()
	late := time.AfterFunc(sayAfter, func() {
		systemd.Notify("STATUS=waiting for the volume: see scoutfs quorum-status -p " + a.dir)
		log.Warn("still waiting for the volume; the command shows the reason", "command", "scoutfs quorum-status -p "+a.dir)
	})
	s.m, err = openMount(ctx, mount.Options{
		Device: a.data, MountOptions: s.opts, RunDir: a.runDir, RegistryDir: a.registryDir, Kernel: s.kernel, OnStatus: s.showStatus,
		OnFence: func() { fenced.Call(a.runDir, log) }, OnHeld: s.recordDeparture, Log: log,
		CacheBudget: a.cacheBudget(), ItemBudget: a.cacheBudget(), Version: version(),
	})
	late.Stop()
	if errors.Is(err, block.ErrBusy) {
		return fmt.Errorf("%w%s", err, rundir.Dir(a.runDir).LivingMounts(func(r *rundir.Record) bool { return rundir.SourceName(r.Meta) == rundir.SourceName(s.opts.MetadevPath) }))
	}
	if err != nil {
		return err
	}
	if successor != nil {
		return s.serve(ctx)
	}
	s.conn, err = fuseconn.Mount(a.dir, fuseconn.Options{
		Source: rundir.SourceName(a.data), Flags: o.flags, FuseOptions: append(fusefs.MountOptions(), o.security...), Log: log, Transport: a.transport,
		Buffer: block.AlignedBuf, Free: block.FreeBuf, Minor: deviceMinor(s.m.Super().Hdr.Fsid), Sync: syncMode(s.opts.Durable),
	})
	if err != nil {
		return errors.Join(err, s.close())
	}
	s.kernel.Attach(s.conn)
	if err := s.m.MountedOn(a.dir, s.conn.MountID()); err != nil {
		log.Warn("cannot record the mount: if this daemon is killed, other processes may not be able to end it; check the registry directory", "err", err)
	}
	return s.serve(ctx)
}

// prepareHost makes sure that the directory can be mounted on, unless this program takes its mount over.
func (s *server) prepareHost() error {
	if successor != nil {
		return s.inherit(successor)
	}
	releaser := mount.Releaser{Dir: s.args.registryDir, Log: s.log}
	releaser.Release() // otherwise an earlier daemon may still hold the directory and the devices
	if _, err := fuseconn.UsableMountPoint(s.args.dir); err != nil {
		return err
	}
	if err := checkFuse(); err != nil {
		return err
	}
	if !s.args.foreground {
		systemd.JoinScope(s.args.dir, s.log)
	}
	return nil
}

// deviceMinor is the preferred device number of a volume, the same on all hosts and at every
// mount: above those that a host uses for other mounts, and low enough to be free at once.
func deviceMinor(fsid uint64) uint32 { return 256 + uint32(fsid%500) }

// showStatus mounts the status tree and records its place. A mount works without both.
func (s *server) showStatus(id string, root *mount.Node) {
	var err error
	if s.rec, err = rundir.Dir(s.args.runDir).Add(id, s.args.data, s.args.dir, s.opts); err != nil {
		s.log.Warn("scoutfs umount will not find this mount: check the run directory", "err", err)
	}
	status, err := s.mountStatus(id, s.withSyncStatus(s.withArchiveHealth(monitor.WithRequests(root, &s.stats))))
	if err != nil {
		s.log.Error("cannot mount the status tree: check the run directory, then unmount and mount again", "err", err)
		return
	}
	s.status = status
}

// serve answers requests until the unmount, then ends the mount.
func (s *server) serve(ctx context.Context) error {
	super := s.m.Super()
	fs := fusefs.New(s.m.Volume(), fusefs.Options{
		Log: s.log, NoACL: !s.opts.ACL, FormatVersion: super.FmtVers, Kernel: s.kernel, Resize: s.m.Resize,
		FileLocks: s.m.FileLocks(), NoPageCache: s.opts.NoPageCache,
	})
	s.blocks = &ublk.Server{Volume: s.m.Volume(), Fsid: super.Hdr.Fsid, Mount: s.m.ID(), RunDir: s.args.runDir, Log: s.log}
	if successor != nil {
		fs.Restore(&successor.state.FS)
		successor.awaitBlocks = s.blocks.Adopt(successor.state.Blocks)
	}
	defer s.startMetrics()()
	served := make(chan error, 1)
	s.use.Handler = fs.Handler()
	unwatch := fs.WatchHolders()
	go func() {
		err := s.conn.Serve(&s.use)
		unwatch()
		served <- err
	}()

	force, fenced := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(force, syscall.SIGUSR1) // umount -f sends it as soon as the record exists
	signal.Notify(fenced, mount.FenceSignal)
	defer s.serveBlocks()()
	err := s.rec.MarkMounted()
	if err != nil {
		s.log.Warn("scoutfs umount will not find this mount: check the run directory", "err", err)
	}
	if successor == nil { // otherwise the note is there
		systemd.NoteNetwork(s.args.data, s.args.dir, s.log)
	}
	forget := func() { systemd.ForgetNetwork(s.args.dir, s.log) }
	upgrades, stopUpgrades := s.listenForUpgrades()
	defer stopUpgrades()
	s.startSupervisor()
	s.startAgentUnit()
	s.noteSyncs()
	if !s.ready.done() {
		return s.takeBack(served)
	}
	systemd.Notify("STATUS=mounted")
	s.announce()

	ended := s.outliveDevices(served)
	leaving, left := context.WithCancel(context.Background())
	defer left()
	for signalled := ctx.Done(); ; {
		select {
		case err = <-ended:
			stopUpgrades()
			forget()
			return errors.Join(err, s.close())
		case r := <-upgrades:
			r.refuse(s, s.upgrade(ctx, fs, r))
		case <-force:
			s.log.Warn("forced unmount: uncommitted changes are lost; check the files that were written last", "dir", s.args.dir)
			s.m.Abort()
			return errors.Join(s.forceOff(), lastRequests(ended))
		case <-fenced:
			return s.endFenced(ended)
		case <-s.m.Fenced():
			return s.endFenced(ended)
		case <-signalled:
			s.log.Info("ending by signal as soon as the mount is free", "dir", s.args.dir)
			signalled = nil
			go s.leaveWhenFree(leaving)
		}
	}
}

// takeBack unmounts a mount that became ready after its command had ended.
func (s *server) takeBack(served <-chan error) error {
	s.log.Info("the mount command was interrupted: unmounting", "dir", s.args.dir)
	if s.conn.Unmount(false, false) != nil {
		_ = s.conn.Unmount(true, true)
	}
	return errors.Join(<-served, s.close())
}

// endFenced ends a mount that was fenced. The mount point stays and returns errors, so that
// programs do not write to the directory below it by mistake.
func (s *server) endFenced(served <-chan error) error {
	s.log.Error("this mount was fenced and ends: uncommitted changes are lost; the leader's log has the reason; mount again", "dir", s.args.dir)
	s.m.Abort()
	return errors.Join(fmt.Errorf("%s was fenced: %w", s.args.dir, syscall.ENOLINK), s.conn.Abort(), lastRequests(served))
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
func (s *server) close() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1, mount.FenceSignal)
	defer stop()
	systemd.Notify("STATUS=unmounted, committing and leaving the cluster")
	start := time.Now()
	if s.conn != nil {
		go func() { // sync waits for the last commit, but not for other members to leave
			_ = s.m.Commit(ctx) // Close reports its error
			s.conn.EndSyncs()
		}()
	}
	err := s.m.Close(ctx)
	if err != nil {
		return fmt.Errorf("unmount %s: %w", s.args.dir, err)
	}
	s.log.Info("unmounted", "dir", s.args.dir, "took", time.Since(start).Round(time.Millisecond))
	return nil
}

// leaveDirectory makes paths absolute and leaves the working directory, which may lie on the
// mount that this daemon will serve.
func leaveDirectory(a *mountArgs, o *mount.MountOptions) error {
	for _, p := range []*string{&a.data, &a.dir, &a.runDir, &a.registryDir, &o.MetadevPath} {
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

func daemonLog(a *mountArgs) *slog.Logger {
	level := slog.LevelInfo
	if a.verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(a.say, &slog.HandlerOptions{Level: level}))
}
