// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// answerWait is how long [ReadSlots] waits for the devices, like a mount.
const answerWait = time.Minute

// ReadSlots returns the quorum slots of a volume that may be in use. It fails if the two devices
// do not belong together, or if they hang.
func ReadSlots(ctx context.Context, meta, data string) (*format.QuorumConfig, error) {
	var super *format.Super
	done := make(chan error, 1)
	go func() {
		var err error
		super, err = readPair(meta, data)
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
		return &super.Quorum, nil
	case <-ctx.Done():
		return nil, block.Refuse(syscall.EINTR, "interrupted while reading %s and %s", meta, data)
	case <-time.After(answerWait):
		return nil, block.Refuse(syscall.ETIMEDOUT, "device %s or %s does not answer for %v: check the paths to them",
			meta, data, answerWait)
	}
}

func readPair(metaPath, dataPath string) (*format.Super, error) {
	meta, err := OpenReadOnly(metaPath)
	if err != nil {
		return nil, err
	}
	defer meta.Close()
	data, err := OpenReadOnly(dataPath)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	super, _, err := block.ReadSupers(meta, data)
	return super, err
}
