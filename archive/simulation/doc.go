// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package simulation has only tests. They run agents, users and an administrator together, and let
// single calls fail: see doc/design/testing.md#the-archiver.
package simulation
