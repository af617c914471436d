// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

// Xattrs that the daemon computes. See doc/reference/interfaces.md#computed-xattrs.
const (
	// StateXattr has the word that `archive ls` prints for a file.
	StateXattr = "user.scoutfs.state"
	// ReleaseXattr says whether the archive lets the ioctl RELEASE free the data of a file.
	ReleaseXattr   = "user.scoutfs.release"
	ReleaseRefused = "refused"
	ReleaseAllowed = "allowed"
	// ProofXattr, followed by a challenge of ChallengeLen bytes, has a value that only the daemon
	// can compute. The kernel gives it only to a caller that may read the inode.
	ProofXattr   = "user.scoutfs.proof."
	ChallengeLen = 26
)
