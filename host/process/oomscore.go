// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"os"
	"strconv"
	"strings"
	"sync"
)

// This file protects a daemon when memory is short. The kernel then kills the process with
// the highest score. If it kills a mount's daemon, all applications on the mount fail, and the
// cluster has to fence the mount.

var oomFile = "/proc/self/oom_score_adj" // replaced by tests: lowering the score is a privilege

const (
	oomDaemon  = -900 // like other storage daemons; -1000 would protect a daemon that leaks memory
	oomDefault = 0
)

var oomMu sync.Mutex // held while the score is changed temporarily

func oomScore() (int, error) {
	b, err := os.ReadFile(oomFile)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(b)))
}

func setOOMScore(score int) error { return os.WriteFile(oomFile, []byte(strconv.Itoa(score)), 0) }

// ProtectFromOOM lowers the score of this daemon, unless its service has set a low one.
func ProtectFromOOM() error {
	score, err := oomScore()
	if err != nil || score < oomDefault {
		return err
	}
	return setOOMScore(oomDaemon)
}

// Unprotected calls start, which starts a program, with the default score and the normal scheduling
// policy, so that the program inherits neither the low score nor SCHED_IDLE.
func Unprotected(start func() error) error {
	oomMu.Lock()
	defer oomMu.Unlock()
	if score, err := oomScore(); err == nil && score < oomDefault && setOOMScore(oomDefault) == nil {
		defer func() { _ = setOOMScore(score) }()
	}
	return WithNormalPolicy(start)
}
