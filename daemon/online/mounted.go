// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/client"
	"scoutfs/client/scan"
	"scoutfs/cluster/messages"
	"scoutfs/fence/proof"
	"scoutfs/host/procfs"
	"scoutfs/offline/check"
)

// Help is the paragraph on --online in the help of scoutfs check.
const Help = `With --online the only argument is a mount point, and the volume stays in use on all hosts.
The command needs root. It checks the metadata as of one commit, which the leader keeps for
it, and scoutfs health shows the result on all mounts. It starts again if the leader changes
or metadata space runs low, and exits with 8 after three attempts or if the leader runs the
original. The leader also makes this check by itself: see check_interval_secs in
scoutfs mount --help.`

// commitWait limits the wait for a commit, which damage can keep from ever succeeding.
const commitWait = 10 * time.Second

// Outcome is the result of [Mounted].
type Outcome struct {
	Report     *check.Report
	Result     messages.CheckResult
	Meta, Data string // the devices
	Unrecorded error  // why health has not learned of the result; otherwise nil
}

// Mounted commits the mount that has a path, checks its volume, and gives the result to the mount.
func Mounted(ctx context.Context, path string, o Options) (*Outcome, error) {
	if _, err := os.Lstat(path); err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, errors.Unwrap(err))
	}
	m, err := client.Open(path)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	v, err := scan.OfMount(m)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	data, err := openData(m)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	commit(m)
	began := time.Now()
	r, err := Volume{v.Meta, data, func() (Pin, error) { return m.Pin() }}.Check(ctx, o)
	if err != nil {
		return nil, err
	}
	out := &Outcome{Report: r, Result: Summary(r, time.Since(began)), Meta: v.Meta.Name(), Data: data.Name()}
	out.Unrecorded = m.ReportCheck(out.Result)
	return out, nil
}

// commit tries to get the mount's last changes into the view. The check is worth making without
// them.
func commit(m *client.Mount) {
	done := make(chan error, 1)
	go func() { done <- m.Commit() }()
	select {
	case <-done:
	case <-time.After(commitWait):
	}
}

// openData opens the data device, which is the source of the mount.
func openData(m *client.Mount) (*block.File, error) {
	// The call asks for no attributes, because they need a cluster lock.
	var st unix.Statx_t
	if err := unix.Statx(m.Root().Fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st); err != nil {
		return nil, fmt.Errorf("%s: %w", m.Dir(), err)
	}
	table, err := procfs.Current.Mounts()
	if err != nil {
		return nil, err
	}
	dev := fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor)
	i := slices.IndexFunc(table, func(e procfs.Mount) bool { return e.Dev == dev })
	if i < 0 {
		return nil, fmt.Errorf("%s is not in the table of mounts: run the command where the daemon runs", m.Dir())
	}
	data, err := block.Open(table[i].Source, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return nil, fmt.Errorf("cannot read the data device of %s: %w: run the command where the daemon runs",
			m.Dir(), err)
	}
	return data, nil
}

// NoteRepaired lets this host forget that a volume is damaged, after a repair has left it without
// errors. Its next mount tells the others.
func NoteRepaired(r *check.Report) error {
	return noteRepaired(messages.CheckFile{Registry: proof.DefaultDir, Fsid: r.Fsid}, r)
}

func noteRepaired(f messages.CheckFile, r *check.Report) error {
	if last := f.Load(); last.Damaged() && r.Counts.Errors == 0 {
		return f.Save(Summary(r, 0).After(last))
	}
	return nil
}
