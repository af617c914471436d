// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

var simBlows = []SimBlow{
	KillBefore, KillAfter, FailBefore, FailAfter, ShortPause, LongPause, CrashHost, ClockAhead, ClockBehind,
	Overtake, Outrun,
}

// simPlace names a call. Calls are concurrent, so it counts only those of one site.
type simPlace struct {
	step string
	site string // or its start: "ROLE OP NAME CALLERS"
	n    int    // of the matching calls from the start of the step on, from 1
}

// simFault is a blow at a place.
type simFault struct {
	blow SimBlow
	simPlace
}

func (f simFault) String() string { return fmt.Sprintf("%s,%s,%d,%s", f.blow, f.step, f.n, f.site) }

// siteOf leaves out the part of a name that differs between runs.
func siteOf(role string, c simtest.Call) string {
	name := c.Name
	if i := strings.IndexAny(name, "0123456789-"); i >= 0 {
		name = name[:i]
	}
	return role + " " + c.Op + " " + name + " "
}

// matches looks at the stack only if it has to.
func (p *simPlace) matches(site string) bool {
	return strings.HasPrefix(site, p.site) || strings.HasPrefix(p.site, site) && p.site == site+simtest.Callers(2)
}

// slowCalls take some time, so that the calls of users and of other processes fall between them. An
// idle agent makes none of these.
var slowCalls = []string{"ReadOnline", "SetHidden", "Release", "Stage", "store.Put", "store.Open", "store.Delete"}

// simWatch is the hook of one process.
type simWatch struct {
	*simRun
	p       *simtest.Process
	role    string
	machine *simMachine // nil on another volume
	isLate  bool        // the process began after its volume lost the destinations, or missed a dump

	mu          sync.Mutex
	intents     map[string]bool // objects whose intents it has made, and whether they are committed
	unprotected []string        // objects that it has written without a committed intent
}

func (w *simWatch) hook(c simtest.Call, do func() error) error {
	if slices.Contains(slowCalls, c.Op) {
		time.Sleep(30 * time.Millisecond)
	}
	if c.Op == "ReadOnline" {
		w.disturb(c.Ino)
	}
	checked := func() error { return w.checkRules(c, do) }
	switch w.blowAt(w.role, c) {
	case KillBefore:
		w.p.Kill()
	case KillAfter:
		defer w.p.Kill()
	case FailBefore:
		return syscall.EIO
	case FailAfter:
		_ = checked()
		return syscall.EIO
	case ShortPause:
		w.pause(w, 2)
	case LongPause:
		w.pause(w, len(simSteps))
	case CrashHost:
		defer w.crash()
	case ClockAhead:
		w.jumpClock(w.p.Host, 400*24*time.Hour)
	case ClockBehind:
		w.jumpClock(w.p.Host, -400*24*time.Hour)
	case Overtake:
		w.overtake(c, 100*time.Millisecond)
	case Outrun:
		w.overtake(c, 8*time.Second)
	}
	return checked()
}

// blowAt counts a call, and returns the blow that is due at it, if any.
func (r *simRun) blowAt(role string, c simtest.Call) SimBlow {
	r.mu.Lock()
	defer r.mu.Unlock()
	site := siteOf(role, c)
	if r.census != nil {
		r.census[simPlace{step: simSteps[r.step].name, site: site + simtest.Callers(2)}]++
	}
	for i := range r.armed {
		f := &r.armed[i]
		if f.n <= 0 || !f.matches(site) {
			continue
		}
		if f.n--; f.n == 0 {
			r.fired++
			r.notef("%s at %s %d %s", f.blow, site+simtest.Callers(4), c.Ino, c.Name)
			return f.blow
		}
	}
	return ""
}

func (w *simWatch) crash() {
	if w.machine == nil {
		w.p.Kill()
		return
	}
	defer w.mounting.Acquire()()
	if old := w.machine.host(); old.Host == w.p.Host {
		old.Crash()
		w.machine.now.Store(old.Another(old.Name))
	}
}

func (r *simRun) jumpClock(h *simtest.Host, d time.Duration) {
	h.Mount.JumpClock(d)
	r.locked(func() { r.keepsDeleted = false })
}

// pause stops a process for some steps. Another agent serves the programs of its mount meanwhile.
func (r *simRun) pause(w *simWatch, steps int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// These steps wait for their commands.
	waits := slices.Contains([]string{"import", "clone", "rollback"}, simSteps[r.step].name)
	if waits || r.step >= simStepOf("settle") {
		w.p.Pause(SimLease)
		return
	}
	w.p.Pause(CommandLimit)
	r.paused[w.p], r.pausedAt = min(r.step+steps, simStepOf("settle")), time.Now()
	if w.role == "agent" {
		r.agents.Go(func() { r.keepAgent(w.machine, func() bool { return r.isPaused(w.p) }) })
	}
}

func (r *simRun) isPaused(p *simtest.Process) (is bool) {
	r.locked(func() { _, is = r.paused[p] })
	return is
}

func (r *simRun) overtake(c simtest.Call, wait time.Duration) {
	r.mu.Lock()
	isOfFile := slices.ContainsFunc(r.files, func(f *simFile) bool { return f.ino == c.Ino })
	if r.step < simStepOf("settle") {
		for _, w := range r.writers {
			r.commands.Go(func() {
				w.each(func(f *simFile) {
					if !f.isRotten && (f.ino == c.Ino || !isOfFile) {
						w.overwrite(f)
					}
				})
			})
		}
	}
	r.mu.Unlock()
	time.Sleep(wait)
}

// checkRules makes a call, and reports it if it breaks a rule of the package comment. Such a call
// loses data only together with other faults, so the checks of the contents may not show it.
func (w *simWatch) checkRules(c simtest.Call, do func() error) error {
	key := PlainKey(c.Name)
	object, isObject := destination.ObjectID(key), strings.HasPrefix(c.Name, destination.ObjectsPrefix)
	// The marker exists, so an attempt to put it changes nothing.
	if w.isLate && (c.Op == "store.Put" && key != objects.Marker || c.Op == "store.Delete") {
		w.problem("a volume that is not the owner changes a destination: %s %s", c.Op, c.Name)
	}
	if c.Op == "SetHidden" && c.Name == "scoutfs.hide.archive.damaged.online" && w.isHealthy(c.Ino) {
		w.problem("healthy data of inode %d is taken for damaged", c.Ino)
	}
	if c.Op == "store.Warm" && (w.role == "repack" || w.role == "dump") {
		w.problem("a %s orders the fetch of %s", w.role, c.Name)
	}
	if name, ok := strings.CutPrefix(c.Name, SimCopyMark); ok && c.Op == "RemoveHidden" && w.role == "repack" {
		w.checkDrop(c.Ino, name)
	}
	var made []string
	w.mu.Lock()
	switch {
	case c.Op == "store.Put" && isObject && !w.intents[object]: // harmless if it has only names
		w.unprotected = append(w.unprotected, object)
	case c.Op == "SetHidden" && strings.HasPrefix(c.Name, SimCopyMark) &&
		slices.Contains(w.unprotected, c.Name[strings.LastIndex(c.Name, ".")+1:]):
		w.problem("an object is written before its intent is committed: %s", c.Name)
	case c.Op == "Commit":
		for object := range w.intents {
			made = append(made, object)
		}
	}
	w.mu.Unlock()
	if c.Op == "store.Delete" && isObject && w.hasIntent(object) {
		w.problem("an object is deleted although it has an intent: %s", c.Name)
	}
	if err := do(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if parts := strings.Split(c.Name, "."); c.Op == "Mknod" && len(parts) == 3 {
		w.intents[parts[2]] = false
	}
	for _, object := range made {
		w.intents[object] = true
	}
	return nil
}

// checkDrop looks at a file whose record of a copy is about to go. If that is the last one of its
// destination, it must be leaving, and another one must stay.
func (w *simWatch) checkDrop(ino format.Ino, name string) {
	p := w.p.Host.Process()
	defer p.Kill()
	has := make(map[string]bool)
	note := func(x client.Xattr) bool {
		has[x.Name] = true
		return false
	}
	a, err := p.Env.Volume.Attrs(ino)
	if err != nil || a.Size == 0 || p.Env.Volume.Xattrs(ino, false, note) != nil || !has[SimCopyMark+name] {
		return
	}
	destinationOf := func(name string) string {
		if strings.HasPrefix(SimCopyMark+name, format.SumsPrefix) { // checksums and watches are no copies
			return ""
		}
		return container.Unalias(strings.Split(name+".", ".")[1])
	}
	to := destinationOf(name)
	for mark := range has {
		other, ok := strings.CutPrefix(mark, SimCopyMark)
		if !ok || other == name || destinationOf(other) == "" {
			continue
		}
		if destinationOf(other) == to || has[SimLeavingMark+name] && !has[SimLeavingMark+other] {
			return
		}
	}
	if to != "" {
		w.problem("inode %d drops its last copy in %s unsafely: %v", ino, to, has)
	}
}

// isHealthy reports whether nothing can have made the online data of a file look damaged.
func (r *simRun) isHealthy(ino format.Ino) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(r.faults, func(f simFault) bool {
		return f.blow == FailBefore || f.blow == FailAfter
	}) &&
		slices.ContainsFunc(r.files, func(f *simFile) bool { return f.ino == ino && !f.isRotten })
}

const simIntents = ".scoutfs-archive/" + state.IntentsDir

func (w *simWatch) hasIntent(object string) (has bool) {
	_ = w.p.Host.Try(func(u simtest.User) { // a host that has crashed deletes nothing
		has = slices.ContainsFunc(u.List(simIntents), func(name string) bool {
			return strings.HasSuffix(name, "."+object)
		})
	})
	return has
}
