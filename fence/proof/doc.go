// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package proof has the evidence that a mount can no longer write: the registry of the mounts of
// this host, and the blocks through which hosts tell each other of deaths. It also has the files
// with which the fence daemon tells the mounts of its host what it can do.
package proof
