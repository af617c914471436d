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
		"long ago":              "stat2 wait0 change1",
		"overtaken":             "ask2 change1 tell2! change1 stat2",
		"overtaken, displaced":  "ask2 change1 neighbour1 tell2!",
		"change of a neighbour": "ask2 neighbour1 tell2 neighbour1! change1!",
		"own chmod":             "change1 chmod1 stat2 change1!",
		"read":                  "stat2 read1 close1! close1",
		"read after own stat":   "stat1 read1 close1",
		"upgrade":               "upgrade0 stat1! stat1 change1! change1",
	} {
		file := askedInode{theFile, true}
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { file.play(t, events) }) })
	}
}

// TestNewAccess: no change makes the kernel ignore the reply that brings a new mode.
func TestNewAccess(t *testing.T) {
	for name, events := range map[string]string{
		"same mode":          "stat2 lose0 stat2 change1!",
		"change first":       "stat2 lose0 remote0 change1 stat2! change1",
		"reply first":        "lose0 remote0 stat2! change1 stat3! change1",
		"a neighbour":        "stat2 lose0 remote0 stat2! neighbour1! change1",
		"taken in time":      "lose0 remote0 stat2! wait0 stat3 change1!",
		"asked much later":   "lose0 remote0 wait0 stat2! change1",
		"asked again":        "lose0 remote0 entry2! stat2 change1!",
		"twice in a list":    "lose0 remote0 entry2! entry2! change1",
		"unknown threads":    "lose0 remote0 stat0! stat0! change1",
		"two losses":         "lose0 remote0 lose0 stat2! lose0 change1 stat2 change1!",
		"changed back":       "lose0 remote0 entry2! wait0 lose0 back0 stat2! change1",
		"back after a chmod": "lose0 chmod1 stat2 lose0 back0 stat2! change1",
		"not in memory":      "evict0 stat2! change1 stat2 change1!",
		"ACL":                "stat2 wait0 acl1! wait0 change1 stat2! change1 stat2 change1!",
		"chmod after an ACL": "acl1! chmod1 stat2 change1!",
		"move":               "lose0 remote0 stat2! move1 stat2 move1!",
		"upgrade":            "upgrade0 remote0 change1! wait0 stat2! change1",
	} {
		for kind, inode := range map[string]askedInode{
			"file": {theFile, true}, "directory": {theFile, false}, "root": {format.RootIno, false},
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { inode.play(t, events) })
			})
		}
	}
}

// TestAccessChangedBack: a mode is news for a file if the kernel has got another one in between.
func TestAccessChangedBack(t *testing.T) {
	first, second := Inode{Regular: true, Access: Access{Mode: 1}}, Inode{Regular: true, Access: Access{Mode: 2}}
	for name, reply := range map[string]func(*Rules){
		"entry":   func(r *Rules) { (&Call{Rules: r}).GuardEntry(theFile, second) },
		"setattr": func(r *Rules) { r.Refs.NoteSetattr(theFile, second.Access) },
	} {
		r := new(Rules)
		r.Refs.Add(theFile, 1, false)
		r.Refs.markStale(0, true, map[format.Ino]Inode{theFile: first})
		reply(r)
		r.Refs.markStale(0, true, map[format.Ino]Inode{theFile: second})
		if !r.Refs.hasOtherAccess(theFile, first.Access) || !r.Refs.isNewAccess(theFile, first.Access) {
			t.Errorf("after %s, the first mode is no news", name)
		}
	}
}

// askedKernel gives [Rules] the methods of a [Cache] that the events need.
type askedKernel struct {
	Kernel
	cache Cache
}

func (k *askedKernel) Sizing() Sizing   { return NoSizes }
func (k *askedKernel) Changed(c Change) { k.cache.Changed(c) }

func (k *askedKernel) InvalidateInode(ino format.Ino, pages bool) bool {
	return k.cache.InvalidateInode(ino, pages)
}

type askedInode struct {
	ino     format.Ino
	regular bool
}

func (in askedInode) play(t *testing.T, events string) {
	r, kernel, drops := new(Rules), new(askedKernel), new(attributeDrops)
	k := &kernel.cache
	k.Init(drops, drops, Goroutines{})
	r.Init(Options{Kernel: kernel})
	r.Refs.Add(theFile, 1, !in.regular)
	var asker Asker
	f := Inode{Regular: in.regular, Access: Access{Mode: 1}}
	for i, event := range strings.Fields(events) {
		time.Sleep(time.Microsecond)
		event, want := strings.CutSuffix(event, "!")
		thread := int32(event[len(event)-1] - '0')
		c := Change{Ino: in.ino, Thread: thread, Old: f.Access, New: f.Access, Regular: in.regular}
		got, before := false, drops.n
		switch event = event[:len(event)-1]; event {
		case "ask":
			asker = k.Ask(thread)
		case "tell":
			got = !k.Tell(asker, in.ino)
		case "stat":
			asker = k.Ask(thread)
			(&Call{Rules: r, Request: Request{Thread: thread, Stat: true}}).ConfirmSize(nil, in.ino, f)
			got = !k.Tell(asker, in.ino)
		case "entry":
			asker = k.Ask(thread)
			(&Call{Rules: r, Request: Request{Thread: thread}}).GuardEntry(in.ino, f)
			got = !k.Tell(asker, in.ino)
		case "change":
			r.Changed(c)
		case "neighbour":
			for c.Ino++; stripeOf(c.Ino) != stripeOf(in.ino); c.Ino++ {
			}
			r.Changed(c)
		case "move":
			r.Moved(in.ino, f.Access)
		case "acl":
			f.Access.Mode++
			c.New = f.Access
			r.Changed(c)
		case "chmod":
			f.Access.Mode++
			r.Refs.NoteSetattr(in.ino, f.Access)
		case "lose":
			r.Refs.markStale(0, true, map[format.Ino]Inode{in.ino: f})
		case "evict":
			r.Refs.markStale(0, true, nil)
		case "remote":
			f.Access.Mode++
		case "back":
			f.Access.Mode--
		case "read":
			c.Read = true
			r.Changed(c)
		case "close":
			got = k.TakeHiddenAtime(in.ino)
		case "wait":
			time.Sleep(askTime)
		case "upgrade":
			r.Restore(r.State())
			k.Restore(k.State())
		default:
			t.Fatal("unknown event", event)
		}
		if got = got || drops.n > before; got != want {
			t.Errorf("event %d of %q: got %t", i+1, events, got)
		}
	}
}
