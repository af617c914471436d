// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"scoutfs/base/text"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/mount"
)

// announceLimit is how long a command waits for the metadata device, or for a daemon that exits.
const announceLimit = 5 * time.Second

// announce tells the other hosts of the mounts that are dead by the registry of this host. n counts
// the mounts that a server was waiting for.
func announce(ctx context.Context, registry string, match func(uint64, format.Rid) bool) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, announceLimit)
	defer cancel()
	return mount.AnnounceDeaths(ctx, registry, match)
}

// Announce tells the other hosts of all dead mounts of this host.
func Announce(ctx context.Context, registry string) error {
	if _, err := announce(ctx, registry, func(uint64, format.Rid) bool { return true }); err != nil {
		return fmt.Errorf("the other hosts cannot be told which mounts are dead: %w", err)
	}
	return nil
}

// Confirm records an administrator's statement that a mount of another host is dead, and says which
// hosts know it now.
func Confirm(ctx context.Context, registry, runDir string, rid format.Rid, say io.Writer) error {
	return confirm(ctx, registry, rid, say, func() {
		// After an error the leader records the fence as announced.
		_ = statusFiles(runDir).add(proof.Event{Rid: text.Hex16(rid), How: proof.HowConfirmed})
	})
}

// confirm calls accepted before it tells the other hosts, whose server then forgets the mount.
func confirm(ctx context.Context, registry string, rid format.Rid, say io.Writer, accepted func()) error {
	refusal := proof.Confirm(registry, rid)
	if refusal != nil && !errors.Is(refusal, syscall.EEXIST) {
		return refusal
	}
	if refusal == nil {
		accepted()
	}
	const here = "recorded for the servers of this host; "
	const elsewhere = "if `scoutfs quorum-status` shows a leader on another host, confirm there too"
	switch n, err := announce(ctx, registry, func(_ uint64, r format.Rid) bool { return r == rid }); {
	case n > 0:
		fmt.Fprintln(say, here+"the other hosts read it from the metadata device, unless they run the original")
	case refusal != nil: // it is a mount of this host, and there is no proof that a server needs
		return refusal
	case err != nil:
		fmt.Fprintf(say, here+"the other hosts cannot be told (%v); "+elsewhere+"\n", err)
	default:
		fmt.Fprintln(say, here+"no server of its volumes waits for this mount any more, or the id is wrong: "+
			"see scoutfs health")
	}
	return nil
}
