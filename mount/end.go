// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"time"
)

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
// doc/reference/protocol.md#mount-and-unmount.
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
// returns unless a device hangs. See doc/reference/protocol.md#mount-and-unmount.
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

// IsShutOff reports whether the mount was fenced or aborted. It is true before the first call fails
// for that reason.
func (m *Mount) IsShutOff() bool { return m.dev.meta.shut.Load() || m.keeper.IsFenced() }

// ending says how a mount is taken down.
type ending uint8

const (
	clean      ending = iota // the mount has said farewell, or no node ever knew it
	forced                   // all I/O is shut off
	unanswered               // the mount ends cleanly, but the volume still lists it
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
	if how == clean {
		m.reportLockUsers()
	}
	if how == unanswered {
		errs = append(errs, m.fencing.announceOwnEnd())
	}
	errs = append(errs, m.dev.close())
	if how == clean && !m.IsSnapshot() {
		errs = append(errs, m.unregister())
	}
	return errors.Join(errs...)
}

// reportLockUsers logs the uses of cluster locks that were never released. They do no harm any
// more, but each would have stopped any other mount that wanted the lock.
func (m *Mount) reportLockUsers() {
	locks := m.locks.Load()
	if locks == nil { // the start has failed early
		return
	}
	if n := locks.Metrics(); n.Lock != n.Unlock {
		m.log.Error("cluster locks are still in use after the unmount: report this as a bug", "uses", n.Lock-n.Unlock)
	}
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
	if a := m.agent.Load(); a != nil && how == forced {
		a.Abort() // lastAgent may wait for a device
	}
	a := m.lastAgent()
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
// to fence it. See doc/reference/protocol.md#mount-and-unmount.
func (m *Mount) unwind() {
	m.begin()
	greeted := m.o.Inherit != nil // the previous program has greeted the server
	if c := m.client.Load(); c != nil {
		greeted = greeted || c.Term() != 0
		c.Abort()
	}
	if e := m.engine.Load(); e != nil {
		e.Abort()
	}
	recorded := true
	if a := m.lastAgent(); a != nil {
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
