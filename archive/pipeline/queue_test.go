// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pipeline

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// fill adds steps of a size and a duration until the queue refuses, and returns their number.
func fill(t *testing.T, q *Queue, size int, d time.Duration) (n int) {
	for step := q.Add(t.Context(), size); step != nil; step = q.Add(t.Context(), size) {
		n++
		step.Go(func() ([]byte, error) {
			time.Sleep(d)
			return nil, nil
		})
	}
	return n
}

func TestResultsKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := new(Host)
		q := host.NewStreams(4, 1<<20).NewQueue()
		for next, want := 0, 0; want < 20; want++ {
			for ; next < 20; next++ {
				step, nr := q.Add(t.Context(), 100), byte(next)
				if step == nil {
					break
				}
				step.Go(func() ([]byte, error) {
					copy(step.Buffer, bytes.Repeat([]byte{nr}, 100))
					time.Sleep(time.Duration(20-nr) * time.Second)
					return step.Buffer, nil
				})
			}
			if got, err := q.Next(); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(want)}, 100)) {
				t.Fatalf("result %d is %v, %v", want, got, err)
			}
		}
		q.Close()
		if host.Used() != 0 {
			t.Errorf("%d bytes are left", host.Used())
		}
	})
}

func TestTransfersShareStreamsAndMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := new(Host)
		streams := host.NewStreams(4, 6<<10)
		first, second, other := streams.NewQueue(), streams.NewQueue(), host.NewStreams(4, 6<<10).NewQueue()
		if n := fill(t, first, 1<<10, time.Second); n != 4 {
			t.Errorf("%d steps have 4 streams", n)
		}
		if n := fill(t, other, 1<<10, time.Second); n != 2 {
			t.Errorf("%d steps have the memory for 2", n)
		}
		// The other transfers now stand still, and have all memory.
		if n := fill(t, second, 1<<10, time.Second); n != 1 || host.Used() != 7<<10 {
			t.Errorf("a transfer without memory has %d steps, and all have %d bytes", n, host.Used())
		}
		for _, q := range []*Queue{first, second, other} {
			q.Close()
		}
		if host.Used() != 0 || len(streams.taken) != 0 {
			t.Errorf("%d bytes and %d streams are left", host.Used(), len(streams.taken))
		}
	})
}

// TestEvenSharing has a transfer that has taken all streams while it was alone.
func TestEvenSharing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		streams := new(Host).NewStreams(4, 1<<20)
		streams.Sharing = Evenly
		first, second := streams.NewQueue(), streams.NewQueue()
		for i := range time.Duration(4) {
			first.Add(t.Context(), 1).Go(func() ([]byte, error) {
				time.Sleep((i + 1) * time.Second)
				return nil, nil
			})
		}
		if n := fill(t, second, 1, time.Minute); n != 2 {
			t.Errorf("the second transfer gets %d of the streams that become free", n)
		}
		time.Sleep(10 * time.Second)
		for taken, want := range []int{0, 0, 1} {
			_, _ = first.Next()
			if n := fill(t, first, 1, 0); n != want {
				t.Errorf("after %d results the first transfer adds %d steps", taken+1, n)
			}
		}
		first.Close()
		second.Close()
	})
}

func TestHungStepsStopNoOtherTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		streams := new(Host).NewStreams(1, 1<<20)
		hung, other := streams.NewQueue(), streams.NewQueue()
		step := hung.Add(t.Context(), 1)
		if n := fill(t, other, 1, 0); n != 1 {
			t.Errorf("%d steps run beside the one that hangs", n)
		}
		other.Close()
		if len(streams.taken) != 1 {
			t.Error("a step has freed the stream of another one")
		}
		step.Finish(nil, nil)
		hung.Close()
	})
}

func TestDefaultsSuitTheHost(t *testing.T) {
	for _, c := range []struct {
		host    *Host
		streams int
		budget  int64
	}{
		{&Host{}, 16, 256 << 20},
		{&Host{Cores: 2, Memory: 512 << 20}, 16, 64 << 20},
		{&Host{Cores: 8, Memory: 32 << 30}, 32, 512 << 20},
		{&Host{Cores: 32, Memory: 128 << 30}, 128, 2 << 30},
		{&Host{Cores: 256, Memory: 1 << 40}, 128, 2 << 30},
	} {
		if n := c.host.DefaultStreams(); n != c.streams || c.host.Budget(n) != c.budget {
			t.Errorf("%d cores have %d streams and %d bytes", c.host.Cores, n, c.host.Budget(n))
		}
	}
}

func TestReaderWithOtherCopyWaitsBrieflyForStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		streams := new(Host).NewStreams(1, 1<<20)
		streams.NewQueue().Add(t.Context(), 1)
		began := time.Now()
		q := streams.NewQueue()
		q.Patience = 3 * time.Second
		q.Add(t.Context(), 1)
		if took := time.Since(began); took != q.Patience {
			t.Errorf("the reader waits for %v", took)
		}
	})
}
