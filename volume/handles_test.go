// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/volume"
)

func TestMayBeSharedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		writer, reader := w.mount(mountOptions{}), w.mount(mountOptions{})
		for _, c := range []struct {
			name   string
			writes []int
			age    time.Duration
			want   bool
		}{
			{"records", []int{80, 120, 90}, time.Minute, true},
			{"empty", nil, time.Minute, true},
			{"quiet", []int{80, 120, 90}, 11 * time.Minute, false},
			{"written at once", []int{300}, 0, false},
			{"written in blocks", []int{4096, 4096, 100}, 0, false},
		} {
			ino := writer.create(t, c.name, nil).Ino
			for _, n := range c.writes {
				_, _, err := writer.v().Write(root, ino, 0, pattern(n, 1), volume.WriteAppend)
				ok(t, err)
			}
			time.Sleep(c.age)
			a := must[volume.Attr](t)(reader.v().Getattr(root, ino))
			if got := reader.v().MayBeSharedLog(&a); got != c.want {
				t.Errorf("%s: %t", c.name, got)
			}
		}
		reader.close()
		writer.close()
		w.check()
	})
}
