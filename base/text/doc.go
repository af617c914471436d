// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package text reads what people type and save, and makes names and errors fit to be shown.
package text
