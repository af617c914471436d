// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package harness is what the system tests share. These run the program on real mounts, and need
// root, /dev/fuse and the build tag "system". Each subject has a package beside this one, whose
// TestMain calls Main. See doc/design/testing.md.
package harness
