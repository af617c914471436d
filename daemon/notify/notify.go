// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package notify tells an administrator when a finding of health appears or goes. A timer runs it
// once a minute, and a file keeps what the administrator knows already.
// See doc/guide/monitoring.md#get-an-e-mail-or-a-webhook-call.
package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/host/hostdir"
)

const (
	// confirmAfter is how long a change must last. An election or an upgrade is over by then.
	confirmAfter = 30 * time.Second
	remindAfter  = 24 * time.Hour
	// maxUnsent bounds the messages that wait. Each one also lists all findings of its time.
	maxUnsent = 20
	// patience is how long a message waits for the one before it.
	patience = 5 * time.Second
	maxState = 16 << 20
)

// Notifier compares the health of a host with what it has last told.
type Notifier struct {
	Host      string
	StateFile string
	Check     func(context.Context) Report
	Send      func(context.Context, Message) error
}

// state is the content of the state file.
type state struct {
	Known  []Finding `json:"known"` // the findings that the last message has listed
	Told   time.Time `json:"told"`  // when that message was made
	Unsent []unsent  `json:"unsent"`
}

type unsent struct {
	Message
	Overtaken time.Time `json:"overtaken,omitzero"` // when a later message arrived first
}

// Run checks the health, and sends the messages that are due. A message that fails is sent by a
// later run. If the state cannot be stored, messages are repeated, and none is lost.
func (n *Notifier) Run(ctx context.Context) error {
	s, loadErr := n.load()
	now := n.Check(ctx).findings(s.Known)
	if !sameFindings(now, s.Known) {
		if !syncs.Sleep(ctx, confirmAfter) {
			return ctx.Err()
		}
		now = confirmed(s.Known, now, n.Check(ctx).findings(s.Known))
	}
	if err := ctx.Err(); err != nil { // an interrupted check says nothing about the host
		return err
	}
	// The clock may also have been set back.
	needsReminder := slices.ContainsFunc(now, Finding.isCritical) && time.Since(s.Told).Abs() >= remindAfter
	if !sameFindings(now, s.Known) || needsReminder {
		s.Unsent = append(s.Unsent, unsent{Message: compose(n.Host, s.Known, now)})
		s.Unsent = s.Unsent[max(0, len(s.Unsent)-maxUnsent):]
		s.Known = now
		s.Told = time.Now()
	}
	if len(s.Unsent) == 0 && loadErr == nil {
		return nil
	}
	_ = n.store(&s) // for a crash during the sending; the second call reports a failure
	sendErr := n.sendAll(ctx, &s)
	storeErr := n.store(&s)
	return cmp.Or(sendErr, storeErr, loadErr)
}

// Test sends the present findings as a trial, and changes no state.
func (n *Notifier) Test(ctx context.Context) (Message, error) {
	now := n.Check(ctx).findings(nil)
	m := compose(n.Host, now, now)
	m.Subject = "Test: " + m.Subject
	return m, n.Send(ctx, m)
}

// sendAll sends the messages in their order, but none holds up a later one. A message that was
// overtaken says so, and is given up after a day.
func (n *Notifier) sendAll(ctx context.Context, s *state) error {
	errs := make([]error, len(s.Unsent))
	var sending sync.WaitGroup
	for i, m := range s.Unsent {
		if !m.Overtaken.IsZero() {
			m.Subject = "Delayed: " + m.Subject
		}
		done := make(chan struct{})
		sending.Go(func() {
			defer close(done)
			errs[i] = n.Send(ctx, m.Message)
		})
		select {
		case <-done:
		case <-time.After(patience):
		}
	}
	sending.Wait()
	var left []unsent
	for i, m := range s.Unsent {
		if m.Overtaken.IsZero() && slices.Contains(errs[i:], nil) {
			m.Overtaken = time.Now()
		}
		isStale := !m.Overtaken.IsZero() && time.Since(m.Overtaken).Abs() >= remindAfter
		if errs[i] != nil && !isStale {
			left = append(left, m)
		}
	}
	s.Unsent = left
	err := cmp.Or(errs...)
	if err != nil {
		return fmt.Errorf("the message is not sent, and the next run repeats it: %w", err)
	}
	return nil
}

// confirmed returns the findings on which two checks agree. The others stay as they are known.
func confirmed(known, first, second []Finding) []Finding {
	var list []Finding
	for _, f := range second {
		if has(first, f) || has(known, f) {
			list = append(list, f)
		}
	}
	for _, f := range first {
		if has(known, f) && !has(second, f) {
			list = append(list, f)
		}
	}
	return list
}

// load returns an empty state together with any error, so that all findings are told again.
func (n *Notifier) load() (s state, _ error) {
	content, err := text.ReadFile(n.StateFile, maxState)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &s)
	}
	if err != nil {
		return state{}, fmt.Errorf("cannot read %s, so all findings count as new: %w", n.StateFile, err)
	}
	return s, nil
}

func (n *Notifier) store(s *state) error {
	if err := replaceFile(n.StateFile, s); err != nil {
		return fmt.Errorf("cannot write %s, so messages may be repeated: %w", n.StateFile, err)
	}
	return nil
}

// replaceFile leaves the old or the new value in the file, also after a power cut.
func replaceFile(path string, value any) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return errors.New("it is no regular file")
	}
	if err := hostdir.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return hostdir.WriteDurable(path, content, 0o600)
}
