// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// attributeDrops counts all notifications.
type attributeDrops struct{ pageDrops }

func (a *attributeDrops) InvalInode(format.Ino, int64, int64) bool {
	a.n++
	return true
}

// An event ends with the number of its thread. An exclamation mark follows a reply that is not
// cached, and another event that drops the attributes.
func TestAskers(t *testing.T) {
	for name, events := range map[string]string{
		"no reply":              "change1 change2",
		"own replies":           "stat1 change1 stat1 change1",
		"another thread":        "stat2 change1! change1 stat1 change1 stat2 change1!",
		"two threads":           "stat2 stat1 stat1 change1!",
		"unknown threads":       "stat0 change0! change0",
		"long ago":              "stat2 wait0 change1!",
		"overtaken":             "ask2 change1 tell2! change1 stat2",
		"overtaken, displaced":  "ask2 change1 neighbour1 tell2!",
		"change of a neighbour": "ask2 neighbour1 tell2 neighbour1! change1!",
		"read":                  "stat2 read1 close1! close1",
		"read after own stat":   "stat1 read1 close1",
		"upgrade":               "upgrade0 stat1 change1! change1",
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { playAskers(t, events) }) })
	}
}

func playAskers(t *testing.T, events string) {
	k, drops := new(Cache), new(attributeDrops)
	k.Init(drops, Goroutines{})
	var asker Asker
	for i, event := range strings.Fields(events) {
		event, want := strings.CutSuffix(event, "!")
		thread := int32(event[len(event)-1] - '0')
		c := Change{Ino: theFile, Thread: thread, Regular: true}
		got, before := false, drops.n
		switch event = event[:len(event)-1]; event {
		case "ask":
			asker = k.Ask(thread)
		case "tell":
			got = !k.Tell(asker, theFile)
		case "stat":
			got = !k.Tell(k.Ask(thread), theFile)
		case "change":
			k.Changed(c)
		case "neighbour":
			for c.Ino++; stripeOf(c.Ino) != stripeOf(theFile); c.Ino++ {
			}
			k.Changed(c)
		case "read":
			c.Read = true
			k.Changed(c)
		case "close":
			got = k.TakeHiddenAtime(theFile)
		case "wait":
			time.Sleep(time.Hour)
		case "upgrade":
			k.Restore(k.State())
		default:
			t.Fatal("unknown event", event)
		}
		if got = got || drops.n > before; got != want {
			t.Errorf("event %d of %q: got %t", i+1, events, got)
		}
	}
}
