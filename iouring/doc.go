// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package iouring does batches of reads and writes through private io_uring
// rings.
//
// There is no central reaper. A caller borrows a ring from the [Pool], fills it
// with its batch, submits it in a few pieces, waits for all results, and gives
// the ring back; waking another thread for each request would cost more than the
// request. A batch that is longer than a ring keeps the ring at least half full:
//
//	File.Do --> borrow --> fill --> io_uring_enter --> reap --+--> give back
//	                        ^                                 |
//	                        +----- more, short, EAGAIN -------+
//
// Files and memory are registered with all rings: [Pool.AddFile],
// [Pool.AddBuffer]. An operation uses the registration if its buffer lies in registered
// memory. Registered memory is pinned. Where the kernel can clone a table of buffers
// (6.13), one ring that does no I/O has the registration and all other rings share it;
// otherwise each ring registers by itself. Files and memory that cannot be registered are used
// by descriptor and address.
//
// No operation is lost if the kernel refuses a ring at some point: the pool waits for the
// operations under way, because the kernel uses their buffers, and does the rest with pread
// and pwrite.
//
// Units: offsets and lengths are bytes. Errors of operations are bare, so that the
// caller can add which device they come from.
//
// Lock order: Pool.mu only. It is held while rings are made and tables changed,
// never while operations run.
package iouring
