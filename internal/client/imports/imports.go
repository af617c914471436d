// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package imports passes `scoutfs archive import` from the command to package archive, whose
// exported names are frozen. See doc/guide/import.md.
package imports

import (
	"context"
	"io"
	"time"
)

// Request says what an import does.
type Request struct {
	Address  string    // of the source
	Dir      string    // a path of the host
	Tar      bool      // the members of the source's tar files become the files
	List     io.Reader // describes the files; may be nil
	Again    bool      // it also adds the files that an earlier run has added, and that are missing
	DryRun   bool
	Progress func() // is called for each entry that is read or made; may be nil
}

// Report is the outcome of an import. Its counts are of names, without directories.
type Report struct {
	Time        time.Time `json:"time"` // of its end
	Source      string    `json:"source"`
	Files       int64     `json:"files"` // added, replaced or marked
	Bytes       int64     `json:"bytes"`
	Directories int64     `json:"directories"` // added
	Replaced    int64     `json:"replaced"`
	Marked      int64     `json:"marked"`    // offline files that existed
	Unchanged   int64     `json:"unchanged"` // at the source
	Skipped     int64     `json:"skipped"`   // the log names each, and the reason
	Failed      int64     `json:"failed"`
	Error       string    `json:"error,omitempty"` // the first one
}

// Source says what depends on a source.
type Source struct {
	Name         string `json:"name"`
	Address      string `json:"address"`
	Files        int64  `json:"files"`
	Bytes        int64  `json:"bytes"`
	IsEstimate   bool   `json:"estimate,omitempty"` // files that no agent has seen yet may be missing
	IsImported   bool   `json:"imported"`           // the last import has finished without a failure
	Skipped      int64  `json:"skipped"`            // by that import
	CanSwitchOff bool   `json:"can_switch_off"`
}

// Package archive sets these. They take an *archive.Archive.
var (
	Run     func(ctx context.Context, archive any, q Request) (Report, error)
	Sources func(archive any) ([]Source, error)
)
