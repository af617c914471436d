// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package simnet is a network in memory for tests: TCP-like connections and datagrams
// between hosts, over links that delay, lose, repeat, reorder and cut. It is made
// for the fake time of testing/synctest: nothing in it waits but for channels and timers.
//
//	Conn.Write  -> flight, in order --delay, lost: later--> box -> Conn.Read
//	Socket.WriteTo --delay each, lost: never, twice-------> box -> Socket.ReadFrom
//
// A [Link] is one direction between two hosts, so that a cut may be asymmetric. A
// connection over a cut holds back what was written; after [Options.Timeout] it
// ends on both sides, as keepalive and the limit for unacknowledged data do it.
// [Host.Kill] is the end of a process: the kernel resets its connections.
//
// Lock order: Net.mu, then box.mu. Neither is held while anything waits.
package simnet
