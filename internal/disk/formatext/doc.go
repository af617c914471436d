// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package formatext has our additions to package format, whose exported names are frozen: further
// ioctls, the news of a larger size, the stored form of projects, and shared defaults.
package formatext
