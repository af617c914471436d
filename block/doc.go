// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package block is the way to devices: reading, writing and flushing them in
// batches, locks by which openers of one device detect each other, the memory
// for device I/O, the super blocks of a volume, and a cache of verified metadata blocks.
//
// Units: offsets and lengths are bytes and multiples of 4096; a
// [format.Blkno] here counts 64 KiB metadata blocks.
//
// A [File] is a block device or a plain file, opened with O_DIRECT. Batches go
// through a private io_uring ring (package iouring) where that is faster, and
// through pread and pwrite otherwise. Buffers from [AlignedBuf], and the
// frames of a [Cache], lie in slabs of huge pages that are registered with the rings, so that
// the kernel need not look up their pages for each operation, and a device gets each in
// one piece.
//
// A [Cache] is indexed by block number and seq. All blocks are written copy on write:
// the index may have several versions of one block, and a block in it never changes,
// except while it is dirty in a [Writer].
//
//	reader --> Cache.Read --> index -- miss --> Device.Do --> header, crc, Verify --> index
//	writer --> Writer.New, Copy --> dirty --> Writer.WriteFlush --> crc, one Device.Do, flush --> clean
//
// A block is referenced by the index and by each pin. Dropping the last reference
// frees the frame. Eviction is a clock over the index.
//
// Lock order:
//
//	clock.mu
//	  shard.mu
//	frames.mu
//	  freeList.mu
//	    arena.mu
//	      (iouring's)
//	File.mu, for reading over I/O
//	  File.flushing
//
// Only the last two are held over device I/O. Close waits for File.mu.
package block
