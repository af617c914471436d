// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package callers deals with the threads that wait for the reply to a request: it copies their
// buffers, and gives each user a share of the requests that may wait.
package callers
