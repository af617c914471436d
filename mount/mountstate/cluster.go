// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountstate

import "scoutfs/format"

// Cluster is the state of a volume's cluster as seen from one place: a mount, or a host
// that only has the metadata device. Its JSON is the file quorum_status.json of the status tree
// and the output of the command quorum-status, so its field names must not change.
type Cluster struct {
	Fsid string `json:"fsid"` // 16 hex digits
	Rid  string `json:"rid"`  // the mount that reports this; "" without one
	Slot *int   `json:"quorum_slot_nr"`
	// LeaderSlot is nil if there is no leader, as far as can be seen from here.
	LeaderSlot  *int        `json:"leader_slot"`
	Term        format.Term `json:"term"`
	VotesNeeded int         `json:"votes_needed"`
	Server      *Server     `json:"server"` // nil without a leader
	Slots       []Slot      `json:"slots"`
	// ServerError is why the last server of this mount failed; empty while there is a leader.
	ServerError string `json:"server_error,omitempty"`
	// Fencing lists the mounts that the server is waiting to see fenced. It is nil on all mounts
	// but the leader's.
	Fencing []Fence `json:"fencing"`
	// Late lists the mounts that do not give back locks that other mounts wait for. It is empty
	// on all mounts but the leader's.
	Late []Late `json:"late_locks,omitempty"`
	// Stalled lists the devices of this mount that do not answer.
	Stalled []Device `json:"stalled_devices,omitempty"`
	// Damage is the error of the last server of this mount that found damage.
	Damage string `json:"damage,omitempty"`
	// Unstopped lists the slots of earlier leaders that have neither stopped nor been fenced. No
	// server starts before.
	Unstopped []int `json:"unstopped_slots,omitempty"`
	// Snapshot says that the mount has read-only devices, and so has no cluster.
	Snapshot bool `json:"snapshot,omitempty"`
	// Unreachable is the elected server if no connection to it can be made.
	Unreachable *Unreachable `json:"unreachable,omitempty"`
	// SlotError is why a mount that has started cannot vote with its slot.
	SlotError string `json:"slot_error,omitempty"`
	// HostAddresses are the addresses by which other hosts may reach the host of this mount.
	HostAddresses []string `json:"host_addresses,omitempty"`
}

// Server is the state of the leader's server.
type Server struct {
	State string `json:"state"` // down, starting, up, stopping
	// Mounts counts the mounts that the server knows, Recovering those of them that have not
	// reconnected since it started. Both are nil on all mounts but the leader's.
	Mounts     *int `json:"mounts"`
	Recovering *int `json:"recovering"`
	// Missing lists the recovering mounts.
	Missing []Missing `json:"missing,omitempty"`
}

// Missing is a mount that has not reconnected to a new server.
type Missing struct {
	Rid     string `json:"rid"`
	Address string `json:"address"` // the address of the mount's host
	Confirm string `json:"confirm"` // see [Fence]
}

// Slot is one quorum slot.
type Slot struct {
	Slot    int      `json:"slot"`
	Address string   `json:"address"`
	Rid     string   `json:"rid"` // the last mount that used the slot; "" if none did
	State   string   `json:"state"`
	Seen    *float64 `json:"seen_secs_ago"` // the age of its last datagram; nil if there was none
}

// Fence is a request to fence a mount.
type Fence struct {
	Rid     string `json:"rid"`
	Address string `json:"address"`
	Reason  string `json:"reason"`
	Elapsed int    `json:"elapsed_secs"`
	Fenced  bool   `json:"fenced"`
	Error   bool   `json:"error"`
	Answers bool   `json:"answers"` // the mount reconnected, and continues unless the agent succeeds
	// Writing 1 to File confirms that the mount can write no more. File is empty while the leader
	// holds the request back, for lack of a majority.
	File string `json:"file"`
	// Confirm is the command that confirms it, also for later servers.
	Confirm string `json:"confirm"`
}

// Late is a mount that has not given back locks in time.
type Late struct {
	Rid     string `json:"rid"`
	Address string `json:"address"`
	Lock    string `json:"lock"` // what the first of them covers
	Mode    string `json:"mode"`
	Locks   int    `json:"locks"`       // the number of late locks
	Waited  int    `json:"waited_secs"` // how long the server has waited for the first one
	// Stalled is how long a device of that mount has not answered, 0 if its devices work. It is
	// nil if the mount does not report it, as mounts of the original do not.
	Stalled *int `json:"stalled_secs"`
}

// States of a slot.
const (
	SlotLeader     = "leader"
	SlotFollower   = "follower"   // heartbeat received a moment ago
	SlotCandidate  = "candidate"  // the mount that reports this stands for election
	SlotSilent     = "silent"     // the slot is in use, but has sent no heartbeat for several seconds
	SlotMounted    = "mounted"    // the slot is in use; heartbeats cannot be received here, or are not due yet
	SlotUnmounted  = "unmounted"  // its last mount ended cleanly, or there was none
	SlotUnreadable = "unreadable" // its quorum block cannot be read
)

// Device is a device of a mount that does not answer.
type Device struct {
	Device string `json:"device"`
	Secs   int    `json:"secs"` // the time since the device last completed a request
}

// Unreachable is a server to which a mount cannot connect by TCP.
type Unreachable struct {
	Slot    int    `json:"slot"`
	Address string `json:"address"` // includes the port
	Error   string `json:"error"`
	Secs    int    `json:"secs"` // the time since the first failed attempt
}
