// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive/tape/cartridge"
)

// spool is a directory of limited size. None of its files has to survive a restart.
type spool struct {
	dir   string
	limit int64

	mu     sync.Mutex
	files  map[string]*spooled // guarded by mu
	used   int64               // guarded by mu
	count  int                 // the number of files ever added, which names the next one; guarded by mu
	fullAt time.Time           // the last time that the spool lacked room; guarded by mu
}

type spooled struct {
	name, path string
	size       int64
	sum        uint64
	since      time.Time // the time when the file became complete; zero before
	until      time.Time // the time after which the file may be dropped to make room
}

// never is the time for which a file in use is kept.
const never = 1000 * 24 * time.Hour

func newSpool(dir string, limit int64) (*spool, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	return &spool{dir: dir, limit: limit, files: make(map[string]*spooled)}, os.Mkdir(dir, 0o700)
}

// add returns a new file without room, which only the caller knows.
func (s *spool) add() *spooled {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count++
	path := filepath.Join(s.dir, strconv.Itoa(s.count))
	s.files[path] = &spooled{name: path, path: path, until: time.Now().Add(never)}
	return s.files[path]
}

// grow reserves room for a file. If there is none, mayWait says that other files will make room.
func (s *spool) grow(f *spooled, n int64) (ok, mayWait bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.files {
		if s.used+n <= s.limit {
			break
		}
		if time.Now().After(other.until) {
			s.drop(other)
		} else if !other.since.IsZero() {
			mayWait = true
		}
	}
	// An object must stay readable after the spool was made smaller.
	if s.used+n > s.limit && s.used > 0 {
		s.fullAt = time.Now()
		return false, mayWait
	}
	s.used += n
	f.size += n
	return true, false
}

// fill creates a file, and calls fn to write it.
func (s *spool) fill(f *spooled, fn func(io.Writer) error) error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err = cartridge.Local(err); err == nil {
		err = errors.Join(fn(out), cartridge.Local(out.Close()))
	}
	if errors.Is(err, syscall.ENOSPC) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.fullAt = time.Now()
		for _, other := range s.files {
			if time.Now().After(other.until) {
				s.drop(other)
			}
		}
	}
	return err
}

// publish names a complete file, and keeps it for a time at least.
func (s *spool) publish(f *spooled, name string, keep time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, f.name)
	s.drop(s.files[name])
	f.name = name
	f.since = time.Now()
	f.until = f.since.Add(keep)
	s.files[name] = f
}

// find returns a published file or nil. Unless keep is 0, it keeps the file for that time from now.
func (s *spool) find(name string, keep time.Duration) *spooled {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[name]
	if f != nil && keep > 0 {
		f.until = time.Now().Add(keep)
	}
	return f
}

func (s *spool) list(prefix string) (list []spooled) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, f := range s.files {
		if strings.HasPrefix(name, prefix) {
			list = append(list, *f)
		}
	}
	return list
}

func (s *spool) remove(f *spooled) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(f)
}

func (s *spool) drop(f *spooled) {
	if f != nil && s.files[f.name] == f {
		delete(s.files, f.name)
		s.used -= f.size
		_ = os.Remove(f.path) // the next start removes what stays
	}
}

func (s *spool) state() (used int64, isFull bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, time.Since(s.fullAt) < restTime
}
