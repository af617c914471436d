// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// slowGrowth is a kernel that needs time for a size, and a file of 100 bytes.
type slowGrowth struct {
	callLog
	before, during time.Duration // the notification
	told           uint64
}

func (k *slowGrowth) GrowPending(p *PendingSize) {
	time.Sleep(k.before)
	k.told = p.Take()
	time.Sleep(k.during)
}

func (*slowGrowth) Inode(*lock.Lock, format.Ino) (Inode, error) {
	return Inode{Size: 100, Regular: true}, nil
}

// appended returns the call that has extended the file, and the GETATTR of a reader.
func (k *slowGrowth) appended(t *testing.T) (writer *Call, getattr func()) {
	r := new(Rules)
	r.Init(Options{Kernel: k, Tasks: Goroutines{}})
	writer = &Call{Thread: 1, Rules: r}
	if err := writer.OpenForWriting(theFile, true); err != nil {
		t.Fatal(err)
	}
	writer.Resizing(theFile, 0, 100)
	reader := Call{Thread: 2, SizeReply: true, Rules: r, Operation: k}
	return writer, func() { reader.ConfirmSize(nil, theFile, 100) }
}

// A truncation lowers a size that is held up for any time, and waits for one that is being sent.
func TestTruncationOvertakesSize(t *testing.T) {
	for _, c := range []struct {
		before, during time.Duration
		want           uint64
	}{{time.Hour, 0, 30}, {0, time.Millisecond, 100}} {
		synctest.Test(t, func(t *testing.T) {
			k := &slowGrowth{before: c.before, during: c.during}
			writer, getattr := k.appended(t)
			go getattr()
			synctest.Wait()
			began := time.Now()
			writer.Resizing(theFile, 100, 30)
			writer.Truncated(theFile)
			took := time.Since(began)
			writer.Rules.Close()
			if left := len(writer.Rules.growth.pending.byFile); took != c.during || k.told != c.want || left > 0 {
				t.Errorf("%+v: the truncation took %v, the kernel got size %d, and %d remain", c, took, k.told, left)
			}
		})
	}
}
