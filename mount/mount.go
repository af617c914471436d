// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/clusterkey"
	"scoutfs/internal/filelock"
	"scoutfs/internal/latency"
	"scoutfs/internal/pin"
	"scoutfs/internal/reserve"
	"scoutfs/internal/sample"
	"scoutfs/internal/slotaddr"
	"scoutfs/internal/snapshot"
	"scoutfs/internal/stamp"
	"scoutfs/internal/timescale"
	"scoutfs/lock"
	"scoutfs/mount/internal/registry"
	"scoutfs/quorum"
	"scoutfs/rpc"
	"scoutfs/txn"
	"scoutfs/volume"
)

// Options describe a mount to [Open]. Device and MountOptions are required.
type Options struct {
	Device string // path of the data device
	MountOptions

	// RegistryDir is where this host's mounts are registered.
	// Default: DefaultRegistryDir.
	RegistryDir string
	// RunDir is where the status tree is mounted; a fence daemon announces itself there.
	// Default: DefaultRunDir.
	RunDir string
	// OnStatus gets the status tree as soon as it works, before a server was
	// found. id is the name of the mount's directory. May be nil.
	OnStatus func(id string, root *Node)
	// OnFence is called when the status tree has a request to fence a mount that is not of this
	// host, so that only an agent can confirm it. It must not block; may be nil.
	OnFence func()
	// OnHeld is called when Close has committed all changes and the server delays the departure.
	// May be nil.
	OnHeld func()
	// Stopping is closed when the process has to exit, as at a shutdown. Close then does not wait
	// for other members. May be nil.
	Stopping <-chan struct{}
	// Inherit is the state of a mount that this process had before an exec. [Mount.Continue] has to
	// follow. May be nil.
	Inherit *State
	// ReadOnly says that the caller will not write, so that both devices may be read-only. The
	// mount then ignores its quorum slot and joins no cluster. With writable devices it has no
	// effect.
	ReadOnly bool
	// Version of the program, which other mounts can ask for. Default: UnknownVersion.
	Version string

	Kernel      volume.KernelCache // default: the kernel caches nothing
	CacheBudget int64              // bytes of cached metadata blocks; default: by CacheSizeMB
	ItemBudget  int64              // bytes of cached items; default: by CacheSizeMB
	NoRing      bool               // no io_uring, for hosts that forbid it
	Log         *slog.Logger       // default: slog.Default()
	Host        Host               // default: this one
}

// DefaultRunDir is where the status trees of all mounts of a host are.
const DefaultRunDir = "/run/scoutfs"

// unwindWait limits how long a failed mount waits for its quorum member to record its end.
const unwindWait = 5 * time.Second

// Mount is one running instance of a volume.
type Mount struct {
	o          Options
	log        *slog.Logger
	live       liveOptions
	dev        *devices
	super      format.Super
	rid        format.Rid
	dataMajMin string
	registry   *registry.Registry
	entry      registry.Entry // as it was first registered
	stamps     *stamp.Reading // as they were before this mount; nil if it is inherited
	status     *statusTree
	runner     *serverRunner
	snapshot   *snapshot.Server // nil unless the devices are read-only
	revoker    revoker
	cache      *block.Cache
	lease      lease
	keys       *clusterkey.Ring
	keeper     *reserve.Keeper // nil unless the volume is reserved
	port       port
	relay      relay
	yielder    yielder
	dead       sample.Value[[]format.Rid] // see isAnnounced
	fileLocks  *filelock.Client           // nil if the kernel keeps them
	checks     *pin.Checks
	release    chan struct{}                 // of capacity 1: wakes releaseLoop
	server     atomic.Uint64                 // term of the server that the client contacted last
	found      atomic.Pointer[quorum.Leader] // the same server
	former     atomic.Pointer[quorum.Leader] // the last such server of another mount
	leaving    atomic.Bool                   // the farewell was sent: the volume may drop this mount
	fenced     chan struct{}                 // see Fenced
	fencedOnce sync.Once
	continued  chan struct{} // see Continue; nil unless the mount is inherited

	dialFailure atomic.Pointer[dialFailure] // nil if the last attempt to connect has succeeded

	ctx    context.Context // ends with the mount
	cancel context.CancelFunc
	loops  sync.WaitGroup

	// The parts that exist so far. Open sets each of them once; callbacks and the status tree
	// read them at any time.
	agent  atomic.Pointer[quorum.Agent]
	client atomic.Pointer[rpc.Client]
	locks  atomic.Pointer[lock.Client]
	engine atomic.Pointer[txn.Engine]
	vol    atomic.Pointer[volume.Volume]

	mu    sync.Mutex
	ended bool          // +checklocks:mu; Close or Abort has begun the teardown
	done  chan struct{} // closed when everything is down
}

// Open mounts a volume: it returns when the root directory can be used. It blocks while no quorum
// member runs; ctx ends the wait with EINTR. After an error nothing is left behind. An error
// about the devices is a *[block.DeviceError] with a line for the user. See
// doc/protocol.md#mount-and-unmount.
func Open(ctx context.Context, o Options) (*Mount, error) {
	m, err := prepareInTime(o)
	if err != nil {
		return nil, err
	}
	if err := m.bringUpOrUnwind(ctx); err != nil {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("mount: %w: %w", syscall.EINTR, err)
		}
		return nil, err
	}
	return m, nil
}

func (o Options) withDefaults() Options {
	if o.RegistryDir == "" {
		o.RegistryDir = DefaultRegistryDir
	}
	if o.OnFence == nil {
		o.OnFence = func() {}
	}
	if o.RunDir == "" {
		o.RunDir = DefaultRunDir
	}
	if o.Log == nil {
		o.Log = slog.Default()
	}
	// Three sixteenths are left for fragmentation between buffers of different sizes, and for the
	// indexes of the caches.
	budget := int64(o.CacheSizeMB) << 20 * 13 / 16 / 2
	o.CacheBudget, o.ItemBudget = cmp.Or(o.CacheBudget, budget), cmp.Or(o.ItemBudget, budget)
	o.Host = o.Host.withDefaults()
	return o
}

// prepare does all steps that need no other node: devices, rid, registry, status tree. It calls
// next before it opens a device, and opened when both are open.
func prepare(o Options, next func(path string), opened func(*devices)) (m *Mount, err error) {
	m = &Mount{
		o: o.withDefaults(), done: make(chan struct{}), fenced: make(chan struct{}), release: make(chan struct{}, 1),
	}
	m.live.store(o.MountOptions)
	m.live.compactDelayMS.Store(defaultCompactDelayMS)
	how := block.OpenOptions{NoRing: o.NoRing, Log: m.o.Log}
	if o.Inherit != nil {
		next(o.MetadevPath)
		err = m.inherit(o.Inherit, how)
	} else if m.dev, err = m.openDevicesOrSnapshot(how, next); err == nil {
		opened(m.dev)
		if err = m.register(); err != nil {
			err = errors.Join(err, m.dev.close())
		}
	}
	if err != nil {
		return nil, err
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.log = m.o.Log.With("mount", m.ID())
	if f := timescale.Factor(); f != 1 {
		m.log.Warn("the timeouts of the cluster are shortened, which is safe only in tests: unset "+timescale.Env+
			" and mount again", "factor", f)
	}
	m.status = newStatusTree(m)
	m.cache = block.NewCache(m.dev.meta, block.CacheOptions{
		Fsid: m.super.Hdr.Fsid, Budget: m.o.CacheBudget, Forget: m.status.triggers.blockRemoveStale.fire, Log: m.log,
	})
	m.revoker = revoker{engine: &m.engine, vol: &m.vol, await: m.awaitContinued}
	m.fileLocks, m.checks = m.newFileLocks(), m.newChecks()
	m.runner, m.relay.m = newServerRunner(m), m
	m.lease.init(m.o.Host.SinceBoot)
	m.dev.meta.beforeWrite, m.dev.data.beforeWrite = m.mayWrite, m.mayWrite
	m.dev.data.hasLease = m.hasLease
	if m.IsSnapshot() {
		m.prepareSnapshot()
		return m, nil
	}
	m.initKeeper()
	if err := m.openKeys(); err != nil {
		m.cancel()
		if o.Inherit == nil { // otherwise the previous program continues with the devices
			err = errors.Join(err, m.dev.close(), m.unregister())
		}
		return nil, err
	}
	return m, nil
}

// register picks the rid, takes the locks, reads the super block and adds the mount to the host's
// registry. The rid's lock comes first: it keeps offline tools from changing what is read.
func (m *Mount) register() error {
	if m.IsSnapshot() {
		if err := m.readSnapshot(); err != nil {
			return err
		}
		return m.checkPair()
	}
	var err error
	m.dev.findReservation(m.o.Log)
	if m.rid, err = m.dev.newRid(); err != nil {
		return err
	}
	if m.super, err = checkSupers(m.dev.meta, m.dev.data); err != nil {
		return err
	}
	if err := slotaddr.CheckFamily(&m.super.Quorum); err != nil {
		return block.Refuse(syscall.EINVAL, "%s: %v; run scoutfs change-quorum-config", m.dev.metaFile.Name(), err)
	}
	if m.registry, err = registry.Open(m.o.RegistryDir, m.super.Hdr.Fsid); err != nil {
		return err
	}
	if slot := m.o.QuorumSlot; slot != NoSlot {
		if err := quorum.Validate(&m.super.Quorum, slot); err != nil {
			return block.Refuse(err, "%s: %v", m.dev.metaFile.Name(), err)
		}
		if err := m.lockSlot(slot); err != nil {
			return err
		}
	}
	if err := m.checkPair(); err != nil {
		return err
	}
	if m.dataMajMin, err = majMin(m.dev.dataFile.Name()); err != nil {
		return err
	}
	if err := m.registry.Listen(context.Background(), m.dev.dataFile, m.super.Hdr.Fsid); err != nil {
		m.o.Log.Warn("the mounts of an earlier boot are not proven dead yet", "err", err)
	}
	if m.entry.Meta, err = filepath.Abs(m.dev.metaFile.Name()); err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	if m.entry.Data, err = filepath.Abs(m.dev.dataFile.Name()); err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	m.entry.ExpectPulses()
	m.entry.SetSlot(m.o.QuorumSlot)
	m.entry.Inodes = []string{registry.InodeOf(m.entry.Meta), registry.InodeOf(m.entry.Data)}
	if err := m.registry.Add(m.rid, m.entry); err != nil {
		return err
	}
	return m.joinReservation()
}

// MountedOn records in the registry which FUSE mount serves this one, so that another process can
// end its connection if this process is killed and cannot exit. id is that of
// [scoutfs/fuseconn.MountID].
func (m *Mount) MountedOn(dir string, id uint64) error {
	if m.IsSnapshot() {
		return nil
	}
	e := m.entry
	e.Dir, e.MountID = dir, id
	return m.registry.Add(m.rid, e)
}

// majMin is the number of a block device, or of the device that a plain file
// lies on.
func majMin(path string) (string, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return "", fmt.Errorf("mount: stat %s: %w", path, err)
	}
	dev := st.Rdev
	if st.Mode&syscall.S_IFMT != syscall.S_IFBLK {
		dev = st.Dev
	}
	return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)), nil
}

// bringUp starts the parts that communicate with other nodes, and waits for a server.
func (m *Mount) bringUp(ctx context.Context) error {
	if m.o.OnStatus != nil {
		m.o.OnStatus(m.ID(), m.status.root)
	}
	m.loops.Go(func() { m.stallLoop(m.ctx) })
	m.startKeeper()
	if m.o.QuorumSlot != NoSlot {
		if err := m.startQuorum(ctx); err != nil {
			return err
		}
	}
	m.loops.Go(func() { m.keyLoop(m.ctx) })
	m.startClient()
	m.loops.Go(func() { m.releaseLoop(m.ctx) })
	if !m.IsSnapshot() {
		m.loops.Go(func() { m.announceLoop(m.ctx) })
	}
	err := m.openVolume(ctx)
	if refusal := m.runner.refusal.Load(); err != nil && refusal != nil {
		return *refusal
	}
	if damage := m.runner.damage.Load(); err != nil && damage != nil {
		return fmt.Errorf("mount: this member was elected but the volume is damaged (run scoutfs check --repair): %w",
			*damage)
	}
	select {
	case <-m.fenced:
		return errTooLate
	default:
		return err
	}
}

// errTooLate matches syscall.ENOTCONN.
var errTooLate = fmt.Errorf("mount: the mount was fenced before it was ready, since no server received a message of "+
	"it for too long (try again): %w", syscall.ENOTCONN)

// openVolume waits for a server and opens the volume. It fails when this mount's own server finds
// damage: a server elected later would find it again. It also fails when the mount was fenced
// meanwhile.
func (m *Mount) openVolume(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	m.runner.cancelOpen.Store(&cancel)
	defer m.runner.cancelOpen.Store(nil)
	if m.runner.damage.Load() != nil { // found before cancelOpen was set
		cancel()
	}
	if m.IsSnapshot() {
		m.loops.Go(m.watchSnapshot)
	} else if err := m.join(ctx); err != nil {
		return err
	}
	engine, err := txn.Open(ctx, txn.Options{
		Cache: m.cache, Data: m.dev.writeback, Service: service{m.client.Load(), m}, Rid: m.rid,
		ItemBudget: m.o.ItemBudget, MergeOne: m.status.triggers.forcePartial.fire,
		CompactDelay: m.live.compactDelay, Log: m.log, PadLogs: m.status.triggers.compactLogsPad.fire,
		StopMerge: m.status.triggers.srchMergeStop.fire, ReadOnly: m.IsSnapshot(),
	})
	if err != nil {
		return fmt.Errorf("mount: open the first transaction: %w", err)
	}
	m.engine.Store(engine)
	vol, err := volume.Open(ctx, volume.Options{
		Engine: engine, Locks: m.locks.Load(), Service: service{m.client.Load(), m}, Cache: m.cache,
		Data: m.dev.writeback, Super: m.super, Rid: m.rid, Tunables: &m.live.tunables, NoACL: !m.o.ACL,
		Kernel: m.o.Kernel, ServerClients: m.runner.clients, IsMounted: m.listed,
		Inherit: m.inheritVolume(engine), Log: m.log, AnnounceSize: m.announceSize, ReadOnly: m.IsSnapshot(),
		Trim: m.trim,
	})
	if err != nil {
		return fmt.Errorf("mount: read the root directory: %w", err)
	}
	m.vol.Store(vol)
	return nil
}

// join waits for a server, and keeps a lease from then on.
func (m *Mount) join(ctx context.Context) error {
	asked := m.lease.now()
	if err := m.checkServer(ctx); err != nil {
		return err
	}
	m.lease.renew(asked)
	if err := m.confirmPair(ctx); err != nil {
		return err
	}
	m.loops.Go(m.leaseLoop)
	m.loops.Go(m.pulseLoop)
	return nil
}

func (m *Mount) startQuorum(ctx context.Context) error {
	conn, err := m.listenPacket()
	if err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	agent, err := quorum.Start(ctx, quorum.Options{
		Conn: conn, Dev: m.dev.meta, Super: &m.super, Slot: m.o.QuorumSlot, Rid: m.rid,
		HeartbeatTimeout: m.live.heartbeatTimeout, Server: m.runner, Dead: m.knownDead,
		OnHeartbeat: m.leaderHeartbeat, Log: m.log, OnResignation: m.runner.noteResignation, Keys: m.keys,
		SinceBoot: m.o.Host.SinceBoot,
	})
	if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		addr, _ := quorum.SlotAddr(&m.super.Quorum, m.o.QuorumSlot)
		return block.Refuse(err, "address %s of quorum slot %d cannot be used on this host: %v", addr, m.o.QuorumSlot,
			errors.Unwrap(err))
	}
	if err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	m.agent.Store(agent)
	m.loops.Go(func() { m.sweepLoop(m.ctx) })
	return nil
}

func (m *Mount) isLeader() bool {
	a := m.agent.Load()
	return a != nil && a.IsLeader()
}

// provenDead reports whether a mount of this host is proven unable to write.
func (m *Mount) provenDead(rid format.Rid) bool {
	return rid != m.rid && m.registry.ProvenDead(rid, m.dev.metaFile, m.dev.dataFile)
}

// ID is the name of the mount's directory in the status trees.
func (m *Mount) ID() string { return StatusID(m.super.Hdr.Fsid, m.rid) }

// Rid is the identity of this mount instance.
func (m *Mount) Rid() format.Rid { return m.rid }

// Super is the super block as read by Open.
func (m *Mount) Super() format.Super { return m.super }

// Volume is the mounted volume.
func (m *Mount) Volume() *volume.Volume { return m.vol.Load() }

// Status is the root of the status tree, with the directories sysfs and
// debugfs.
func (m *Mount) Status() *Node { return m.status.root }

// Vitals returns within some seconds, also if devices, the server or other mounts hang.
func (m *Mount) Vitals() *Vitals { return m.status.vitals() }

// Counters returns all counters of the mount by name. See doc/interfaces.md#counters.
func (m *Mount) Counters() map[string]uint64 { return m.status.allCounters() }

// LiveCounters are [Mount.Counters] without those that only exist for programs of the original.
func (m *Mount) LiveCounters() map[string]uint64 { return m.status.liveCounters() }

// Latencies returns the durations of the mount's commits, and of its waits for cluster locks.
func (m *Mount) Latencies() (commits, lockWaits latency.Counts) {
	return metricsOf(m.engine.Load(), (*txn.Engine).CommitTimes), metricsOf(m.locks.Load(), (*lock.Client).WaitTimes)
}

// Done is closed when the mount is down, after Close or Abort.
func (m *Mount) Done() <-chan struct{} { return m.done }

// begin reports whether the caller is the first to take the mount down. Every later caller waits
// for Done.
func (m *Mount) begin() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := !m.ended
	m.ended = true
	return first
}

// lateFarewell is how long an unmount waits for the server before it logs the reason.
const lateFarewell = 3 * time.Second

// Close ends the mount cleanly: the last commit, the farewell, and the records of the quorum
// member. It blocks until the server has answered; a quorum member may have to wait until all
// other mounts have ended, or until [Options.Stopping]. If ctx ends first, or a step fails, the
// remaining steps are those of Abort and the error says so. Committed data is safe in any case. See
// doc/protocol.md#mount-and-unmount.
func (m *Mount) Close(ctx context.Context) error {
	if !m.begin() {
		return m.unlessHung(ctx.Done(), m.isDown)
	}
	return m.unlessHung(ctx.Done(), func() error {
		err := m.leave(ctx)
		if errors.Is(err, errUnanswered) {
			return m.tearDown(unanswered)
		}
		if err != nil {
			m.log.Error("unmount was not clean: the server treats it as a crash; mount again, "+
				"and check the files that were written last", "err", err)
			return errors.Join(err, m.tearDown(forced))
		}
		return m.tearDown(clean)
	})
}

// isDown waits until the mount is down.
func (m *Mount) isDown() error {
	<-m.done
	return nil
}

// leave does the steps of a clean unmount that need the server.
func (m *Mount) leave(ctx context.Context) error {
	stop := context.AfterFunc(ctx, m.shutOff) // some waits do not observe a context
	defer stop()
	if err := m.vol.Load().Close(ctx); err != nil {
		return fmt.Errorf("mount: close volume: %w", err)
	}
	m.closeFileLocks()
	m.locks.Load().Shutdown()
	if err := m.engine.Load().Close(ctx); err != nil {
		return fmt.Errorf("mount: last commit: %w", err)
	}
	if m.IsSnapshot() { // no server lists it
		return nil
	}
	m.leaving.Store(true)
	late := time.AfterFunc(lateFarewell, func() {
		m.log.Warn("all changes are committed, but the server still needs this mount for a quorum majority: " +
			"unmount the other members too")
		if m.o.OnHeld != nil {
			m.o.OnHeld()
		}
	})
	defer late.Stop()
	if err := m.farewell(ctx); errors.Is(err, errUnanswered) {
		return err
	} else if err != nil {
		m.cache.Events().ClientFarewellError.Add(1)
		return fmt.Errorf("mount: farewell: %w", err)
	}
	if !stop() {
		return fmt.Errorf("mount: %w", ctx.Err())
	}
	return nil
}

// isForgotten reports whether the volume's committed list of mounts lacks this mount.
func (m *Mount) isForgotten() bool {
	in, err := m.listed(m.rid)
	return err == nil && !in
}

// Abort is a forced unmount: no more I/O leaves this process, every blocked caller gets an error,
// and uncommitted changes are lost. It returns in bounded time. The volume's server fences this
// mount. On this host the server has proof as soon as Done is closed, which is before Abort
// returns unless a device hangs. See doc/protocol.md#mount-and-unmount.
func (m *Mount) Abort() {
	m.shutOff()
	end := m.isDown
	if m.begin() {
		end = func() error { return m.tearDown(forced) }
	}
	if err := m.unlessHung(alwaysClosed, end); err != nil {
		m.log.Warn("forced unmount met an error: check the devices (dmesg, multipath -ll)", "err", err)
	}
}

// shutOff stops all I/O of the mount. It does not wait.
func (m *Mount) shutOff() {
	m.dev.meta.shut.Store(true)
	m.dev.data.shut.Store(true)
	if c := m.client.Load(); c != nil {
		c.Abort()
	}
	m.closeFileLocks()
	if e := m.engine.Load(); e != nil {
		e.Abort()
	}
	if v := m.vol.Load(); v != nil {
		v.Abort()
	}
	m.cancel()
}

// ending says how a mount is taken down.
type ending uint8

const (
	clean      ending = iota // after a farewell, or before any node knew the mount
	forced                   // all I/O is shut off
	unanswered               // as clean, but the volume still lists the mount
)

// tearDown joins all goroutines and closes the devices. The registry keeps a mount that was
// forced, so that it can be proven dead.
func (m *Mount) tearDown(how ending) error {
	defer close(m.done)
	var errs []error
	if how == forced {
		m.shutOff()
		errs = append(errs, m.dropVolume())
	}
	if l := m.locks.Load(); l != nil {
		l.Close()
	}
	if c := m.client.Load(); c != nil {
		c.Close()
	}
	if m.IsSnapshot() {
		m.snapshot.Close()
	}
	errs = append(errs, m.endQuorum(how))
	m.cancel()
	m.port.close()
	m.loops.Wait()
	if how == unanswered {
		errs = append(errs, m.announceOwnEnd())
	}
	errs = append(errs, m.dev.close())
	if how == clean && !m.IsSnapshot() {
		errs = append(errs, m.unregister())
	}
	return errors.Join(errs...)
}

// dropVolume ends the volume and the transactions of a forced unmount. Their errors are expected.
func (m *Mount) dropVolume() error {
	ctx, cancel := context.WithTimeout(context.Background(), unwindWait)
	defer cancel()
	if l := m.locks.Load(); l != nil {
		l.Shutdown()
	}
	if v := m.vol.Load(); v != nil {
		if err := v.Close(ctx); err != nil {
			m.log.Debug("volume dropped", "err", err)
		}
	}
	if e := m.engine.Load(); e != nil {
		if err := e.Close(ctx); err != nil {
			m.log.Debug("transaction dropped", "err", err)
		}
	}
	return nil
}

func (m *Mount) endQuorum(how ending) error {
	a := m.agent.Load()
	if a == nil {
		return nil
	}
	if how == forced {
		a.Abort()
		return nil
	}
	if err := a.Close(); err != nil {
		return fmt.Errorf("mount: end of the quorum member: %w", err)
	}
	return nil
}

// unwind ends a mount that Open could not finish. It abandons pending requests as a forced
// unmount does, but a quorum member still records its end if it can, so that no other member has
// to fence it. See doc/protocol.md#mount-and-unmount.
func (m *Mount) unwind() {
	m.begin()
	greeted := m.o.Inherit != nil // by the previous program
	if c := m.client.Load(); c != nil {
		greeted = greeted || c.Term() != 0
		c.Abort()
	}
	if e := m.engine.Load(); e != nil {
		e.Abort()
	}
	recorded := true
	if a := m.agent.Load(); a != nil {
		timer := time.AfterFunc(unwindWait, a.Abort)
		recorded = a.Close() == nil
		timer.Stop()
	}
	how := forced
	if recorded && !greeted {
		how = clean // no node knows this mount
	}
	if err := m.tearDown(how); err != nil {
		m.log.Debug("mount taken back", "err", err)
	}
}
