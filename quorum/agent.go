// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/stats"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// Server is what a leader runs. Its methods return at once and are called by
// one goroutine. State is Starting when Start has returned, and Stopping or Down
// when Stop has. Down means that all I/O of the server ended. The server calls
// [Agent.Kick] after each later change of its state.
type Server interface {
	Start(term format.Term)
	Stop()
	State() State
}

// Options of an agent. Dev, Super, Rid and Server are required.
type Options struct {
	Dev   block.Device  // the metadata device; not closed
	Super *format.Super // the super block at mount time; Start copies it
	Slot  int
	Rid   format.Rid
	// HeartbeatTimeout is how long a follower waits for its leader; asked each
	// time. Nil: 10 s.
	HeartbeatTimeout func() time.Duration
	// Conn is the socket, owned by the agent from here on. Nil: bind the slot's
	// address.
	Conn   net.PacketConn
	Server Server
	// Dead reports whether a mount is proven to be dead; then its slot does not
	// delay the first election. May be nil.
	Dead func(format.Rid) bool
	// OnHeartbeat is called for each heartbeat of another member. It must not block.
	// May be nil.
	OnHeartbeat func(term format.Term)
	// OnResignation is called when another member says that its leadership of a term is over.
	// It must not block. May be nil.
	OnResignation func(slot int, term format.Term)
	Rand          *rand.Rand // spreads the election timeouts; nil: seeded by the system
	Log           *slog.Logger

	// Keys, if set, decides whether datagrams carry a MAC. SinceBoot is then required: a clock that
	// continues when another agent takes over with the same rid.
	Keys      *clusterkey.Ring
	SinceBoot func() time.Duration

	// Slots supplies the quorum slots after a change. If it is nil, the member stops at a change.
	Slots SlotReader
	// OnConfirming tells the mount whether it is cut off. After each input it gets the number of
	// members that confirm the term, with this one, and whether the server is up. It must not
	// block. May be nil.
	OnConfirming func(members int, serves bool)
}

// Metrics are monotonic counts named as the counters of the status tree.
type Metrics struct {
	Counts
	ReadInvalidBlock, RecvError, RecvInvalid, SendHeartbeatDropped uint64
}

// serverPoll is the interval at which the agent checks the state of the server without
// a Kick.
const serverPoll = 100 * time.Millisecond

// drainGrace is how long the agent reads the socket again after its deadline, so that it
// handles datagrams first that arrived while it did not run.
const drainGrace = 2 * time.Millisecond

// stopWait bounds how long an aborted agent waits for its server.
const stopWait = 10 * time.Second

// Agent is a running quorum member.
type Agent struct {
	o     Options // Super is a copy with the present slots, for the agent's goroutine
	fsid  uint64
	addrs [format.QuorumSlots]*net.UDPAddr // nil: not present, or the own slot
	start time.Time
	rare  *stats.RateLog
	conn  net.PacketConn
	buf   [clusterkey.DatagramSize + 1]byte
	done  chan struct{}

	sending  sync.Mutex    // guards stamp, and changes of addrs
	stamp    uint64        // the stamp of the last keyed datagram that was sent
	resigned atomic.Uint64 // the term of the last RESIGNATION, until a STOP is recorded

	// Only the agent's goroutine uses these fields.
	searched   time.Duration // when findSuccessor was last called
	unrecorded []Action      // a STOP that could not be recorded: without it a later leader has this mount fenced
	senders    [format.QuorumSlots]sender

	aborted atomic.Bool
	closing atomic.Bool
	leader  atomic.Bool

	readInvalid, recvError, recvInvalid, hbDropped atomic.Uint64

	mu     sync.Mutex
	core   *Core // guarded by mu
	kicked bool  // guarded by mu
	hurry  bool  // guarded by mu
	err    error // guarded by mu
}

// Start validates the slots, binds the socket, records BEGIN and starts the
// agent. It blocks for I/O. Errors: EINVAL for a bad configuration, that of the
// bind, or that of the slot's block.
func Start(ctx context.Context, o Options) (*Agent, error) {
	if err := Validate(&o.Super.Quorum, o.Slot); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("quorum: start: %w", err)
	}
	if o.Rand == nil {
		o.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	o.Super = new(*o.Super)
	a := &Agent{
		o: o, fsid: o.Super.Hdr.Fsid, start: time.Now(), rare: stats.NewRateLog(o.Log),
		done: make(chan struct{}),
	}
	if err := a.open(); err != nil {
		return nil, err
	}
	go a.electionLoop()
	return a, nil
}

// open takes the socket and writes the first record.
func (a *Agent) open() error {
	a.setAddrs()
	a.conn = a.o.Conn
	if a.conn == nil {
		ap, _ := SlotAddr(&a.o.Super.Quorum, a.o.Slot)
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(ap))
		if err != nil {
			return fmt.Errorf("quorum: bind the address of slot %d: %w", a.o.Slot, err)
		}
		a.conn = conn
	}
	if err := a.begin(); err != nil {
		return errors.Join(err, a.conn.Close())
	}
	return nil
}

// begin records BEGIN. From then on an older mount of the slot does not write the block
// any more. If that mount has recorded a greater term meanwhile, or the block could not
// be read before, begin starts again with that term: an ELECT of a smaller term would hide
// the older one.
func (a *Agent) begin() error {
	for {
		a.newCore()
		if err := a.perform(); err != nil {
			return err
		}
		qb, err := ReadSlot(a.o.Dev, a.fsid, a.o.Slot)
		if err != nil {
			return err
		}
		if lastTerm(&qb) <= a.term() {
			return nil
		}
	}
}

func (a *Agent) newCore() {
	term, seen, invalid := startState(a.o.Dev, a.o.Super, a.o.Slot, a.o.Dead)
	a.readInvalid.Add(uint64(invalid))
	cfg := Config{Slot: a.o.Slot, Term: term, ServerSeen: seen, HeartbeatTimeout: a.o.HeartbeatTimeout, Rand: a.o.Rand}
	cfg.Present = a.present()
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.core
	if old != nil {
		cfg.Term = max(cfg.Term, old.term) // the record of the old term may not have reached the device
	}
	a.core = NewCore(a.now(), cfg)
	if old != nil {
		a.core.counts = old.counts
	}
}

// Close stops the server if it runs and waits for it, resigns, records STOP and
// END, and releases the socket. It returns the error that ended the agent
// early, if one did. It may be called again.
func (a *Agent) Close() error {
	a.closing.Store(true)
	a.wake()
	<-a.done
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.err
}

// Abort ends the agent for a forced unmount: it sends no message and writes no record any
// more. It waits for the server to be down, at most 10 s.
func (a *Agent) Abort() {
	a.aborted.Store(true)
	a.wake()
	<-a.done
}

// Done is closed when the agent has stopped, for whatever reason.
func (a *Agent) Done() <-chan struct{} { return a.done }

// Kick makes the agent check the state of its server at once.
func (a *Agent) Kick() { a.wake() }

// Hurry is called when the leader that the agent follows is known to be dead. The agent
// stands for election within an election timeout, unless it learns of another leader.
func (a *Agent) Hurry() {
	a.mu.Lock()
	a.hurry = true
	a.mu.Unlock()
	a.wake()
}

// Excuse names the slots, as bits, whose members have left. Until this member next knows a leader,
// it also wins with the votes of all other slots. See
// doc/reference/protocol.md#leaving-at-shutdown.
func (a *Agent) Excuse(slots uint16) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.excused = slots
}

// KeepYielding lets one of two members that leaves the lead to the other one do so for at least a
// heartbeat timeout more, if wanted returns true. wanted is called only on such a member, and may
// block. See doc/reference/protocol.md#election-rules.
func (a *Agent) KeepYielding(wanted func() bool) {
	a.mu.Lock()
	yields := a.now() < a.core.yield
	a.mu.Unlock()
	if !yields || !wanted() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if c, now := a.core, a.now(); now < c.yield {
		c.yield = max(c.yield, now+max(c.cfg.HeartbeatTimeout(), DefaultHeartbeatTimeout))
	}
}

// Socket returns the socket, which the agent closes when it stops.
func (a *Agent) Socket() net.PacketConn { return a.conn }

// IsLeader reports whether the role is leader.
func (a *Agent) IsLeader() bool { return a.leader.Load() }

// Status returns a snapshot.
func (a *Agent) Status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.core.Status(a.now())
}

// StatusText is the content of the file quorum/status.
func (a *Agent) StatusText() string {
	s := a.Status()
	return s.Text()
}

// Metrics returns a snapshot of the counts.
func (a *Agent) Metrics() Metrics {
	return Metrics{
		Counts:           a.Status().Counts,
		ReadInvalidBlock: a.readInvalid.Load(), RecvError: a.recvError.Load(),
		RecvInvalid: a.recvInvalid.Load(), SendHeartbeatDropped: a.hbDropped.Load(),
	}
}

func (a *Agent) now() time.Duration { return time.Since(a.start) }

// wake ends the agent's wait for a message.
func (a *Agent) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.kicked = true
	_ = a.conn.SetReadDeadline(time.Unix(1, 0)) // fails only if the agent has stopped
}

// electionLoop is the agent's goroutine, started by Start and joined by Close
// and Abort.
func (a *Agent) electionLoop() {
	defer close(a.done)
	err := a.run()
	if err != nil && !a.aborted.Load() {
		a.o.Log.Error("quorum member ends after an error: see scoutfs health", "slot", a.o.Slot, "err", err)
		a.mu.Lock()
		a.err = err
		a.mu.Unlock()
	}
	a.leader.Store(false)
	a.stopServer()
	_ = a.conn.Close() // nothing is buffered in a datagram socket
}

// run is the election until it is over or an error ends it.
func (a *Agent) run() error {
	for !a.aborted.Load() {
		if err := a.round(); err != nil {
			if err := a.rejoin(a.giveUp(), err); err != nil {
				return err
			}
		}
		if a.isDone() {
			return nil
		}
	}
	return nil
}

// round performs the actions of each input before it takes the next one: a server that is
// starting for the core must have been started before the agent reads its state.
func (a *Agent) round() error {
	led := a.leader.Load()
	a.followSlots()
	a.input()
	a.reportMembers()
	if err := a.perform(); err != nil || a.isDone() || a.aborted.Load() {
		return err
	}
	if led && !a.leader.Load() {
		a.learnTerm()
	}
	if a.beginSearch() {
		a.findSuccessor()
	}
	if err := a.wait(); err != nil {
		a.recvError.Add(1)
		return err
	}
	return a.perform()
}

// input passes the server's state and the calls of Hurry and Close to the core.
func (a *Agent) input() {
	st := a.o.Server.State()
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.now()
	if st != a.core.server {
		a.core.ServerState(now, st)
	}
	if a.hurry {
		a.hurry = false
		a.core.Hurry(now)
	}
	if a.closing.Load() {
		a.core.Shutdown(now)
	}
	if gap, ok := a.core.Delay(); ok {
		a.o.Log.Warn("longest heartbeat delay so far: check the network and the load if it nears "+
			"quorum_heartbeat_timeout_ms", "slot", a.o.Slot, "delay", gap)
	}
}

// perform performs the actions of the core in order. It stops at a record that fails.
func (a *Agent) perform() error {
	for _, act := range a.ready() {
		if a.aborted.Load() {
			return nil
		}
		switch act.Kind {
		case ActSend:
			a.send(act)
		case ActRecord:
			if err := a.record(act); err != nil {
				if act.Event == format.QuorumStop {
					a.unrecorded = []Action{act}
				}
				return err
			}
		case ActStart:
			a.rare.Info("elected", "elected leader, starting the server", "slot", a.o.Slot, "term", act.Term)
			a.o.Server.Start(act.Term)
		case ActStop:
			a.o.Server.Stop()
		}
	}
	return nil
}

// learnTerm reads the greatest term from the device after a leadership: a partitioned
// member may have recorded many terms, and a server of a smaller one does not start.
func (a *Agent) learnTerm() {
	var term format.Term
	for _, qb := range a.findSuccessor() {
		term = max(term, lastTerm(&qb))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.Learn(a.now(), term)
}

// beginSearch reports whether this member is a leader that receives messages of too few
// members, and has to search the device for a successor. It does so once a second at most.
func (a *Agent) beginSearch() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.now()
	if now-a.searched < presentInterval || !a.core.Alone(now) {
		return false
	}
	a.searched = now
	return true
}

// findSuccessor searches the device for the successor of a leader that may be partitioned.
// If there is one, the leader stops by itself and need not be fenced. If there is none it
// continues: the other members may be dead, and the volume needs a server. findSuccessor
// returns the blocks that it has read, by slot.
func (a *Agent) findSuccessor() map[int]format.QuorumBlock {
	blocks, _ := slotsAtOnce(a.o.Dev, a.o.Super, a.o.Slot) // unreadable blocks are ignored
	var term format.Term
	serves := false
	for _, qb := range blocks {
		if t := qb.Events[format.QuorumElect].Term; t > term {
			term, serves = t, advertises(&qb)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.Follow(a.now(), term, serves)
	return blocks
}

func (a *Agent) ready() []Action {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leader.Store(a.core.role == RoleLeader)
	return a.core.Ready().Actions
}

func (a *Agent) isDone() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.core.done
}

// record writes an event to the own block. A member does not stand for election if the
// volume has other slots than it knows.
func (a *Agent) record(act Action) error {
	if act.Event == format.QuorumElect || act.Event == format.QuorumTerm {
		if err := checkConfig(a.o.Dev, a.o.Super); err != nil {
			return err
		}
	}
	err := writeEvent(a.o.Dev, a.fsid, a.o.Slot, act.Event, a.o.Rid, act.Term, a.now(), a.o.Keys)
	if err == nil && act.Event == format.QuorumStop {
		a.resigned.Store(0)
	}
	return err
}

// stopServer stops the server in any state and waits until it is down, in an aborted mount
// for stopWait at most.
func (a *Agent) stopServer() {
	if st := a.o.Server.State(); st == Starting || st == Up {
		a.o.Server.Stop()
	}
	for began := time.Now(); a.o.Server.State() != Down; time.Sleep(time.Millisecond) {
		if a.aborted.Load() && time.Since(began) > stopWait {
			return
		}
	}
}

// wait reads one message, or lets time pass until the deadline, a kick, or a
// poll of the server's state.
func (a *Agent) wait() error {
	deadline, listen := a.listen()
	if listen {
		m, got, err := a.receive()
		if err != nil || got == message {
			a.step(m, got)
			return err
		}
	}
	if a.now() < deadline {
		return nil
	}
	if !a.leader.Load() {
		m, got, err := a.drain()
		if err != nil || got != silence {
			a.step(m, got)
			return err
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.Tick(a.now())
	return nil
}

// listen sets the time until which the socket is read, and returns the core's
// deadline. ok is false if the agent was kicked meanwhile.
func (a *Agent) listen() (deadline time.Duration, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	deadline = a.core.due
	if a.kicked {
		a.kicked = false
		return deadline, false
	}
	until := deadline
	if a.core.server != Down || a.core.closing {
		until = min(until, a.now()+serverPoll)
	}
	_ = a.conn.SetReadDeadline(a.start.Add(until)) // a closed socket shows in the read
	return deadline, true
}

// drain reads the datagrams that were in the socket when the deadline passed. It returns
// silence only if a read found none in time: a read that was delayed, or ended by a kick,
// proves nothing. Only then the deadline counts.
func (a *Agent) drain() (Msg, received, error) {
	for range 100 {
		began := a.now()
		a.mu.Lock()
		_ = a.conn.SetReadDeadline(time.Now().Add(drainGrace)) // a closed socket shows in the read
		a.mu.Unlock()
		m, got, err := a.receive()
		if err != nil || got == message {
			return m, got, err
		}
		if a.wasKicked() {
			return m, junk, nil
		}
		if got == silence && a.now()-began < 5*drainGrace {
			return m, silence, nil
		}
	}
	return Msg{}, silence, nil
}

func (a *Agent) wasKicked() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.kicked
}

func (a *Agent) step(m Msg, got received) {
	if got != message {
		return
	}
	if m.Type == format.QuorumMsgHeartbeat && a.o.OnHeartbeat != nil {
		a.o.OnHeartbeat(m.Term)
	}
	if m.Type == format.QuorumMsgResignation && a.o.OnResignation != nil {
		a.o.OnResignation(m.From, m.Term)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.core.Step(a.now(), m)
}
