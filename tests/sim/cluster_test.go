// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
)

// cluster is several hosts with a volume.
type cluster struct {
	t     *testing.T
	seed  uint64
	dir   string // has names of the devices, and the registry
	net   *simnet.Net
	disks [2]*shared
	hosts []*host
	files ledger

	synced *sync.Map // see host.serve; nil: no host does that

	slow  atomic.Bool  // little workload
	quiet atomic.Bool  // none
	busy  atomic.Int64 // hosts whose workers have not ended
	ready atomic.Int64 // hosts that have nothing to do any more after leave
	leave chan struct{}

	heartbeat uint64 // timeout of members in milliseconds
	firewall  firewall
	onFence   func() // called when an agent is wanted; nil: there is one that looks now and then

	mu     sync.Mutex
	term   format.Term // of the server that wrote the super block last
	writer *opener
	supers int // writes of it

	isMarked    atomic.Bool   // the super block that was written last has the mark
	records     atomic.Int64  // writes of intent records
	replayed    atomic.Uint64 // intent records
	ops         atomic.Int64  // on the disks
	merges      atomic.Uint64 // of log trees
	compactions atomic.Uint64 // pieces of those of search files
	ioErrors    atomic.Bool   // some of them fail, or did
	paused      atomic.Bool   // some of them give no answer for a while, or did

	kinds  uint32       // of trouble that this cluster gets, as bits
	held   time.Time    // when the last pause of a host ends
	killed int          // processes
	fenced atomic.Int64 // processes
	cuts   int          // of the power of everything
	locks  int          // that were seen to be held
}

// host is where one mount after the other runs.
type host struct {
	c    *cluster
	slot int // or mountstate.NoSlot
	addr netip.Addr
	run  atomic.Pointer[process]
	path atomic.Pointer[path]
	dice dice

	registry string // the address of the host whose registry it shares, if any

	boots sync.Mutex // held while a process begins
	ready sync.Once

	hidden [2]atomic.Int64 // the bytes at the end of each disk that the host does not see

	adjust func(*mount.Options) // changes the options of its mounts; may be nil

	unaware bool // its program knows nothing of reservations, like that of an earlier release
}

// process is a mount from its beginning to its end.
type process struct {
	h      *host
	net    *simnet.Host
	devs   [2]*opener
	m      atomic.Pointer[mount.Mount] // nil while it is being opened
	status atomic.Pointer[mount.Node]  // there is one before
	ctx    context.Context             // ends when it is killed
	cancel context.CancelFunc

	stopping chan struct{} // closed when the host shuts down

	isUpgrading atomic.Bool

	settled atomic.Bool // the ledger has what earlier mounts of the host have left
}

// normal is what links are when nothing is wrong with them.
var normal = simnet.Link{Delay: 100 * time.Microsecond, Jitter: time.Millisecond}

// newCluster makes a volume and its hosts. Those beyond members have no quorum slot.
func newCluster(t *testing.T, seed uint64, members, clients int) *cluster {
	return newClusterOf(t, seed, members, clients, 256<<30)
}

// newClusterOf is newCluster with a data device of so many bytes.
func newClusterOf(t *testing.T, seed uint64, members, clients int, data int64) *cluster {
	c := &cluster{t: t, seed: seed, dir: t.TempDir(), leave: make(chan struct{})}
	c.files.entries = make(map[string]*entry)
	c.net = simnet.New(simnet.Options{Seed: seed, Link: normal})
	slots := make(map[int]netip.AddrPort)
	for i := range members + clients {
		h := &host{c: c, slot: i, addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})}
		h.dice.rng = rand.New(rand.NewPCG(seed, 200+uint64(i)))
		h.path.Store(&path{slow: diskTime})
		if i >= members {
			h.slot = mountstate.NoSlot
		} else {
			slots[i] = netip.AddrPortFrom(h.addr, 4000)
		}
		c.hosts = append(c.hosts, h)
	}
	for i, name := range []string{"meta", "data"} {
		size := [2]int64{metaDisk: 256 << 30, dataDisk: data}[i]
		c.disks[i] = &shared{Disk: simdisk.New(size, simdisk.Options{Name: name}), locks: make(map[string]*opener)}
		if err := os.WriteFile(filepath.Join(c.dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := mkfs.Format(c.disks[metaDisk].Disk, c.disks[dataDisk].Disk, mkfs.Options{
		Slots: slots, AllowSmall: true, Force: true, Fsid: 0x5c07f5, UUID: [16]byte{1},
		Time: time.Unix(1_000_000_000, 0),
	})
	if err != nil {
		t.Fatal(err)
	}
	c.disks[metaDisk].super = c.superWritten
	return c
}

func (c *cluster) errorf(f string, args ...any) {
	c.t.Helper()
	c.t.Errorf("repeat with SEED=%d: %s: %s", c.seed, time.Now().Format("15:04:05.000"), fmt.Sprintf(f, args...))
}

// superWritten checks that no server writes the super block after a later leader did.
func (c *cluster) superWritten(o *opener, term format.Term) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term || term == c.term && o != c.writer {
		c.errorf("the server of term %d wrote the super block after that of term %d", term, c.term)
	}
	c.term, c.writer, c.supers = term, o, c.supers+1
}

// lastSuper returns the term of the server that has written the super block last, and the number of
// such writes.
func (c *cluster) lastSuper() (term format.Term, writes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term, c.supers
}

func (c *cluster) log(h *host) *slog.Logger {
	if os.Getenv("DEBUG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(logWriter{c.t}, &slog.HandlerOptions{Level: slog.LevelDebug})).With("host",
		h.addr.As4()[3])
}

// live runs one mount after the other until leave is closed.
func (h *host) live(rng *rand.Rand) {
	defer h.finished()
	for {
		p := h.boot()
		if m, err := p.mount(); err == nil {
			h.use(p, m, rng)
		} else if p.ctx.Err() == nil && !h.c.excuse(err) && !errors.Is(err, syscall.ENOTCONN) {
			h.c.errorf("host %s does not mount: %v", h.addr, err)
			return
		} else if errors.Is(err, syscall.ETIMEDOUT) {
			p.kill() // the command exits and leaves its I/O behind
		}
		select {
		case <-h.c.leave:
			return
		case <-time.After(time.Duration(rng.Int64N(int64(20 * time.Second)))):
		}
	}
}

// finished reports that the cluster need not wait for this host any more before it ends.
func (h *host) finished() { h.ready.Do(func() { h.c.ready.Add(1) }) }

// boot makes the host reachable, with a process that has nothing open.
func (h *host) boot() *process {
	h.boots.Lock()
	defer h.boots.Unlock()
	p := &process{h: h, net: h.c.net.Host(h.addr), stopping: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for i, name := range []string{"meta", "data"} {
		p.devs[i] = h.c.disks[i].open(filepath.Join(h.c.dir, name), p)
	}
	h.run.Store(p)
	return p
}

// mount mounts the volume, which takes until a server is there.
func (p *process) mount() (*mount.Mount, error) {
	c := p.h.c
	o := mount.Options{
		Device: p.devs[dataDisk].Name(), MountOptions: mount.DefaultOptions(),
		RegistryDir: filepath.Join(c.dir, cmp.Or(p.h.registry, p.h.addr.String())),
		CacheBudget: cacheSize, ItemBudget: 4 << 20,
		Log: c.log(p.h), OnStatus: func(_ string, n *mount.Node) { p.status.Store(n) }, OnFence: c.onFence,
		Stopping: p.stopping, RunDir: c.dir,
		Host: mount.Host{
			Dial: p.dial, Listen: p.net.Listen, ListenPacket: p.net.ListenPacket,
			SinceBoot: func() time.Duration { return time.Duration(time.Now().UnixNano()) },
		},
	}
	o.Host.Open = func(path string, _ block.OpenOptions) (mount.Device, error) {
		if path == p.devs[metaDisk].Name() {
			return p.devs[metaDisk], nil
		}
		return p.devs[dataDisk], nil
	}
	o.QuorumHeartbeatMS = cmp.Or(c.heartbeat, o.QuorumHeartbeatMS)
	o.MetadevPath, o.QuorumSlot = p.devs[metaDisk].Name(), p.h.slot
	if p.h.adjust != nil {
		p.h.adjust(&o)
	}
	m, err := mount.Open(p.ctx, o)
	if err == nil {
		p.m.Store(m)
	}
	return m, err
}

// use works on the volume until the mount is killed or may leave.
func (h *host) use(p *process, m *mount.Mount, rng *rand.Rand) {
	done := make(chan struct{})
	if err := m.Status().Find("sysfs/srch/compact_delay_ms").Write([]byte("1000")); err != nil {
		h.c.errorf("let search files be compacted often: %v", err)
	}
	defer func() {
		counters := m.Counters()
		h.c.replayed.Add(counters["server_replayed_records"])
		h.c.merges.Add(counters["log_merge_complete"])
		h.c.compactions.Add(counters["srch_compact_flush"])
	}()
	h.c.busy.Add(1)
	go func() {
		defer close(done)
		defer h.c.busy.Add(-1)
		var wg sync.WaitGroup
		defer wg.Wait()
		if h.c.synced != nil {
			wg.Go(func() { h.serve(p, m.Volume()) })
		}
		h.work(p, m.Volume(), rng)
	}()
	select {
	case <-p.ctx.Done():
	case <-m.Fenced():
		p.kill()
	case <-h.c.leave:
		select {
		case <-p.ctx.Done():
		case <-done:
		}
	}
	if p.ctx.Err() != nil {
		m.Abort()
		<-done
		return
	}
	h.finished()
	for h.c.ready.Load() < int64(len(h.c.hosts)) && p.ctx.Err() == nil { // they need a majority to finish
		time.Sleep(10 * time.Millisecond)
	}
	if err := m.Close(p.ctx); err != nil && !h.c.t.Failed() {
		h.c.errorf("host %s: unmount: %v", h.addr, err)
	}
}

// kill ends a process: nothing of it reaches a disk or a peer any more. Its disks wait meanwhile,
// because a member that sees its socket fail would still record its end.
func (p *process) kill() {
	for _, d := range p.devs {
		d.life.Lock()
	}
	p.net.KillWith(p.cancel)
	for _, d := range p.devs {
		d.Kill()
		d.life.Unlock()
	}
	for _, d := range p.devs {
		d.unlock()
	}
}
