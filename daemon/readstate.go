// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"

	"scoutfs/fusefs/fuseconn"
)

// readState decodes the state of the previous program. It refuses a state that the new program
// would crash on, because after an error the previous program gets the mount back. The state has no
// limit of its own: this process held it before, and the decoder allocates only for what it reads.
func readState(r io.Reader) (*handoverState, error) {
	h := new(handoverState)
	if err := gob.NewDecoder(bufio.NewReader(r)).Decode(h); err != nil {
		return nil, err
	}
	if h.Mount == nil {
		return nil, errors.New("it does not describe a mount")
	}
	if err := checkConnection(h.Conn); err != nil {
		return nil, err
	}
	for _, s := range h.Status {
		if err := checkConnection(s.Conn); err != nil {
			return nil, fmt.Errorf("status tree %q: %w", s.Name, err)
		}
	}
	return h, nil
}

const (
	fuseHeaderSize = 40
	minInitSize    = fuseHeaderSize + 8 // the header and the version of the protocol
	maxQueues      = 1024               // one for each CPU
)

func checkConnection(s *fuseconn.State) error {
	switch {
	case s == nil:
		return errors.New("it has no FUSE connection")
	case len(s.Init) < minInitSize:
		return fmt.Errorf("its INIT request has only %d bytes", len(s.Init))
	case s.Queues < 0 || s.Queues > maxQueues:
		return fmt.Errorf("it has %d queues", s.Queues)
	}
	for _, r := range s.Requests {
		isEntry := r.FD < 0
		if isEntry && (r.CPU < 0 || r.CPU >= s.Queues) {
			return fmt.Errorf("it has a request in queue %d of %d", r.CPU, s.Queues)
		}
		if isToken := isEntry && len(r.Head) == 0; !isToken && len(r.Head) < fuseHeaderSize {
			return fmt.Errorf("it has a request of only %d bytes", len(r.Head))
		}
	}
	return nil
}
