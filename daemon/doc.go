// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package daemon is the process that serves a mount, and the commands' side of each conversation
// with that process.
//
//	command                          daemon
//	[Program.Mount] -- socket pair --> start --.
//	[Upgrade] ------- upgrade socket ----------+--> loop <--> [lifecycle.Machine]
//	[ForceUnmount], fence -- signals ----------+     |
//	[Unmount] -- umount(2) --> the kernel -----'     '--> steps: bringToRest, close, forceOff, ...
//	[AttachBlock], [DetachBlock] -- block socket -------> [ublk.Server]
//
// A [Daemon] wires a [mount.Mount] to the kernel. All that can change its course is an event for
// one loop. The loop asks the state machine of package lifecycle what follows, and runs each long
// step in a goroutine whose result is the next event. These are the main states:
//
//	STARTING --> SERVING --> LEAVING --> LINGERING --> CLOSING --> EXITED
//	RESUMING -->  |  ^ '--------------------^
//	   ^          v  |
//	   |        UPGRADING            SERVING, LEAVING, LINGERING --> FORCED or FENCED --> EXITED
//	   |          |
//	   '-- exec - HANDING OVER
//
// An upgrade replaces the program of the process, and with it the Daemon. handover.go is the part
// of the old program, and successor.go is that of the new one; see doc/design/upgrade.md. The two
// programs may be of different releases, and so may a command and a daemon. So the messages on the
// sockets, the arguments of the daemon and the state of a handover must stay compatible.
//
// Commands find a daemon through its record in the run directory, see package rundir.
package daemon
