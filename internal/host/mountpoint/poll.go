// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build !amd64

package mountpoint

import "golang.org/x/sys/unix"

// Poll waits without a time limit for an event on fds.
func Poll(fds []unix.PollFd) error {
	_, err := unix.Poll(fds, -1)
	return err
}
