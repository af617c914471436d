// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Timers of the election. See doc/reference/protocol.md#constants.
const (
	HeartbeatInterval       = 100 * time.Millisecond
	ElectionTimeout         = 250 * time.Millisecond // plus up to electionSpread
	electionSpread          = 100                    // milliseconds
	DefaultHeartbeatTimeout = 10 * time.Second
	presentInterval         = time.Second
	// pairWait is how long one of two members waits for the other's response before it
	// stands. It is a part of the election timeout.
	pairWait = HeartbeatInterval
	// A member whose server failed waits before it stands again. The wait doubles each time, up
	// to maxBackoff. It starts at minBackoff again after a server that ran for maxBackoff.
	minBackoff = time.Second
	maxBackoff = DefaultHeartbeatTimeout
)

// yieldTime is how long one of two partitioned members leaves the lead to the other one. That
// is enough for the other one's server to stop waiting for this mount and have it fenced.
var yieldTime = syncs.Scaled(65 * time.Second)

// Types of datagrams that only members of this implementation know. The original
// drops them.
const (
	// msgPresent reports that a follower is alive and has a leader. Heartbeats have no
	// response, so that without it members could not distinguish a follower from a dead
	// member.
	msgPresent = format.QuorumMsgTypes + iota
	msgAsk     // the sender has no leader: does the receiver have one?
	msgFree    // the response if the receiver has none
	msgTypes
)

// A member has a leader if it received a heartbeat less than leaderFresh ago. A message of
// a member is valid for peerFresh, and for that time the member counts as alive.
const (
	leaderFresh = 2 * HeartbeatInterval
	peerFresh   = 3 * presentInterval
)

// maxTermStep bounds how far one datagram may raise the term. The terms of members differ
// when one of them stood for election alone, by a few terms a second. A greater step is
// damage, and would use up the terms for ever.
const maxTermStep = 1 << 32

// Role is what a member is at the moment.
type Role uint8

// The roles, with the numbers that the status file shows.
const (
	RoleFollower Role = iota
	RoleCandidate
	RoleLeader
)

// String names the role as the status file does.
func (r Role) String() string {
	if r <= RoleLeader {
		return [...]string{"follower", "candidate", "leader"}[r]
	}
	return "unknown"
}

// State is what the server of this mount does.
type State uint8

// The states of a server, in the order in which it goes through them.
const (
	Down State = iota
	Starting
	Up
	Stopping
	Stuck // it is to stop, but a device does not complete its I/O, so it can still write
)

// String names the state.
func (s State) String() string {
	if s <= Stuck {
		return [...]string{"down", "starting", "up", "stopping", "stuck"}[s]
	}
	return "unknown"
}

// Msg is a datagram without its envelope. Type is format.QuorumMsgRequestVote
// and so on.
type Msg struct {
	Type uint8
	From int // the sender's slot
	Term format.Term
}

// ActionKind is the kind of an [Action].
type ActionKind uint8

// The actions that the shell performs for the core.
const (
	ActSend   ActionKind = iota // send Type with Term to slot To, or to all other slots
	ActRecord                   // write Event with Term into the own block
	ActStart                    // start the server for Term, do not wait
	ActStop                     // stop the server, do not wait
)

// ToAll as an action's To means every other present slot.
const ToAll = -1

// Action is one thing to do.
type Action struct {
	Kind  ActionKind
	Type  uint8 // ActSend
	To    int   // ActSend: a slot, or ToAll
	Event int   // ActRecord: format.QuorumBegin ...
	Term  format.Term
}

// String is one line of an election's transcript.
func (a Action) String() string {
	switch a.Kind {
	case ActSend:
		to := "all"
		if a.To != ToAll {
			to = fmt.Sprint(a.To)
		}
		return fmt.Sprintf("send %s to %s term %d", msgNames[a.Type], to, a.Term)
	case ActRecord:
		return fmt.Sprintf("record %s term %d", eventNames[a.Event], a.Term)
	case ActStart:
		return fmt.Sprintf("start server term %d", a.Term)
	}
	return "stop server"
}

var (
	msgNames   = [...]string{"REQUEST_VOTE", "VOTE", "HEARTBEAT", "RESIGNATION", "PRESENT", "ASK", "FREE"}
	eventNames = [format.QuorumEvents]string{"BEGIN", "TERM", "ELECT", "FENCE", "STOP", "END"}
)

// Config describes one member to [NewCore].
type Config struct {
	Slot    int                      // the own slot
	Present [format.QuorumSlots]bool // slots that have an address
	Term    format.Term              // greatest term found on the device
	// ServerSeen reports whether another slot advertises a running server: the first
	// deadline is then a whole heartbeat timeout.
	ServerSeen bool
	// HeartbeatTimeout is called each time such a deadline is set.
	// Nil: DefaultHeartbeatTimeout.
	HeartbeatTimeout func() time.Duration
	// Rand spreads the election timeouts. It is used by the core only.
	Rand *rand.Rand
}

// Ready is what has to be done after an input, in the order of Actions. A
// record that fails ends the agent; no later action may be done then.
type Ready struct {
	Actions  []Action
	Deadline time.Duration // when to call Tick at the latest
	Done     bool          // Shutdown is complete: the agent may end
}

// Core is the election of one member. It is deterministic and does no I/O. Its
// methods must not run at the same time. After each of Step, Tick, ServerState
// and Shutdown the caller performs the actions of Ready.
type Core struct {
	cfg    Config
	needed int  // votes
	pair   bool // there are two members: each can win alone, so they must not both stand
	ballot
	began        time.Duration
	due          time.Duration
	heard        time.Duration // the last heartbeat of a leader that did not resign
	free         uint16        // slots that responded to msgAsk, and the own one; 0: msgAsk was not sent
	elected      time.Duration
	backoff      time.Duration // wait after the last server that failed
	backoffUntil time.Duration // this member does not stand before
	yield        time.Duration // like backoffUntil, but a message of the other member resets it to 0
	lastEvent    int
	excused      uint16 // see [Agent.Excuse]
	extended     uint16 // slots that have sent a type that the original does not know

	sent, recv [format.QuorumSlots]peerMsg
	seen       [format.QuorumSlots]peerMsg // the last message of any type from each slot
	present    time.Duration               // when to send the next msgPresent
	delays     delays
	counts     Counts
	out        []Action
}

// ballot is the state that safety depends on. The state that only affects timing is
// separate, so that tests can visit every state of the ballot.
type ballot struct {
	role    Role
	term    format.Term
	voteFor int         // -1 none
	votedIn format.Term // no vote is given in this or an earlier term
	bits    uint16      // slots that voted for us, while CANDIDATE

	server    State
	startTerm format.Term // the term for which the server was started, or 0
	fenced    bool        // FENCE was recorded in this leadership
	closing   bool
	done      bool
}

// Counts are monotonic numbers of election events, named as the counters of
// the status tree.
type Counts struct {
	CandidateServerStopping, Elected                      uint64
	RecvHeartbeat, RecvResignation, RecvVote              uint64
	SendHeartbeat, SendResignation, SendRequest, SendVote uint64
	ServerShutdown, TermFollower                          uint64
}

// VotesNeeded is how many votes win an election of a volume with so many slots.
// See doc/reference/protocol.md#quorum-slots.
func VotesNeeded(present int) int {
	if present < 3 {
		return 1
	}
	return present/2 + 1
}

// NewCore returns a FOLLOWER whose first action is the BEGIN record.
// A restarted member never votes in its starting term, because it may have done so before.
func NewCore(now time.Duration, cfg Config) *Core {
	if cfg.HeartbeatTimeout == nil {
		cfg.HeartbeatTimeout = func() time.Duration { return DefaultHeartbeatTimeout }
	}
	c := &Core{
		cfg:  cfg,
		term: cfg.Term, votedIn: cfg.Term, voteFor: -1, began: now, heard: now - leaderFresh,
	}
	present := c.setSlots(cfg.Present)
	switch {
	case cfg.ServerSeen:
		c.due = now + cfg.HeartbeatTimeout()
		if c.pair {
			c.yield = c.due // see [Agent.KeepYielding]
		}
	case present == 1:
		c.due = now // there is no other member
	default:
		c.due = now + c.electionTimeout()
	}
	c.record(format.QuorumBegin, c.term)
	return c
}

// Step handles a message with a valid envelope. It never ends the wait of a follower for
// its leader: messages that are still in the socket come first.
func (c *Core) Step(now time.Duration, m Msg) {
	c.note(now, m)
	if m.Type == msgAsk && c.role != RoleLeader && now-c.heard >= leaderFresh && !c.closing && c.giveWay(now, m.From) {
		defer c.send(now, msgFree, m.From, max(c.term, m.Term))
	}
	if m.Term < c.term {
		c.advance(now, nil)
		return
	}
	if m.Term > c.term {
		c.adoptTerm(now, m)
	}
	switch m.Type {
	case format.QuorumMsgHeartbeat:
		c.heartbeat(now, m.From)
	case format.QuorumMsgResignation:
		if c.role == RoleFollower {
			c.due, c.heard = now+c.electionTimeout(), now-leaderFresh
		}
	case msgFree:
		if c.free != 0 && c.role != RoleLeader && !c.closing {
			c.free |= 1 << m.From
			c.standIfFree(now)
		}
	}
	c.advance(now, &m)
}

// Tick handles deadlines. The socket must be empty, or a queued heartbeat would come too
// late.
func (c *Core) Tick(now time.Duration) {
	if c.role != RoleLeader && !c.closing && now >= c.due {
		c.campaign(now)
	}
	c.advance(now, nil)
}

// campaign asks the other members whether they have a leader, and stands for election if
// enough have none. Of two members, one that does not respond counts as having none: it is
// dead, partitioned, or runs the original.
func (c *Core) campaign(now time.Duration) {
	if until := max(c.backoffUntil, c.yield); now < until {
		c.due = until
		return
	}
	silent := c.pair && c.free != 0
	c.due = now + c.electionTimeout()
	if c.pair {
		c.due = now + pairWait
	}
	c.free = 1 << c.cfg.Slot
	if silent {
		c.stand(now)
	} else if !c.standIfFree(now) {
		c.send(now, msgAsk, ToAll, c.term)
	}
}

// giveWay reports whether this member lets slot stand for election. If there are only two
// members, this one then waits for an election timeout. When both ask, the lower slot stands
// first.
func (c *Core) giveWay(now time.Duration, slot int) bool {
	if !c.pair {
		return true
	}
	if c.free != 0 && c.cfg.Slot < slot {
		return false
	}
	c.free, c.due = 0, max(c.due, now+c.electionTimeout())
	return true
}

// ServerState handles a change of the server's state.
func (c *Core) ServerState(now time.Duration, st State) {
	c.server = st
	c.advance(now, nil)
}

// Learn adopts a greater term that was found on the device. With a smaller term the member
// could win an election, but its server must not start.
func (c *Core) Learn(now time.Duration, term format.Term) {
	if term > c.term && !c.closing {
		c.backoffUntil = 0 // the server was right not to start
		c.adoptTerm(now, Msg{Type: format.QuorumMsgRequestVote, Term: term})
		c.advance(now, nil)
	}
}

// Follow makes a partitioned leader follow its successor, which was found on the device, as
// if it had received its heartbeat. serves reports whether the successor's server runs. Then
// one of two members yields for a while, or they would replace each other again and again.
func (c *Core) Follow(now time.Duration, term format.Term, serves bool) {
	if term > c.term && !c.closing {
		if c.pair && serves {
			c.yield = now + yieldTime
		}
		c.adoptTerm(now, Msg{Type: format.QuorumMsgHeartbeat, Term: term})
		c.advance(now, nil)
	}
}

// Hurry makes a follower stop waiting for a leader that is known to be dead. It
// stands at once, but for the time that keeps several of them apart.
func (c *Core) Hurry(now time.Duration) {
	if c.role == RoleFollower {
		c.yield = 0
		c.due, c.heard = min(c.due, now+c.electionTimeout()-ElectionTimeout), now-leaderFresh
	}
}

// Alone reports whether this member is a leader that receives messages of too few members
// for a majority. It may be partitioned and have been replaced, or the members may be dead;
// only the device shows which.
func (c *Core) Alone(now time.Duration) bool {
	present, lives := 0, 1
	for slot, p := range c.cfg.Present {
		if p {
			present++
		}
		if m := c.seen[slot]; m.Term != 0 && now-m.At < peerFresh {
			lives++
		}
	}
	return c.role == RoleLeader && lives < present/2+1
}

// Shutdown ends the member: it stops the server if one runs, and when that is
// down resigns and records STOP and END. It may be called repeatedly.
func (c *Core) Shutdown(now time.Duration) {
	c.closing = true
	c.advance(now, nil)
}

// Ready returns the pending actions and removes them. The caller owns the slice.
func (c *Core) Ready() Ready {
	r := Ready{Actions: c.out, Deadline: c.due, Done: c.done}
	c.out = nil
	return r
}

// adoptTerm adopts the greater term of a message. If that shows that there is a leader, the
// member waits for it for a heartbeat timeout.
// See doc/reference/protocol.md#election-rules.
func (c *Core) adoptTerm(now time.Duration, m Msg) {
	c.become(RoleFollower)
	c.term = m.Term
	c.voteFor, c.bits = -1, 0
	if m.Type == format.QuorumMsgHeartbeat || m.Type == msgPresent {
		c.due = now + c.cfg.HeartbeatTimeout()
	} else {
		c.due = now + c.electionTimeout()
	}
	c.counts.TermFollower++
	c.record(format.QuorumTerm, c.term)
}

// heartbeat handles a heartbeat of the own term. A leader that remains one keeps its own
// sending deadline: if there are two leaders of one term, both must send.
func (c *Core) heartbeat(now time.Duration, from int) {
	if c.role == RoleLeader {
		if c.pair {
			c.breakTie(now, from)
		}
		return
	}
	c.become(RoleFollower) // a candidate has lost
	c.bits = 0
	c.due, c.heard, c.free, c.excused = now+c.cfg.HeartbeatTimeout(), now, 0, 0
	c.delays.beat(now)
	if now >= c.present {
		c.present = now + presentInterval
		c.send(now, msgPresent, ToAll, c.term)
	}
}

// breakTie ends a term that both of two members have won, or one would have the other fenced.
// Neither keeps the term: mounts identify a server by its term, and may have greeted either
// one. The greater TERM precedes STOP, so a server that waits for that STOP does not start. The
// higher slot leaves the next election to the lower one.
func (c *Core) breakTie(now time.Duration, rival int) {
	c.adoptTerm(now, Msg{Type: format.QuorumMsgRequestVote, Term: c.term + 1})
	if rival < c.cfg.Slot {
		c.due = now + c.cfg.HeartbeatTimeout()
	}
}

// standIfFree stands for election if enough members have no leader. A member that cannot win
// must not raise the term: after a partition it would depose a healthy leader. Members that
// run the original do not respond to msgAsk, but they stand for election when they lose their
// leader, so their messages count as well.
func (c *Core) standIfFree(now time.Duration) bool {
	free, enough := c.free, c.needed
	if c.pair {
		enough = 2
	}
	for slot, m := range c.recv {
		if !c.pair && m.Term != 0 && m.Type != format.QuorumMsgHeartbeat && now-m.At < peerFresh {
			free |= 1 << slot
		}
	}
	if bits.OnesCount16(free) < enough && !c.isUnanimous(free) {
		return false
	}
	c.stand(now)
	return true
}

// isUnanimous reports whether the set of slots has all that are not excused.
func (c *Core) isUnanimous(slots uint16) bool {
	for slot, present := range c.cfg.Present {
		if present && (slots|c.excused)&(1<<slot) == 0 {
			return false
		}
	}
	return true
}

// stand makes the member a candidate of the next term. The term is recorded
// before the member requests votes. See doc/reference/protocol.md#election-rules.
func (c *Core) stand(now time.Duration) {
	c.due, c.free = now+c.electionTimeout(), 0
	if c.server != Down {
		c.counts.CandidateServerStopping++
		return
	}
	c.become(RoleCandidate)
	c.term++
	c.votedIn = c.term
	c.voteFor, c.bits = -1, 1<<c.cfg.Slot
	c.record(format.QuorumTerm, c.term)
	c.send(now, format.QuorumMsgRequestVote, ToAll, c.term)
}

// advance makes the transitions that the state allows. Every input ends with it. m is its
// message, or nil. See doc/reference/protocol.md#election-rules.
func (c *Core) advance(now time.Duration, m *Msg) {
	if c.done {
		return
	}
	if m != nil && m.Type == format.QuorumMsgVote && c.role == RoleCandidate {
		c.bits |= 1 << m.From
	}
	if c.role == RoleCandidate && (bits.OnesCount16(c.bits) >= c.needed || c.isUnanimous(c.bits)) && !c.closing {
		c.lead(now)
	}
	if c.role == RoleLeader && c.server == Up && !c.fenced && !c.closing {
		c.fenced = true
		c.record(format.QuorumFence, c.term)
	}
	mayServe := c.role == RoleLeader && c.term == c.startTerm && !c.closing
	if !mayServe && (c.server == Starting || c.server == Up) {
		c.server = Stopping
		c.counts.ServerShutdown++
		c.out = append(c.out, Action{Kind: ActStop})
	}
	if c.startTerm > 0 && c.server == Down {
		c.resign(now)
	}
	if c.role == RoleLeader && c.server == Stuck {
		c.abdicate(now)
	}
	if c.role == RoleLeader && now >= c.due {
		c.beat(now)
	}
	if m != nil && m.Type == format.QuorumMsgRequestVote && c.role == RoleFollower && c.votedIn < c.term && !c.closing {
		c.votedIn, c.voteFor = c.term, m.From
		c.send(now, format.QuorumMsgVote, m.From, c.term)
	}
	if c.closing && c.server == Down {
		c.done = true
		c.record(format.QuorumEnd, c.term)
	}
}

// lead makes the winner the leader: ELECT is durable before the server starts.
func (c *Core) lead(now time.Duration) {
	c.become(RoleLeader)
	c.fenced, c.voteFor, c.bits, c.elected, c.excused = false, -1, 0, now, 0
	c.counts.Elected++
	c.beat(now)
	c.record(format.QuorumElect, c.term)
	c.startTerm, c.server = c.term, Starting
	c.out = append(c.out, Action{Kind: ActStart, Term: c.term})
}

// resign records STOP after the server has ended all its I/O.
func (c *Core) resign(now time.Duration) {
	if c.role == RoleLeader {
		c.abdicate(now)
	}
	c.record(format.QuorumStop, c.startTerm)
	c.startTerm = 0
}

// abdicate lets the other members elect a leader. Without STOP the next one has this mount fenced.
func (c *Core) abdicate(now time.Duration) {
	c.become(RoleFollower)
	c.bits = 0
	c.due = now + c.electionTimeout()
	c.backOff(now)
	c.send(now, format.QuorumMsgResignation, ToAll, c.term)
}

// backOff delays the next election of this member after its server failed, so that another
// member can lead: the cause may be this host.
func (c *Core) backOff(now time.Duration) {
	if now-c.elected >= maxBackoff {
		c.backoff = 0
	}
	c.backoff = min(max(2*c.backoff, minBackoff), maxBackoff)
	c.backoffUntil = now + c.backoff
}

// beat sends a heartbeat to all and sets the time of the next.
func (c *Core) beat(now time.Duration) {
	c.due = now + HeartbeatInterval
	c.delays.beat(now)
	c.send(now, format.QuorumMsgHeartbeat, ToAll, c.term)
}

// become changes the role and resets the delays, which are measured for each role.
func (c *Core) become(r Role) {
	if c.role != r {
		c.delays = delays{}
	}
	c.role = r
}

func (c *Core) electionTimeout() time.Duration {
	t := ElectionTimeout + time.Duration(c.cfg.Rand.IntN(electionSpread))*time.Millisecond
	if c.pair {
		t -= pairWait
	}
	return t
}

func (c *Core) record(event int, term format.Term) {
	c.lastEvent = event
	c.out = append(c.out, Action{Kind: ActRecord, Event: event, Term: term})
}

func (c *Core) send(now time.Duration, typ uint8, to int, term format.Term) {
	for slot, present := range c.cfg.Present {
		if present && slot != c.cfg.Slot && (to == ToAll || to == slot) && typ < msgPresent {
			c.sent[slot] = peerMsg{Term: term, Type: typ, At: now}
		}
	}
	switch typ {
	case format.QuorumMsgHeartbeat:
		c.counts.SendHeartbeat++
	case format.QuorumMsgResignation:
		c.counts.SendResignation++
	case format.QuorumMsgRequestVote:
		c.counts.SendRequest++
	case format.QuorumMsgVote:
		c.counts.SendVote++
	}
	c.out = append(c.out, Action{Kind: ActSend, Type: typ, To: to, Term: term})
}

// note records a received message. It ends yield, because the members are connected again.
func (c *Core) note(now time.Duration, m Msg) {
	c.seen[m.From] = peerMsg{Term: m.Term, Type: m.Type, At: now}
	if c.yield != 0 {
		c.yield, c.due = 0, min(c.due, now+c.cfg.HeartbeatTimeout())
	}
	if m.Type < msgPresent {
		c.recv[m.From] = c.seen[m.From]
	} else {
		c.extended |= 1 << m.From
	}
	switch m.Type {
	case format.QuorumMsgHeartbeat:
		c.counts.RecvHeartbeat++
	case format.QuorumMsgResignation:
		c.counts.RecvResignation++
	case format.QuorumMsgVote:
		c.counts.RecvVote++
	}
}
