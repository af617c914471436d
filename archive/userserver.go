// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
	"scoutfs/base/syncs"
	"scoutfs/client"
	"scoutfs/format"
)

// Limits for ordinary users. See doc/design/security.md#resources.
const (
	userBatch = 256 // files of one message
	// A user's requests have at most so many files and objects in the queue.
	maxUserFiles, maxUserObjects = 1_000_000, 5000
	// The agent works on so many messages at once.
	userSlots, spareUserSlots = 2, 16
)

// What a command asks of an agent.
const (
	opList    = "list"
	opAdd     = "add" // adds files to the plan of the connection
	opPlan    = "plan"
	opSubmit  = "submit"
	opLeft    = "left"
	opCancel  = "cancel"
	opTop     = "top"
	opRelease = "release"
	// A dry run is an operation of its own, so that no agent can take it for a release.
	opPreview = "preview-release"

	opManifest  = "manifest"
	opAddCopies = "add-copies" // adds files to those that opCopy copies
	opCopy      = "copy"       // is the last operation of its connection
)

var errAgentLost = errors.New("the archive agent cannot use its state directory: tell the administrator")

// userRequest is a message of a command.
type userRequest struct {
	Op      string
	Files   []userFile    `json:",omitempty"`
	Request string        `json:",omitempty"`
	Search  *users.Search `json:",omitempty"`

	WantsProgress bool `json:",omitempty"`
}

type userFile struct {
	Ino   format.Ino
	Proof string `json:",omitempty"` // an owner needs none to release
}

// userReply is a message of an agent. The first one has the challenge.
type userReply struct {
	Error     string                     `json:",omitempty"`
	Challenge string                     `json:",omitempty"`
	Files     map[format.Ino]*FileStatus `json:",omitempty"` // the statuses have no paths
	Failures  map[format.Ino]string      `json:",omitempty"`
	Plan      Plan                       `json:",omitzero"`
	Report    Report                     `json:",omitzero"`
	Unchecked int64                      `json:",omitempty"` // see [Preview]
	Backoff   time.Duration              `json:",omitempty"` // see [state.Queue.Backoff]
	Progress  map[string]activity.Amount `json:",omitempty"` // keyed by worker
	Activity  *Activity                  `json:",omitempty"`
}

// userServer is the part of an agent that serves the commands of ordinary users.
type userServer struct {
	*agent
	maxFiles, maxObjects int64
	slots                *syncs.FairSlots
	planned              syncs.FairPool              // files of the plans of all connections
	submitting           sync.Map                    // an env.Lock for each user
	searches             map[string]*syncs.FairSlots // keyed by operation
	copySlots            *syncs.FairSlots

	positionsLock env.Lock // guards the rest
	positions     map[format.Ino]int
	positionsEnd  time.Time
}

func (g *agent) newUserServer() *userServer {
	return &userServer{
		agent: g, maxFiles: maxUserFiles, maxObjects: maxUserObjects,
		slots:   syncs.NewFairSlots(userSlots, spareUserSlots),
		planned: syncs.FairPool{Size: 8 * maxUserFiles}, positionsLock: env.NewLock(1),
		searches: map[string]*syncs.FairSlots{
			users.OpVersions: syncs.NewFairSlots(1, 0), users.OpUndelete: syncs.NewFairSlots(1, 0),
		},
		copySlots: syncs.NewFairSlots(1, spareCopySlots),
	}
}

// serveUsers starts to listen, if the agent has a real mount.
func (g *agent) serveUsers(ctx context.Context) {
	if g.listen == nil {
		return
	}
	s := g.newUserServer()
	g.loops.Go(func() {
		g.Env.Repeat(ctx, "serving the commands of users", taskPoll, func() error {
			l, err := g.listen()
			if err != nil {
				return err
			}
			return s.serve(ctx, l)
		})
	})
}

func (s *userServer) serve(ctx context.Context, l users.Listener) error {
	busy := userReply{Error: fmt.Sprintf(
		"the archive agent is busy, and serves at most %d commands of a user at once: "+
			"try again later, or give one command many paths", users.MaxOfUser)}
	return users.Serve(ctx, l, busy, func(ctx context.Context, c *users.Conn) {
		u := &userSession{userServer: s, uid: c.UID, challenge: rand.Text()[:client.ChallengeLen]}
		u.copies = make(map[format.Ino]bool)
		defer u.dropPlan()
		for err := c.Send(u.answer(ctx, nil)); err == nil && u.hasProofs; {
			var q userRequest
			if c.Receive(&q) != nil {
				return
			}
			if q.Search != nil && s.searches[q.Op] != nil {
				s.serveSearch(ctx, c, &q)
				return
			}
			if q.Op == opCopy {
				u.serveCopy(ctx, c)
				return
			}
			err = c.Send(u.answer(ctx, &q))
		}
	})
}

// userSession is one connection.
type userSession struct {
	*userServer
	uid       uint32
	challenge string
	hasProofs bool // the mount computes them
	isFlushed bool // see [userSession.flushOnce]

	copies map[format.Ino]bool // the files for opCopy
	plan   Plan
	taken  int // the files charged to userServer.planned; fewer than the plan has if that is too large
}

// answer does the work of one message, or greets if q is nil. It never waits for the command.
func (u *userSession) answer(ctx context.Context, q *userRequest) *userReply {
	defer u.slots.Acquire(u.uid)()
	r := &userReply{Files: make(map[format.Ino]*FileStatus), Failures: make(map[format.Ino]string)}
	if err := u.do(ctx, q, r); err != nil {
		return &userReply{Error: err.Error()}
	}
	return r
}

func (u *userSession) do(ctx context.Context, q *userRequest, r *userReply) (err error) {
	switch {
	case ctx.Err() != nil:
		return errors.New("the archive agent is stopping: try again when it is back")
	case u.isLost.Load():
		return errAgentLost
	case q == nil:
		// Only a mount that computes proofs may be trusted. Any other would return a stored xattr,
		// which a user can set without reading the file.
		if _, err := u.proofOf(u.Dir.Ino()); err != nil {
			return fmt.Errorf("the mount cannot tell the agent what you may read: ask the administrator "+
				"to run 'scoutfs upgrade': %w", err)
		}
		r.Challenge, u.hasProofs = u.challenge, true
		return nil
	case len(q.Files) > userBatch:
		return fmt.Errorf("a message has more than %d files: %w", userBatch, unix.EINVAL)
	}
	switch q.Op {
	case opList:
		return u.list(q, r)
	case opAdd:
		u.add(q, r)
	case opManifest:
		return u.digests(q, r)
	case opAddCopies:
		return u.addCopies(q, r)
	case opPlan:
		err = u.estimate(ctx, &u.plan)
		r.Plan = u.plan
	case opSubmit:
		r.Plan.Request, err = u.submit(ctx)
	case opLeft:
		if recall.IsRequestOf(u.uid, q.Request) {
			r.Report.Files, err = u.Recaller.FilesLeft(ctx, q.Request)
			r.Backoff = u.Queue.Backoff()
			if q.WantsProgress {
				r.Progress = u.progressOf(q.Request)
			}
		}
	case opTop:
		r.Activity, err = u.topOf(ctx, u.uid)
	case opCancel:
		defer u.forgetPositions()
		r.Report, err = recall.CancelOf(u.Env, u.Queue, u.Inodes, u.uid, q.Request)
	case opRelease, opPreview:
		return u.release(ctx, q, r)
	default:
		return fmt.Errorf("the archive agent is too old for this command: ask the administrator to restart it: %w",
			unix.EINVAL)
	}
	return err
}

func (u *userSession) proofOf(ino format.Ino) ([]byte, error) {
	return u.Env.Volume.GetXattr(ino, client.ProofXattr+u.challenge)
}

// eachReadable examines the files of a message that the user may read. All others get the same
// answer, whether they exist or not.
func (u *userSession) eachReadable(q *userRequest, d inode.Detail, r *userReply, fn func(*inode.File)) {
	var inos []format.Ino
	for _, f := range q.Files {
		if want, err := u.proofOf(f.Ino); err == nil && subtle.ConstantTimeCompare(want, []byte(f.Proof)) == 1 {
			inos = append(inos, f.Ino)
		} else {
			r.Failures[f.Ino] = "the mount does not confirm that you may read it"
		}
	}
	for f, err := range u.Inodes.Each(inos, d) {
		if err != nil {
			r.Failures[f.Ino] = err.Error()
		} else if f.Type() == unix.S_IFREG {
			fn(f)
		}
	}
}

func (u *userSession) list(q *userRequest, r *userReply) error {
	obstacles, failure := u.obstacles()
	u.eachReadable(q, inode.Whole, r, func(f *inode.File) {
		var positions map[format.Ino]int
		if f.Offline > 0 && failure == nil {
			positions, failure = u.recentPositions()
		}
		s := u.describe(f, positions, obstacles)
		s.Rule, _, _ = strings.Cut(s.Rule, " (") // its conditions can name the directories of others
		r.Files[f.Ino] = s
	})
	return failure
}

// recentPositions spends at most a tenth of the time on reading the queue.
func (s *userServer) recentPositions() (_ map[format.Ino]int, err error) {
	defer s.positionsLock.Acquire()()
	if start := time.Now(); s.positions == nil || start.After(s.positionsEnd) {
		s.positions, err = s.queuePositions()
		s.positionsEnd = time.Now().Add(max(10*time.Since(start), state.QueuePoll/4))
	}
	return s.positions, err
}

func (s *userServer) forgetPositions() {
	defer s.positionsLock.Acquire()()
	s.positions = nil
}

func (u *userSession) add(q *userRequest, r *userReply) {
	p := &u.plan
	if p.inodes == nil {
		p.inodes = recall.Batch{}
	}
	u.eachReadable(q, inode.Brief, r, func(f *inode.File) {
		if f.Offline == 0 {
			return
		}
		at := recall.BestPlace(u.Inodes, f)
		list := p.inodes[at]
		if p.Files < u.maxFiles && u.planned.Take(u.uid, 1) {
			list = append(list, f.Ino)
			u.taken++
		}
		p.inodes[at], r.Files[f.Ino] = list, &FileStatus{Offline: true}
		u.Env.Count(&p.Report, f.Size)
		p.Data = env.SumOf(p.Data, f.DataBytes())
	})
	p.Objects = int64(len(p.inodes))
}

func (u *userSession) dropPlan() {
	u.planned.Give(u.uid, u.taken)
	u.plan, u.taken = Plan{}, 0
	clear(u.copies)
}

// submit queues the plan of the connection. The same message again queues nothing.
func (u *userSession) submit(ctx context.Context) (request string, _ error) {
	defer u.dropPlan()
	lock, _ := u.submitting.LoadOrStore(u.uid, env.NewLock(1))
	defer lock.(env.Lock).Acquire()()
	jobs, err := u.Queue.All(state.RecallJob)
	if err != nil {
		return "", err
	}
	files, objects := u.plan.Files, u.plan.Objects
	for _, j := range jobs {
		if recall.IsRequestOf(u.uid, j.Group) {
			files, objects = files+j.Files, objects+j.Length()
		}
	}
	if files > u.maxFiles || objects > u.maxObjects {
		return "", fmt.Errorf("you would have %d files in %d objects in the queue, and the limits are %d and %d: "+
			"stage fewer files, or wait for your earlier requests", files, objects, u.maxFiles, u.maxObjects)
	}
	if int64(u.taken) < u.plan.Files {
		return "", errors.New("the archive agent has too many large requests at once: try again later")
	}
	defer u.forgetPositions()
	request = recall.NewRequestOf(u.uid)
	if err := u.Recaller.Submit(ctx, request, u.plan.inodes); err != nil {
		return "", err
	}
	return request, u.Env.Volume.Commit()
}

func (u *userSession) release(ctx context.Context, q *userRequest, r *userReply) (err error) {
	var inos []format.Ino
	for _, f := range q.Files {
		inos = append(inos, f.Ino)
	}
	var result env.Preview
	var failures map[format.Ino]error
	if q.Op == opPreview {
		result, failures = u.Releaser.PreviewOf(ctx, u.uid, inos)
	} else {
		result.Report, failures, err = u.Releaser.ReleaseOf(ctx, u.uid, inos)
	}
	for ino, err := range failures {
		r.Failures[ino] = err.Error()
	}
	r.Report = result.Report
	r.Unchecked = result.Unchecked
	return err
}
