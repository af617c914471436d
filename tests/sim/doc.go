// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package sim has tests that run a whole node on simulated disks from one
// seed: a server, a lock client, transactions and a volume, under a generated
// workload, which a model in memory follows. They cut the power at every write
// and flush, fail every read, write and flush once, and damage metadata. The
// package itself is empty.
//
// TestCluster runs several real mounts, as package mount makes them, on shared disks and
// a simulated network under fake time, while hosts are killed or paused, disks are slow or
// fail, and links are bad. Each cluster gets some of these kinds of trouble, more or less often.
//
// Units: bytes, unless a name says blocks. Events of a tape are counted from 1;
// "cut n" is the power failing after n of them.
//
//	workload -> node -> tap -> disk          a model keeps the state after each operation
//	                     |
//	                    tape: writes, flushes --cut--> image -> new node -> compare, check
//
//	hosts --mount.Host--> simnet, shared disks     a ledger keeps the results of all operations
//	  ^                       ^                     |
//	  +------- trouble -------+     each 100 ms: locks; always: super writers; at the end: all files, check
//
// The metadata device of a node is so small that blocks are written again soon after they were
// freed. That counts as low on metadata, but the service hides it from the mount. Merges of
// log trees start at random, and progress only while the workload sleeps, so that operations
// and faults come between all their steps. Volumes that TestOneState, TestEveryIO and
// TestDamage begin with had several mounts, which died during such a merge.
//
// Every failure prints the seed and the cut, or the seed and the number of the I/O, that
// repeat it: SEED= and CUT= (or IO=) in the environment run only that; RUNS= is the
// number of seeds, STEPS= that of operations, ROUNDS= that of damaged volumes. The flag
// -campaign runs the long forms. What a cluster does from a seed is much the same each time,
// not exactly: goroutines run in any order, and mounts take their ids from the system.
//
// Lock order: opener.life, shared.mu, cluster.mu; tape.mu is held over the disk's own
// operations, ledger.mu over nothing.
package sim
