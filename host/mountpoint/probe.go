// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// probeTime is how long a FUSE file system on a mount point may take to answer.
const probeTime = 5 * time.Second

var errSilent = fmt.Errorf("what is mounted there does not answer: %w", unix.EBUSY)

// Prepare says why dir can't be mounted on. A dead FUSE mount of an
// earlier daemon on dir, which answers ENOTCONN, is unmounted. It blocks for
// some seconds if something is mounted there that does not answer.
func Prepare(dir string) error {
	for range 8 { // dead mounts can be stacked
		dead, err := Check(dir)
		if !dead {
			return err
		}
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("mount point %s holds a dead FUSE mount that can't be unmounted: %w (try umount -l %s)",
				dir, err, dir)
		}
	}
	return fmt.Errorf("mount point %s holds too many dead FUSE mounts: %w (try umount -l %[1]s)", dir, unix.EBUSY)
}

// Check is [Prepare] without a change: dead reports that a dead FUSE mount is
// on dir. It keeps programs from writing to the directory below until another one takes its place.
func Check(dir string) (dead bool, err error) {
	if err := probe(dir, probeTime); isDead(err) {
		return true, nil
	} else if err != nil {
		return false, fmt.Errorf("mount point %s: %w", dir, err)
	}
	if IsMounted(dir) {
		return false, fmt.Errorf("mount point %s is already a mount point: %w", dir, unix.EBUSY)
	}
	return false, nil
}

// IsDead reports that the daemon of what is mounted on dir has ended. One that is
// stopped does not respond; the check takes a second at most.
func IsDead(dir string) bool { return isDead(probe(dir, time.Second)) }

// Answers reports whether what is mounted on dir answers within a second, if only with an error of
// a living daemon.
func Answers(dir string) bool {
	err := probe(dir, time.Second)
	return !isDead(err) && !errors.Is(err, errSilent)
}

// isDead includes ECANCELED: the kernel closes the rings of a killed daemon in the background, and
// until then it fails the requests that it would have put into them.
func isDead(err error) bool {
	return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED) || errors.Is(err, unix.ECANCELED)
}

// probe asks what is mounted on dir, which for FUSE is a question to its
// daemon: attributes may be cached and prove nothing.
func probe(dir string, limit time.Duration) error {
	answer := make(chan error, 1)
	go func() {
		var fs unix.Statfs_t
		if err := unix.Statfs(dir, &fs); err != nil {
			answer <- err
			return
		}
		var st unix.Stat_t
		err := unix.Stat(dir, &st)
		if err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
			err = unix.ENOTDIR
		}
		answer <- err
	}()
	select {
	case err := <-answer:
		return err
	case <-time.After(limit):
		return errSilent
	}
}
