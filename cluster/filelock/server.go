// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	"scoutfs/format"
)

const (
	// closingTime is how long after a close the kernel may still report that it was the last one.
	closingTime = time.Second
	// maxSearch bounds the waiting requests that one search for a deadlock looks at.
	maxSearch = 1000
	// serverLimit bounds the ranges and waiting requests of a mount that ignores its own limit.
	serverLimit = 2 * MountLimit
)

// Server has the file locks of all mounts. Its caller serializes all calls, and passes the
// requests of each mount in their order.
type Server struct {
	files      map[fileKey]*serverFile
	tickets    map[ticketKey]*request  // all requests that wait
	blocked    map[ownerKey][]*request // the requests that wait for a lock of fcntl
	mounts     map[format.Rid]*serverMount
	recovering map[format.Rid]bool // mounts that have not reported their locks yet
	early      []*request          // wait for the end of the recovery
}

type fileKey struct {
	ino   format.Ino
	flock bool
}

type ownerKey struct {
	rid format.Rid
	id  uint64
}

type ticketKey struct {
	rid    format.Rid
	ticket uint64
}

type serverMount struct {
	used   int        // ranges, delegations, and requests that wait
	seen   uint64     // grants that the mount had received when it sent its last request
	unseen []*request // the later grants, in order
}

type serverFile struct {
	holders []*serverHolder
	waiters []*request // the oldest first; none while the file is delegated

	delegations map[format.Rid]*delegation // one exclusive, or any number of shared ones
	postponed   []*request                 // wait for recalled delegations, the oldest first
}

type serverHolder struct {
	owner  ownerKey
	pid    uint32
	spans  spans
	closed time.Time // when a descriptor was last closed
}

// request is a request about one lock.
type request struct {
	ticketKey
	Lock
	verb   verb
	wanted Mode // the delegation that it asks for
	reply  func([]byte)
}

func (l *Lock) file() fileKey      { return fileKey{l.Ino, l.Flock} }
func (r *request) owner() ownerKey { return ownerKey{r.rid, r.ID} }

func (r *request) answer(v verb, locks ...Lock) {
	r.reply(message{verb: v, ticket: r.ticket, locks: locks}.encode())
}

// NewServer returns a server without locks.
func NewServer() *Server {
	return &Server{
		files: map[fileKey]*serverFile{}, tickets: map[ticketKey]*request{}, blocked: map[ownerKey][]*request{},
		mounts: map[format.Rid]*serverMount{}, recovering: map[format.Rid]bool{},
	}
}

// Handle takes a request of a mount. It calls reply once, now or from a later call of a method,
// unless it fails with EINVAL or the mount is removed. reply must not call the server.
func (s *Server) Handle(rid format.Rid, payload []byte, reply func([]byte)) error {
	m, err := decode(payload)
	if err != nil {
		return err
	}
	from := s.mounts[rid]
	if from == nil {
		from = new(serverMount)
		s.mounts[rid] = from
	}
	if m.grants-from.seen > uint64(len(from.unseen)) {
		return fmt.Errorf("filelock: the mount counts %d grants after %d: %w", m.grants, from.seen, syscall.EINVAL)
	}
	from.seen, from.unseen = m.grants, shrink(slices.Delete(from.unseen, 0, int(m.grants-from.seen)))
	r := &request{ticketKey: ticketKey{rid, m.ticket}, verb: m.verb, wanted: m.delegation, reply: reply}
	switch {
	case m.verb == set:
		r.answer(s.set(rid, m.locks))
	case m.verb == giveBack:
		r.answer(s.takeBack(rid, m.locks))
	case m.verb == watch:
		s.watch(r, m.locks[0].file())
	case m.verb == cancel:
		if w := s.tickets[r.ticketKey]; w != nil {
			s.withdraw(w)
			w.answer(cancelled)
		}
		r.answer(done)
	case m.verb >= done || s.tickets[r.ticketKey] != nil:
		return fmt.Errorf("filelock: request %d with ticket %d: %w", m.verb, m.ticket, syscall.EINVAL)
	case from.used+len(from.unseen) >= serverLimit:
		r.answer(refused)
	case len(s.recovering) > 0:
		r.Lock = m.locks[0]
		s.early = append(s.early, r)
		s.remember(r)
	default:
		r.Lock = m.locks[0]
		s.decide(r)
	}
	return nil
}

// decide answers a request, or lets it wait. As in Linux, only locks keep a request waiting, and
// earlier requests do not.
func (s *Server) decide(r *request) {
	f := s.files[r.file()]
	switch {
	case f.delegationOf(r.rid) != nil:
		r.answer(cancelled) // it has crossed the delegation, so the mount can decide
	case f.recall(r):
		f.postponed = append(f.postponed, r)
		s.remember(r)
	case !f.blocks(r):
		if r.verb != test {
			s.grant(r)
		}
		r.reply(message{verb: done, ticket: r.ticket, delegation: s.delegate(r)}.encode())
	case r.verb == try || r.verb == test:
		r.answer(conflict, f.obstacle(r))
	case r.verb == waitCheck && s.deadlocks(r):
		r.answer(deadlock)
	default:
		f.waiters = append(f.waiters, r)
		if !r.Flock {
			s.blocked[r.owner()] = append(s.blocked[r.owner()], r)
		}
		s.remember(r)
	}
}

func (h *serverHolder) blocks(r *request) bool {
	_, found := h.spans.conflict(r.Range, r.Mode)
	return found && h.owner != r.owner()
}

// blocks reports whether a lock is in the way of r. f may be nil.
func (f *serverFile) blocks(r *request) bool {
	return f != nil && slices.ContainsFunc(f.holders, func(h *serverHolder) bool { return h.blocks(r) })
}

// obstacle returns a lock that is in the way of r. It is a closing one only if all of them are.
func (f *serverFile) obstacle(r *request) (l Lock) {
	for _, h := range f.holders {
		if !h.blocks(r) {
			continue
		}
		x, _ := h.spans.conflict(r.Range, r.Mode)
		l = Lock{Ino: r.Ino, Range: x.Range, Mode: x.Mode, closing: time.Since(h.closed) < closingTime}
		if h.owner.rid == r.rid {
			l.PID = h.pid
		}
		if !l.closing {
			break
		}
	}
	return l
}

// deadlocks reports whether r would wait for an owner that waits for the owner of r, directly or
// through others.
func (s *Server) deadlocks(r *request) bool {
	seen := map[ownerKey]bool{}
	todo := []*request{r}
	for i := 0; i < min(len(todo), maxSearch); i++ {
		for _, h := range s.files[todo[i].file()].holders {
			switch {
			case !h.blocks(todo[i]):
			case h.owner == r.owner():
				return true
			case len(s.blocked[h.owner]) > 0 && !seen[h.owner]:
				seen[h.owner] = true
				todo = append(todo, s.blocked[h.owner]...)
			}
		}
	}
	return false
}

// grant records a lock. The answer has to follow before any other grant.
func (s *Server) grant(r *request) {
	s.add(r)
	s.mounts[r.rid].unseen = append(s.mounts[r.rid].unseen, r)
}

// add adds the lock of r to those of its owner, and weakens none of them.
func (s *Server) add(r *request) {
	h := s.holder(r.rid, &r.Lock)
	for _, x := range h.spans.weaker(r.Range, r.Mode) {
		s.change(h, span{Range: x.Range, Mode: r.Mode})
	}
}

// file finds or makes the record of a file.
func (s *Server) file(key fileKey) *serverFile {
	f := s.files[key]
	if f == nil {
		f = new(serverFile)
		s.files[key] = f
	}
	return f
}

// holder finds or makes the holder for a lock of a mount.
func (s *Server) holder(rid format.Rid, l *Lock) *serverHolder {
	f := s.file(l.file())
	owner := ownerKey{rid, l.ID}
	i := slices.IndexFunc(f.holders, func(h *serverHolder) bool { return h.owner == owner })
	if i < 0 {
		i, f.holders = len(f.holders), append(f.holders, &serverHolder{owner: owner, pid: l.PID})
	}
	return f.holders[i]
}

func (s *Server) change(h *serverHolder, x span) {
	before := len(h.spans)
	h.spans = h.spans.with(x)
	s.mounts[h.owner.rid].used += len(h.spans) - before
}

// set records what a mount reports. Reported locks may conflict with others: two mounts may have
// granted them while the leader had no file locks. Both owners keep them.
func (s *Server) set(rid format.Rid, locks []Lock) verb {
	result := done
	for i := range locks {
		l := &locks[i]
		if s.files[l.file()].delegationOf(rid) != nil {
			continue // it has crossed the delegation, whose return will have all locks
		}
		if !s.record(rid, l) {
			result = refused
		}
		if isLastOfFile(locks, i) {
			s.keepUnseen(rid, l.file())
			s.wake(l.file())
		}
	}
	return result
}

func isLastOfFile(locks []Lock, i int) bool {
	return i+1 == len(locks) || locks[i+1].file() != locks[i].file()
}

// record records one reported lock. It fails if the mount has too many.
func (s *Server) record(rid format.Rid, l *Lock) bool {
	h := s.holder(rid, l)
	switch {
	case l.closing:
		h.closed = time.Now()
	case s.mounts[rid].used >= serverLimit && (l.Mode != Unlocked || h.spans.isSplitBy(l.Range)):
		return false
	default:
		s.change(h, span{Range: l.Range, Mode: l.Mode})
	}
	return true
}

// keepUnseen adds the grants again that were on their way when the mount sent a report. The mount
// relies on them when they arrive.
func (s *Server) keepUnseen(rid format.Rid, key fileKey) {
	for _, r := range s.mounts[rid].unseen {
		if r.file() == key {
			s.add(r)
		}
	}
}

// wake grants the waiting requests of a file that nothing blocks any more, the oldest first.
func (s *Server) wake(key fileKey) {
	f := s.files[key]
	f.holders = shrink(slices.DeleteFunc(f.holders, func(h *serverHolder) bool { return len(h.spans) == 0 }))
	f.waiters = shrink(slices.DeleteFunc(f.waiters, func(r *request) bool {
		if f.blocks(r) {
			return false
		}
		s.forget(r)
		s.grant(r)
		r.answer(done)
		return true
	}))
	s.decidePostponed(f)
	if len(f.holders)+len(f.delegations) == 0 {
		delete(s.files, key)
	}
}

func (s *Server) remember(r *request) {
	s.tickets[r.ticketKey] = r
	s.mounts[r.rid].used++
}

// forget undoes remember, and takes r out of the search for deadlocks.
func (s *Server) forget(r *request) {
	delete(s.tickets, r.ticketKey)
	s.mounts[r.rid].used--
	if s.blocked[r.owner()] = without(s.blocked[r.owner()], r); len(s.blocked[r.owner()]) == 0 {
		delete(s.blocked, r.owner())
	}
}

// withdraw removes a request that waits.
func (s *Server) withdraw(r *request) {
	s.forget(r)
	s.early = without(s.early, r)
	if f := s.files[r.file()]; f != nil {
		f.waiters = without(f.waiters, r)
		f.postponed = without(f.postponed, r)
	}
}

func without[E comparable](list []E, e E) []E {
	if i := slices.Index(list, e); i >= 0 {
		return shrink(slices.Delete(list, i, i+1))
	}
	return list
}

// Remove releases the locks of a mount that has left or is fenced, and drops its requests.
func (s *Server) Remove(rid format.Rid) {
	for key, r := range s.tickets {
		if key.rid == rid {
			s.withdraw(r)
		}
	}
	for key, f := range s.files {
		if s.dropHolders(f, rid) || f.delegations[rid] != nil {
			delete(f.delegations, rid)
			s.wake(key)
		}
	}
	delete(s.mounts, rid)
}

// StartRecovery makes all requests for locks wait until FinishRecovery was called for each mount.
func (s *Server) StartRecovery(rids []format.Rid) {
	for _, rid := range rids {
		s.recovering[rid] = true
	}
}

// FinishRecovery says that a mount has reported all its locks, or was removed.
func (s *Server) FinishRecovery(rid format.Rid) {
	delete(s.recovering, rid)
	if len(s.recovering) > 0 {
		return
	}
	early := s.early
	s.early = nil
	for _, r := range early {
		s.forget(r)
		s.decide(r)
	}
}
