// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lifecycle

// State is what a daemon is doing.
type State uint8

// The states of a daemon.
const (
	Starting    State = iota // it waits for a server, and mounts the volume
	Resuming                 // it takes a mount over from the previous program of its process
	Serving                  // it answers requests
	Upgrading                // it checks a program and brings the mount to rest, which can be undone
	HandingOver              // it saves the mount's state, and cannot serve the mount again
	Replaced                 // the process runs the next program
	Leaving                  // it answers requests, and unmounts as soon as the mount is free
	Lingering                // it is unmounted, and stays while it has block devices
	Closing                  // it commits and leaves the cluster
	Forced                   // it stops without a commit, and unmounts
	Fenced                   // it stops without a commit, and leaves a mount that returns errors
	Exited                   // the process exits
)

// String names the state.
func (s State) String() string {
	return [...]string{
		"starting", "resuming", "serving", "upgrading", "handing over", "replaced",
		"leaving", "lingering", "closing", "forced", "fenced", "exited",
	}[s]
}

// Event is something that has happened to a daemon.
type Event uint8

// The events. The first ones are reasons to stop, in the order of their urgency.
const (
	none        Event = iota
	Terminate         // a signal asks for a clean unmount, or the mount command has died
	Unmounted         // the kernel has closed the connection
	Force             // a signal asks for a forced unmount
	Fence             // a signal says that the mount is to be fenced
	FoundFenced       // the mount has found out that it was fenced, and has stopped its I/O

	Upgrade // a command asks for an upgrade

	Ready         // the start is complete
	Unwanted      // the volume is open, but mount(2) has failed or the mount command no longer waits
	StartFailed   // the start has failed, and has released what it had
	AtRest        // the upgrade has stopped the mount, and waits for HandOver or CancelUpgrade
	UpgradeFailed // the upgrade has given up, and the mount continues
	Saved         // HandOver has saved the state
	Detached      // AwaitDevices has returned
	Finished      // Close, TakeBack, ForceOff or CutOff has returned
)

// String names the event as the transcripts of the tests do.
func (e Event) String() string {
	return [...]string{
		"none", "terminate", "unmounted", "force", "fence", "found-fenced", "upgrade",
		"ready", "unwanted", "start-failed", "at-rest", "upgrade-failed", "saved", "detached", "finished",
	}[e]
}

// Action is something that the caller does, in the order in which it gets them.
type Action uint8

// The actions. Those that name events run in the background, and report one of these events.
const (
	CancelStart    Action = iota // make the start give up its wait for a server
	OfferUpgrades                // take requests for upgrades from now on
	BeginUpgrade                 // bring the mount to rest: AtRest or UpgradeFailed
	CancelUpgrade                // make the upgrade give up: UpgradeFailed
	ReportFailure                // tell the command of the upgrade why it has failed
	RefuseSecond                 // tell a command that another upgrade runs
	RefuseStopping               // tell a command that the daemon was told to stop
	RefuseUnserved               // tell a command that the volume is unmounted
	HandOver                     // stop all I/O, and save the mount's state: Saved
	Exec                         // run the new program
	ExecLeaving                  // the same, and the new program gets Terminate
	BeginLeaving                 // unmount as soon as the mount is free
	StopLeaving                  // stop trying that
	AwaitDevices                 // wait until no block device is attached: Detached
	Close                        // commit and leave the cluster: Finished
	TakeBack                     // unmount, then do the same: Finished
	CancelClose                  // make Close or TakeBack give up its wait for other mounts
	ForceOff                     // stop all I/O and unmount: Finished
	CutOff                       // stop all I/O and close the kernel's connection: Finished
	Quit                         // exit like a killed daemon, after the commit of the upgrade
	Exit                         // exit with the result of the last step
)

// String names the action as the transcripts of the tests do.
func (a Action) String() string {
	return [...]string{
		"cancel start", "offer upgrades", "begin upgrade", "cancel upgrade", "report failure",
		"refuse second", "refuse stopping", "refuse unserved", "hand over", "exec", "exec leaving",
		"begin leaving", "stop leaving", "await devices", "close", "take back", "cancel close",
		"force off", "cut off", "quit", "exit",
	}[a]
}

// Machine is the life of one program of a daemon. The zero value is in the state Starting.
type Machine struct {
	state    State
	deferred Event // the most urgent reason to stop that waits for a step
}

// Resumed returns the machine of a program that takes a mount over.
func Resumed() Machine { return Machine{state: Resuming} }

// State returns the current state.
func (m *Machine) State() State { return m.state }

// Step is the transition function. It ignores an event that has no meaning in the current state.
func (m *Machine) Step(e Event) []Action {
	switch m.state {
	case Starting, Resuming:
		return m.starting(e)
	case Serving:
		return m.serving(e)
	case Upgrading:
		return m.upgrading(e)
	case HandingOver:
		return m.handingOver(e)
	case Leaving:
		return m.leaving(e)
	case Lingering:
		return m.lingering(e)
	case Closing, Forced, Fenced:
		return m.stopping(e)
	}
	return nil
}

func (m *Machine) starting(e Event) []Action {
	switch e {
	case Ready:
		return m.resume(Serving, OfferUpgrades)
	case Unwanted:
		if m.deferred >= Force {
			return m.enter(Forced, ForceOff)
		}
		return m.enter(Closing, TakeBack)
	case StartFailed:
		return m.enter(Exited, Exit)
	case Terminate:
		m.postpone(e)
		if m.state == Starting { // an inherited mount has users, so it waits for its server
			return []Action{CancelStart}
		}
	case Force, Fence:
		m.postpone(e)
		return []Action{CancelStart}
	case Unmounted, FoundFenced:
		m.postpone(e)
	}
	return nil
}

func (m *Machine) serving(e Event) []Action {
	switch e {
	case Upgrade:
		return m.enter(Upgrading, BeginUpgrade)
	case Terminate:
		return m.enter(Leaving, BeginLeaving)
	case Unmounted:
		return m.enter(Lingering, AwaitDevices)
	}
	return m.abort(e)
}

func (m *Machine) upgrading(e Event) []Action {
	switch e {
	case Upgrade:
		return []Action{RefuseSecond}
	case AtRest:
		if m.deferred == none { // otherwise the upgrade is already cancelled
			return m.enter(HandingOver, HandOver)
		}
	case UpgradeFailed:
		return m.resume(Serving, ReportFailure)
	case Terminate, Unmounted, Force, Fence, FoundFenced:
		m.postpone(e)
		return []Action{CancelUpgrade}
	}
	return nil
}

func (m *Machine) handingOver(e Event) []Action {
	switch e {
	case Upgrade:
		return []Action{RefuseSecond}
	case Terminate, Force, Fence, FoundFenced: // the new program notices an unmount by itself
		m.postpone(e)
	case Saved:
		switch m.deferred {
		case none:
			return m.enter(Replaced, Exec)
		case Terminate:
			return m.enter(Replaced, ExecLeaving)
		}
		return m.enter(Exited, Quit)
	}
	return nil
}

func (m *Machine) leaving(e Event) []Action {
	switch e {
	case Upgrade:
		return []Action{RefuseStopping}
	case Unmounted, Force, Fence, FoundFenced:
		return append([]Action{StopLeaving}, m.serving(e)...)
	}
	return nil
}

func (m *Machine) lingering(e Event) []Action {
	switch e {
	case Upgrade:
		return []Action{RefuseUnserved}
	case Detached:
		return m.enter(Closing, Close)
	}
	return m.abort(e)
}

// stopping is the transition function of the states that wait for their last step.
func (m *Machine) stopping(e Event) []Action {
	switch {
	case e == Finished:
		return m.enter(Exited, Exit)
	case e == Upgrade:
		return []Action{RefuseUnserved}
	case m.state == Closing && (e == Force || e == Fence): // after FoundFenced the close fails by itself
		return []Action{CancelClose}
	}
	return nil
}

// abort handles the events that stop a mount without a commit.
func (m *Machine) abort(e Event) []Action {
	switch e {
	case Force:
		return m.enter(Forced, ForceOff)
	case Fence, FoundFenced:
		return m.enter(Fenced, CutOff)
	}
	return nil
}

func (m *Machine) enter(s State, do ...Action) []Action {
	m.state = s
	return do
}

// postpone keeps a reason to stop until the running step has returned.
func (m *Machine) postpone(e Event) { m.deferred = max(m.deferred, e) }

// resume enters a state after a step has returned, and handles the event that has waited for it.
func (m *Machine) resume(s State, do ...Action) []Action {
	e := m.deferred
	m.state, m.deferred = s, none
	return append(do, m.Step(e)...)
}
