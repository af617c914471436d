// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package quorum elects the one mount that runs the server.
//
// Every mount that was given a quorum slot runs an [Agent]. Agents exchange
// 32 byte datagrams to elect a leader of a [format.Term], and each records what
// it did in its slot's 4 KiB block on the metadata device, so that a later leader finds
// earlier ones that may still be writing and has them fenced. The votes only choose a
// leader; exclusive access comes from the blocks and from fencing.
//
//	FOLLOWER --deadline passed--> CANDIDATE --votes--> LEADER --starts--> server
//	    ^                            |                    |
//	    '---- message of a greater term, or the server ended (RESIGNATION) ---'
//
// [Core] is the election without clock, socket, device or goroutine: messages,
// ticks and server states go in, an ordered list of actions comes out. [Agent]
// is the shell around it: one goroutine that alone reads the socket and writes
// the slot's block. Times given to the core count from the agent's start; slots
// are 0 to 14; durations are Go's.
//
// Members of this implementation exchange further messages, which the original drops.
// Once a second each member reports that it is present, so that all know which members
// are alive. Before a member raises the term it asks the other members whether they have
// a leader, so that it does not depose a healthy leader after a network partition. A
// leader that receives messages of too few members searches the device for a successor,
// and stops if there is one.
//
// Safety does not depend on these messages or on any timer, but on the following rules.
// For each of them a test shows what happens without it. ELECT is durable before a server
// starts. The server then reads all blocks, gives up if any has a greater term, and waits
// until all mounts that may still lead are fenced. It writes the super only when its FENCE
// is durable and no other slot has a greater ELECT. STOP follows the end of its I/O, and
// never hides an older leader of the slot. The block of a slot has one writer at a time: a
// new mount's BEGIN ends the records of the previous one.
//
// Lock order: Agent.mu is a leaf. It is never held during I/O.
//
// See doc/reference/protocol.md#elections.
package quorum
