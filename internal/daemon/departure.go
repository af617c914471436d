// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"io"

	"scoutfs/internal/rundir"
)

// The last majority of quorum members leaves together, after all other mounts. A script that
// unmounts several mounts of a volume in turn, as `umount -a` does, would wait for itself. So
// umount does not wait for a member that has committed and is held for another mount of this
// host; the last umount waits for all of them.

// awaitHeld waits for the members that earlier commands left running, if r was the last mount of
// its volume here.
func awaitHeld(r *rundir.Record, runDir string, say io.Writer) error {
	mounted, held := r.Siblings()
	if len(mounted) > 0 {
		return nil
	}
	for _, o := range held {
		proc, err := o.Process()
		if err != nil {
			continue
		}
		ended, err := proc.Wait(sayAfter)
		if !ended && err == nil {
			fmt.Fprintf(say, "%s: still waiting for the daemon of %s, which a quorum majority needs: unmount the other hosts too\n", r.Dir, o.Dir)
			_, err = proc.Wait(-1)
		}
		proc.Close()
		if err != nil {
			return err
		}
	}
	return nil
}
