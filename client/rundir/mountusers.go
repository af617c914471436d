// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"scoutfs/base/text"
	"scoutfs/host/procfs"
)

const (
	namedUsers   = 5                      // how many users of a mount a message names
	findUsersFor = 2 * time.Second        // how long a caller waits for them
	slowLook     = 100 * time.Millisecond // how long the search waits for one process before it goes on
	maxLooks     = 64                     // limits the threads that wait for processes
)

// Users is the result of a [UserSearch] whose caller asks only once.
func Users(dev string) []string { return UsersExcept(dev, nil) }

// UsersExcept is Users without the processes that skip selects. skip may be nil, and may still be
// called after the return.
func UsersExcept(dev string, skip func(procfs.Process) bool) []string {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	return startSearch(ctx, candidates(dev, skip)).Users()
}

// UserSearch finds what keeps a file system mounted: processes that have a file or directory of it
// open, in any mount namespace; loop devices; mounts below it; and after the unmount here, one
// process of each namespace that still has it. It runs in the background, because it takes long on
// a busy host, and because a process that hangs with another file system cannot be inspected.
type UserSearch struct {
	began    time.Time
	complete chan struct{}

	mu    sync.Mutex
	users []string // guarded by mu
}

// A look inspects one candidate, and may block. It returns the name of the user, or "".
type look func() string

// SearchUsers starts a search, which ends with ctx. dev is that of mountpoint.Dev.
func SearchUsers(ctx context.Context, dev string) *UserSearch {
	return startSearch(ctx, candidates(dev, nil))
}

func startSearch(ctx context.Context, looks iter.Seq[look]) *UserSearch {
	s := &UserSearch{began: time.Now(), complete: make(chan struct{})}
	go s.run(ctx, looks)
	return s
}

// Users returns the users that were found so far. It waits until the search is complete, or has run
// for findUsersFor. The list is limited, and lacks processes that cannot be inspected.
func (s *UserSearch) Users() []string {
	select {
	case <-s.complete:
	case <-time.After(findUsersFor - time.Since(s.began)):
	}
	users := s.found()
	if len(users) >= namedUsers {
		return append(users[:namedUsers], "...")
	}
	return users
}

func (s *UserSearch) found() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.users)
}

func (s *UserSearch) add(user string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users = append(s.users, user)
}

// run takes one look after the other, but leaves the slow ones running.
func (s *UserSearch) run(ctx context.Context, looks iter.Seq[look]) {
	defer close(s.complete)
	var all sync.WaitGroup
	running := make(chan struct{}, maxLooks)
	for inspect := range looks {
		select {
		case running <- struct{}{}:
		case <-ctx.Done():
			return
		}
		done := make(chan struct{})
		all.Go(func() {
			if user := inspect(); user != "" {
				s.add(user)
			}
			<-running
			close(done)
		})
		select {
		case <-done:
		case <-time.After(slowLook):
		case <-ctx.Done():
			return
		}
		if len(s.found()) >= namedUsers {
			return
		}
	}
	all.Wait()
}

// candidates yields a look at everything that may use the file system dev.
func candidates(dev string, skip func(procfs.Process) bool) iter.Seq[look] {
	return func(yield func(look) bool) {
		own := mountNamespace()
		points := map[string][]string{own: PointsOf(dev, MountTable(procfs.Current))}
		for _, user := range slices.Concat(mountsBelow(dev), loopsBelow(points[own])) {
			if !yield(func() string { return user }) {
				return
			}
		}
		all, _ := procfs.All()
		for _, p := range all {
			ns := p.Namespace("mnt")
			if ns == "" || int(p) == os.Getpid() {
				continue
			}
			in, known := points[ns]
			if !known {
				table := MountTable(p)
				if table == nil {
					continue // it has ended, and the next process of its namespace has the table
				}
				in = PointsOf(dev, table)
				points[ns] = in
			}
			// Services have copies of all mounts, which end with the mount here.
			elsewhere := !known && len(in) > 0 && len(points[own]) == 0
			if !yield(func() string {
				if !elsewhere && !usesMount(p, dev, in) || skip != nil && skip(p) {
					return ""
				}
				return userName(p, ns != own)
			}) {
				return
			}
		}
	}
}

func userName(p procfs.Process, otherNamespace bool) string {
	name, _ := p.Name()
	user := fmt.Sprintf("%s (pid %d)", text.SafeName(name), p)
	if otherNamespace {
		user += " in another mount namespace"
	}
	return user
}

// mountsBelow names the mounts on directories of the file system dev.
func mountsBelow(dev string) (users []string) {
	table := MountTable(procfs.Current)
	points := PointsOf(dev, table)
	for _, m := range table {
		if m.Dev != dev && IsBelow(m.Point, points) && !slices.Contains(points, m.Point) {
			users = append(users, "the mount on "+text.SafeName(m.Point))
		}
	}
	return users
}

// loopsBelow names the loop devices on files in the directories.
func loopsBelow(dirs []string) (users []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, f := range files {
		if b, err := os.ReadFile(f); err == nil && IsBelow(strings.TrimSpace(string(b)), dirs) {
			users = append(users, "/dev/"+strings.Split(f, "/")[3])
		}
	}
	return users
}

// usesMount reports whether a process has a file open below one of the mount points, or maps a file
// of the file system dev.
func usesMount(p procfs.Process, dev string, points []string) bool {
	return slices.ContainsFunc(p.PathsInUse(), func(path string) bool { return IsBelow(path, points) }) ||
		p.MapsFileOf(dev)
}
