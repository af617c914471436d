// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"encoding/gob"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// stager plays an archive for the file of a sequence. It takes its copy from ext4, once for each
// data version, so a change that leaves the version as it is gets lost. Its process recalls single
// blocks for the programs of both mounts. A nil stager does nothing.
type stager struct {
	process  *Helper
	mounts   []*client.Mount
	copy     stagedCopy
	releases [2]int
	recalls  [2]int
}

// stagedCopy is what the process with the role "stager" has of the file.
type stagedCopy struct {
	Ino     format.Ino
	Version uint64
	Data    []byte
	Grown   bool // fallocate may have changed the version since, which nothing else may do to an offline file
}

// stagerReport answers each copy.
type stagerReport struct {
	Recalls [2]int
	Err     string
}

func newStager(t *testing.T, nodes []*Volume) *stager {
	s := &stager{process: StartHelper(t, stagerRole)}
	for _, v := range nodes {
		m, err := client.Open(v.Mnt)
		MustSucceed(t, "open the mount", err)
		t.Cleanup(func() { m.Close() })
		s.mounts = append(s.mounts, m)
	}
	MustSucceed(t, "start the stager", s.process.In.Encode([]string{nodes[0].Mnt, nodes[1].Mnt}))
	t.Cleanup(func() {
		if !t.Failed() && !Emulated && min(s.releases[0], s.releases[1], s.recalls[0], s.recalls[1]) == 0 {
			t.Errorf("one of the mounts has done nothing%s", s.summary())
		}
	})
	return s
}

func (s *stager) summary() string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("; the mounts made %d releases and %d recalls", s.releases, s.recalls)
}

// prepare takes a copy if a step will release a version that has none.
func (s *stager) prepare(next step, path string, data []byte) error {
	if s == nil || !next.has("release") && !next.has("allocate") {
		return nil
	}
	if next.has("release") {
		var st unix.Stat_t
		if s.copy.Ino == 0 {
			if err := unix.Stat(path, &st); err != nil {
				return err
			}
			s.copy.Ino = format.Ino(st.Ino)
		}
		file, err := s.mounts[releaser(next)].Attrs(s.copy.Ino)
		if err != nil {
			return err
		}
		if s.copy.Data == nil || file.Version != s.copy.Version {
			s.copy = stagedCopy{Ino: file.Ino, Version: file.Version, Data: data}
		}
	}
	s.copy.Grown = s.copy.Grown || next.has("allocate")
	return s.send()
}

// releaser returns the host that releases the file in a step.
func releaser(s step) int {
	calls := slices.Concat(s.lanes...)
	return calls[slices.IndexFunc(calls, func(c fileCall) bool { return c.verb == "release" })].user % 2
}

func (s *stager) send() error {
	var report stagerReport
	if err := s.process.In.Encode(s.copy); err != nil {
		return err
	}
	if err := s.process.Out.Decode(&report); err != nil {
		return err
	}
	s.recalls = report.Recalls
	if report.Err != "" {
		return errors.New("recall: " + report.Err)
	}
	return nil
}

// release may be refused, if the file has changed or is in use.
func (s *stager) release(host int) error {
	if len(s.copy.Data) == 0 {
		return nil
	}
	err := s.mounts[host].Release(s.copy.Ino, s.copy.Version, int64(len(s.copy.Data)))
	if err == nil {
		s.releases[host]++
	}
	if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.EBUSY) {
		return nil
	}
	return err
}

// forget ends a sequence.
func (s *stager) forget() error {
	if s == nil {
		return nil
	}
	s.copy = stagedCopy{}
	return s.send()
}

var stagerRole = NewRole("stager", serveStager)

// serveStager has a process of its own, because a page fault that waits for a recall can hold up
// its whole process.
func serveStager(in *gob.Decoder, out *gob.Encoder) error {
	var paths []string
	if err := in.Decode(&paths); err != nil {
		return err
	}
	var mu sync.Mutex
	var current stagedCopy
	var report stagerReport
	for host, path := range paths {
		m, err := client.Open(path)
		if err != nil {
			return err
		}
		go func() {
			for range time.Tick(2 * time.Millisecond) {
				mu.Lock()
				staged, err := current.recall(m)
				report.Recalls[host] += staged
				if err != nil {
					report.Err = errors.Join(err, m.FailWaiters(current.Ino, unix.EIO)).Error()
				}
				mu.Unlock()
			}
		}()
	}
	for {
		var next stagedCopy
		if in.Decode(&next) != nil { // the test has ended
			return nil
		}
		mu.Lock()
		current = next
		err := out.Encode(report)
		report.Err = ""
		mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// recall stages the first block that a program of a mount waits for.
func (c stagedCopy) recall(m *client.Mount) (staged int, err error) {
	if c.Ino == 0 {
		return 0, nil
	}
	offsets, err := m.WaitingAt(c.Ino)
	if len(offsets) == 0 {
		return 0, err
	}
	file, err := m.Attrs(c.Ino)
	if err != nil || file.Offline == 0 {
		return 0, err
	}
	if file.Version != c.Version && !c.Grown {
		return 0, fmt.Errorf("version %d has become %d while data is offline", c.Version, file.Version)
	}
	block := make([]byte, max(0, min(PageSize, file.Size-offsets[0])))
	copy(block, c.Data[min(int(offsets[0]), len(c.Data)):])
	err = m.Stage(c.Ino, file.Version, offsets[0], block)
	if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.EINVAL) { // another call was faster
		return 0, nil
	}
	return 1, err
}
