// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/iouring"
)

// Transport says how requests come from the kernel. It is a flag of commands.
type Transport int

// Transports of a mount.
const (
	AutoTransport   Transport = iota // io_uring where that is possible, otherwise /dev/fuse
	RingTransport                    // io_uring, or Serve fails
	DeviceTransport                  // /dev/fuse
)

var transports = []string{"auto", "io_uring", "device"}

// String names the transport as Set takes it.
func (t *Transport) String() string { return transports[*t] }

// Set takes a name.
func (t *Transport) Set(name string) error {
	i := slices.Index(transports, name)
	if i < 0 {
		return fmt.Errorf("transport %q is none of %v: %w", name, transports, unix.EINVAL)
	}
	*t = Transport(i)
	return nil
}

// Type says what a flag takes.
func (t *Transport) Type() string { return strings.Join(transports, "|") }

// trustedMinor is the protocol's minor version, that of Linux 6.18, from which a
// kernel's io_uring is used even if the administrator has not enabled it.
const trustedMinor = 45

// prepareRing tries everything that io_uring needs, then asks for it in the reply
// to INIT: later there is no way back.
func (c *Conn) prepareRing(h Handler, b *buffers) (*uring, error) {
	if c.offer.refusal != nil {
		return nil, c.offer.refusal
	}
	minor, ask, err := b.ringOffer()
	if err != nil {
		return nil, err
	}
	if minor < trustedMinor && !c.offer.chosen && c.transport != RingTransport {
		return nil,
			errors.New("before Linux 6.18 it must be switched on: fuse.enable_uring=1 on the kernel's command line")
	}
	u := c.newUring()
	u.setHandler(h)
	if err := u.findCPUs(); err != nil {
		return nil, err
	}
	ring, err := iouring.NewCommands(len(u.queues))
	if err != nil {
		return nil, err
	}
	ring.Close()
	if err := u.anchor.open(c); err != nil {
		return nil, err
	}
	ask()
	u.hasPoolOffer = b.hasPoolOffer()
	u.memory, c.memory = c.memory, newArena(nil, nil)
	return u, nil
}

func (c *Conn) newUring() *uring {
	u := &uring{c: c}
	u.single = ringPool{u, 1, make(chan *iouring.Commands, 16)}
	u.batches = ringPool{u, returnBatch, make(chan *iouring.Commands, 4)}
	return u
}

func (u *uring) setHandler(h Handler) {
	u.h = h
	u.transfers, _ = h.(Transferrer)
}

func (u *uring) makeQueues(n int) {
	u.queues = make([]queue, n)
	for i := range u.queues {
		u.queues[i].u, u.queues[i].cpu = u, i
		u.queues[i].returning = make(chan struct{}, 1)
	}
}

// findCPUs makes the queues. Tokens need threads on all CPUs.
func (u *uring) findCPUs() error {
	possible, err := cpuList("possible")
	if err != nil {
		return err
	}
	online, err := cpuList("online")
	if err != nil {
		return err
	}
	if err := unix.SchedGetaffinity(0, &u.cpus); err != nil {
		return fmt.Errorf("own CPUs: %w", err)
	}
	u.makeQueues(possible.Count())
	for i := range u.queues {
		if !possible.IsSet(i) {
			return errors.New("the numbers of possible CPUs have gaps")
		}
		if online.IsSet(i) && !u.cpus.IsSet(i) {
			return fmt.Errorf("this process may not run on CPU %d", i)
		}
	}
	return nil
}

// maxCPUs is how many fit into a unix.CPUSet.
const maxCPUs = 1024

// cpuList reads a list of CPUs such as 0-3,8.
func cpuList(name string) (set unix.CPUSet, err error) {
	b, err := os.ReadFile("/sys/devices/system/cpu/" + name)
	if err != nil {
		return set, err
	}
	for part := range strings.SplitSeq(strings.TrimSpace(string(b)), ",") {
		from, to, many := strings.Cut(part, "-")
		if !many {
			to = from
		}
		first, err1 := strconv.Atoi(from)
		last, err2 := strconv.Atoi(to)
		if err1 != nil || err2 != nil || last >= maxCPUs {
			return set, fmt.Errorf("%s CPUs %s: %w", name, part, unix.ERANGE)
		}
		for i := first; i <= last; i++ {
			set.Set(i)
		}
	}
	return set, nil
}
