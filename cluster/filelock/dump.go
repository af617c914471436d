// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Dump writes a line for each lock of the mount, and for each call that waits for one. The kernel
// does not list them in /proc/locks.
func (c *Client) Dump(w io.Writer) error {
	var lines []string
	add := func(state string, l Lock) {
		kind := "fcntl"
		if l.Flock {
			kind = "flock"
		}
		lines = append(lines, fmt.Sprintf("ino %d %s %s %s start %d end %d pid %d\n",
			l.Ino, state, kind, [...]string{Shared: "read", Exclusive: "write"}[l.Mode], l.Start, l.End, l.PID))
	}
	c.mu.Lock()
	held := c.locks()
	for _, k := range c.calls {
		if k.req.Wait && !k.ended && !k.settling {
			add("waits", k.req.Lock)
		}
	}
	c.mu.Unlock()
	for _, l := range held {
		add("holds", l)
	}
	slices.Sort(lines)
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}
