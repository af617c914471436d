// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package volume is the file system proper: inodes, names, extended
// attributes, file data, indexes, totals and orphans, as POSIX and archive
// calls in the vocabulary of system calls. It knows nothing of FUSE.
//
// A [Volume] keeps no object for an inode. The truth is in items, which
// [txn.Engine] caches under the cluster locks of [lock.Client]; beside them
// there is only a table of how often the kernel refers to each inode, one of
// the data versions that no program has seen, and a fixed number of mutexes that inodes share.
//
// Units: offsets and sizes of files are bytes; a block is 4 KiB; iblock is a
// logical block of a file, blkno one of the data device.
//
// # Writing an operation
//
// Every call has an op, from v.start to op.end. A call that changes inodes has these steps:
//
//  1. Declare the inodes with op.addInode, which returns an index of op.inodes. Set fresh in the
//     inodeEdit of an inode that the operation creates, and data if the operation changes file
//     data: data_seq is then set too.
//  2. Lock them all with op.lockInodes; op.lockInode does both for a single inode. Then acquire
//     other cluster locks, such as that of the orphans, in the order below.
//  3. Call op.change with a function that makes all changes of one transaction. It is called with
//     the old inodes read into old and in, the mutexes locked, and op.tx open.
//  4. In the function, check again what was decided before the locks were held, and return errAgain
//     if it does not hold any more: op.again, in which such an operation runs, repeats it. Change
//     the fields of in, change other items through op.tx, and store every changed inode with
//     op.writeInode, which also updates its index items. An error undoes all changes.
//  5. Update the reference table (refs) last, in the same function: a deletion on this mount then
//     sees all of the operation or nothing. An inode that the reply gives to the kernel needs one
//     refs.Add, and the kernel returns it through [Volume.Forget]. An inode that lost its last link
//     goes to op.unlinked.
//
// An operation too large for one transaction calls op.changeFull for each step; what one step
// leaves must be valid by itself. op.changeItems is for changes without op.writeInode. A call that
// may meet offline data runs in op.await. A step that overwrites data in place has to ask first
// whether a program can have seen its version: see version.go.
//
// Two parts of an op have types of their own. A step that changes file data first calls
// op.marks.check, since the file may be attached as a block device. It gets new blocks from
// op.projects.alloc, which keeps the limits of projects.
//
//	o := v.start(c)
//	defer o.end()
//	s, err := o.lockInode(ino)
//	if err != nil {
//		return err
//	}
//	return o.change(txn.Allocating, func() error {
//		s.in.Ctime = v.timestamp()
//		return o.writeInode(s)
//	})
//
// # Locks
//
// Lock order, outermost first:
//
//	rename lock (cluster)
//	  inode groups (cluster), ascending by number, at most five
//	    quota rules (cluster)
//	      orphans, totals, xattr index (cluster)
//	        gate of a data version (versionGate)
//	          inode index (cluster), ascending by type and sequence
//	            hold of the transaction, or an update of the kernel's sizes
//	              stripes (mutexes shared by inodes), ascending
//	                tables: references, waiters, inode numbers, versions (leaf mutexes)
//
// A cluster lock is never waited for with a hold, a stripe or a leaf mutex
// held, and a hold never with a stripe held. So a commit waits at most for the
// device, and a revocation at most for a commit.
//
// See doc/reference/semantics.md.
package volume
