// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package messages has the commands between a mount and the server that the original lacks: pins,
// trims, the sizes of devices and the results of checks. Each comes with the logic that needs no
// server.
package messages
