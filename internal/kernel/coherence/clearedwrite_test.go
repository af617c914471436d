// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// writerMemory has the bytes of a write at offset 0. It cannot be read if it is empty.
type writerMemory struct {
	Conn
	text  string
	delay time.Duration
	reads int
}

func (m *writerMemory) ReadWritten(_ int32, _ format.Ino, off int64, buf []byte) bool {
	m.reads++
	time.Sleep(m.delay)
	return m.text != "" && copy(buf, m.text[off:]) == len(buf)
}

func (*writerMemory) IsAttached() bool { return false }

// TestRepair makes each write twice. Thread 1 writes, and the kernel has got size 2.
func TestRepair(t *testing.T) {
	other, own, unsure := NewEnd{theFile, 2, 7, true}, NewEnd{theFile, 2, 1, true}, NewEnd{theFile, 2, 7, false}
	for _, c := range []struct {
		name                 string
		ends                 []NewEnd
		sent, memory, stored string // a dot is a zero; nothing is stored after EINTR
		age, delay           time.Duration
		reads                int
	}{
		{"cleared", []NewEnd{other}, "ab..", "abcd", "abcd", 0, 0, 2},
		{"cleared while it was copied", []NewEnd{unsure}, "abc.", "abcd", "abcd", 0, 0, 2},
		{"cleared after a long wait", []NewEnd{other}, "ab..", "abcd", "abcd", time.Hour, 0, 1},
		{"true zeros", []NewEnd{other}, "ab..", "ab..", "ab..", 0, 0, 2},
		{"zeros before the end", []NewEnd{other}, "..cd", "", "..cd", 0, 0, 0},
		{"no new size", nil, "ab..", "", "ab..", 0, 0, 0},
		{"other memory", []NewEnd{unsure}, "abc.", "wxyz", "abc.", 0, 0, 2},
		{"no memory", []NewEnd{other}, "ab..", "", "", 0, 0, 2},
		{"no memory, partly cleared", []NewEnd{other}, "ab.d", "", "", 0, 0, 2},
		{"memory hangs", []NewEnd{other}, "ab..", "abcd", "", 0, time.Minute, 2},
		{"no memory, the writer's own stat", []NewEnd{own}, "ab..", "", "ab..", 0, 0, 2},
		{"no memory, two stats", []NewEnd{other, own}, "ab..", "", "", 0, 0, 2},
		{"no memory, no known change", []NewEnd{unsure}, "ab..", "", "ab..", 0, 0, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				zeros := strings.NewReplacer(".", "\x00").Replace
				k, memory := new(Cache), &writerMemory{text: zeros(c.memory), delay: c.delay}
				k.Init(memory, nil, Goroutines{})
				for _, e := range c.ends {
					k.MayClear(e)
				}
				time.Sleep(c.age)
				write := func() (string, error) {
					defer synctest.Wait()
					defer time.Sleep(c.delay)
					tr, w, data := new(Transfer), Write{Ino: theFile, Thread: 1, N: 4}, []byte(zeros(c.sent))
					k.BeginWrite(tr, w)
					err := k.Repair(tr, w, data)
					return string(data), err
				}
				got, err := write()
				if refused := c.stored == ""; refused != (err == syscall.EINTR) || !refused && got != zeros(c.stored) {
					t.Errorf("got %q, %v, want %q", got, err, c.stored)
				}
				if _, err := write(); err != nil || memory.reads != c.reads {
					t.Errorf("the second write: %v; %d reads of memory, want %d", err, memory.reads, c.reads)
				}
			})
		})
	}
}

// The steps are a reply with a new size (s), a request for the capabilities by thread a or b, and
// a write of zeros by that thread (A or B), whose memory cannot be read. A refused write has a "!".
func TestBeforeWrite(t *testing.T) {
	for _, steps := range []string{"s a A", "s b A! A", "s b a A", "s a A B", "s a s A!", "a s A!"} {
		synctest.Test(t, func(t *testing.T) {
			var k Cache
			k.Init(new(writerMemory), nil, Goroutines{})
			for i, step := range strings.Fields(steps) {
				switch thread := int32(strings.ToLower(step)[0]); step {
				case "s":
					k.MayClear(NewEnd{theFile, 2, thread, true})
				case "a", "b":
					k.BeforeWrite(theFile, thread)
				default:
					tr, w := new(Transfer), Write{Ino: theFile, Thread: thread, N: 4}
					k.BeginWrite(tr, w)
					if err := k.Repair(tr, w, make([]byte, 4)); (err != nil) != strings.HasSuffix(step, "!") {
						t.Errorf("%s: step %d: %v", steps, i, err)
					}
				}
			}
		})
	}
}

// A write is refused for a true zero, and the kernel clears its repetition.
func TestRepetitionIsCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Cache
		k.Init(new(writerMemory), nil, Goroutines{})
		k.MayClear(NewEnd{theFile, 2, 7, true})
		for i, sent := range []string{"ab\x00d", "ab\x00\x00", "ab\x00d", "ab\x00\x00"} {
			tr, w := new(Transfer), Write{Ino: theFile, Thread: 1, N: 4}
			k.BeginWrite(tr, w)
			if err := k.Repair(tr, w, []byte(sent)); (err != nil) != (i < 2) {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}

func TestRepairAfterUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Cache
		k.Init(&writerMemory{text: "ab"}, nil, Goroutines{})
		k.RestoreWriters(map[format.Ino]int{theFile: 1})
		for _, want := range []string{"ab", "a\x00"} { // only the first WRITE can be from before
			tr, w, data := new(Transfer), Write{Ino: theFile, N: 2}, []byte("a\x00")
			k.BeginWrite(tr, w)
			if err := k.Repair(tr, w, data); err != nil || string(data) != want {
				t.Errorf("got %q, %v, want %q", data, err, want)
			}
		}
	})
}
