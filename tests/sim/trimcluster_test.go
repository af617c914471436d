// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/messages"
)

// TestTrimInCluster is TestCluster with a trim of the blocks in use, on one mount after the other.
func TestTrimInCluster(t *testing.T) {
	for _, seed := range seeds(t, 1, 20) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var discards atomic.Int64
				runCluster(t, seed, 2*time.Minute, func(c *cluster) {
					c.disks[dataDisk].trim = func(o *opener, off, n int64) error {
						discards.Add(1)
						return o.Opener.Trim(off, n)
					}
					c.trimLoop(rand.New(rand.NewPCG(seed, 13)))
				})
				t.Logf("campaign: trims: seed %d, %d discards", seed, discards.Load())
			})
		})
	}
}

func (c *cluster) trimLoop(rng *rand.Rand) {
	for {
		select {
		case <-c.leave:
			return
		case <-time.After(time.Duration(rng.Int64N(int64(4 * time.Second)))):
		}
		if all := c.mounts(); len(all) > 0 {
			caller := *root
			caller.Cancel = c.leave
			_, _ = pick(rng, all).Volume().Trim(&caller, messages.TrimRange{Len: 20 << 30}) // hosts and devices fail
		}
	}
}
