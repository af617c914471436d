// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"scoutfs/block"
	"scoutfs/client/rundir"
	"scoutfs/fence/proof"
)

// ledger has the histories of the volumes that are mounted on this host.
type ledger interface {
	// read returns a list for each volume. An error says which volumes are missing.
	read() ([][]proof.Event, error)
	// add durably adds each event to the volume that knows its mount.
	add(events ...proof.Event) error
}

// statusFiles is the ledger of a run directory.
type statusFiles string

// each calls fn with the file of one mount of each volume, and with others while it fails.
func (dir statusFiles) each(fn func(path string) error) error {
	mounts := make(map[string][]*rundir.Record)
	for _, r := range rundir.Dir(dir).Records() {
		if volume, _, _ := strings.Cut(r.ID, ".r."); r.Lives() && !r.Snapshot {
			mounts[volume] = append(mounts[volume], r)
		}
	}
	results := make(chan error)
	for _, list := range mounts {
		go func() {
			var err error
			for _, r := range list {
				if err = historyError(r, fn(historyFile(r))); err == nil {
					break
				}
			}
			results <- err
		}()
	}
	var err error
	for range mounts {
		err = errors.Join(err, <-results)
	}
	return err
}

func historyFile(r *rundir.Record) string { return filepath.Join(r.StatusTree(), proof.HistoryFile) }

func historyError(r *rundir.Record, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the daemon of %s keeps no history of fences: run scoutfs upgrade", r.Dir)
	} else if err != nil {
		return fmt.Errorf("the daemon of %s cannot reach the history of fences (%w): see scoutfs health", r.Dir, err)
	}
	return nil
}

func (dir statusFiles) read() (lists [][]proof.Event, err error) {
	var mu sync.Mutex
	err = dir.each(func(path string) error {
		list, err := rundir.ReadStatus[[]proof.Event](path)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			lists = append(lists, *list)
		}
		return err
	})
	return lists, err
}

func (dir statusFiles) add(events ...proof.Event) error {
	b, err := json.Marshal(events)
	if err != nil {
		return err
	}
	return dir.each(func(path string) error { return rundir.WriteStatus(path, string(b)) })
}

// History returns the fences of the volume that has a path or a metadata device, the oldest first.
// Without a path it returns those of all volumes of this host that answer, also with an error.
func History(runDir, path string) ([]proof.Event, error) {
	if path == "" {
		lists, err := statusFiles(runDir).read()
		if lists == nil {
			return nil, cmp.Or(err, errors.New("no volume is mounted on this host: name a metadata device with -p"))
		}
		all := append([]proof.Event{}, slices.Concat(lists...)...)
		slices.SortStableFunc(all, func(a, b proof.Event) int { return a.Time.Compare(b.Time) })
		return all, err
	}
	r, err := rundir.Dir(runDir).RecordOf(path)
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return deviceHistory(path)
	case !r.Lives():
		return deviceHistory(r.Meta)
	}
	list, err := rundir.ReadStatus[[]proof.Event](historyFile(r))
	if err != nil {
		return nil, historyError(r, err)
	}
	return *list, nil
}

func deviceHistory(path string) ([]proof.Event, error) {
	dev, err := block.Open(path, block.OpenOptions{ReadOnly: true, NoRing: true})
	if err != nil {
		return nil, err
	}
	defer dev.Close()
	super, err := block.ReadSuper(dev)
	if err != nil {
		return nil, err
	}
	return proof.BlocksOf(dev, super).History()
}

// PrintHistory prints a table.
func PrintHistory(w io.Writer, events []proof.Event) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "TIME\tHOST\tRID\tBY\tWHY\tHOW\tPOWER")
	for _, e := range events {
		by, _ := e.By.MarshalText() // it is empty for an unknown address
		fmt.Fprintf(t, "%s\t%v\t%s\t%s\t%s\t%s\t%s\n", e.Time.Local().Format(time.RFC3339), e.Host, e.Rid,
			cmp.Or(string(by), "-"), cmp.Or(e.Why, "-"), cmp.Or(e.How, "-"), cmp.Or(e.Power, "-"))
	}
	return t.Flush()
}
