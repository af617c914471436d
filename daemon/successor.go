// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/fusefs"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/process"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// successionEnv has the JSON of a succession in the environment of a program that takes a mount
// over.
const successionEnv = "SCOUTFS_SUCCESSION"

// succession is what a program needs to read the state, or to give the mount back without
// understanding it.
type succession struct {
	State, Previous int      // descriptors: of a handoverState, and of the program that wrote it
	Args            []string // the arguments of the mount command
	Foreground      bool
	Leave           bool // a signal has asked the daemon to end
	Failed          bool // the new program has given the mount back

	signals   signals // the signals since the start of this program
	state     *handoverState
	committed bool // this program has changed what the state describes

	awaitBlocks func() error // see ublk.Server.Adopt
}

// findSuccession returns nil unless this program takes a mount over.
func findSuccession() *succession {
	text := os.Getenv(successionEnv)
	os.Unsetenv(successionEnv)
	n := new(succession)
	if text == "" || json.Unmarshal([]byte(text), n) != nil {
		return nil
	}
	terminate := context.Background()
	if n.Leave {
		var cancel context.CancelFunc
		terminate, cancel = context.WithCancel(terminate)
		cancel()
	}
	n.signals = catchSignals(terminate)
	return n
}

// exec runs the program that is open as fd in this process. It returns only if that fails.
func (p *Program) exec(fd int, n *succession) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	path := fmt.Sprint("/proc/self/fd/", fd)
	name, _ := os.Readlink(path)
	if name = strings.TrimSuffix(name, " (deleted)"); !strings.HasSuffix(name, "/scoutfs") {
		name = "scoutfs" // other names select other commands
	}
	env, failed := append(os.Environ(), successionEnv+"="+string(text)), make(chan error)
	return process.WithNormalPolicy(func() error { // it would take SCHED_IDLE for the choice of the administrator
		p.firstThread <- func() { failed <- syscall.Exec(path, append([]string{name}, n.Args...), env) }
		return <-failed
	})
}

// giveBack runs the previous program again if this one has failed before it changed anything.
func (p *Program) giveBack() {
	if n := p.successor; n != nil && !n.committed && !n.Failed {
		n.Failed, n.Leave = true, n.signals.terminated.Err() != nil
		fmt.Fprintln(os.Stderr, "cannot start the previous program:", p.exec(n.Previous, n))
	}
}

// descriptorReader reads a descriptor, and unlike an os.File never closes it.
type descriptorReader int

// ReadAt implements [io.ReaderAt].
func (fd descriptorReader) ReadAt(b []byte, off int64) (int, error) {
	n, err := unix.Pread(int(fd), b, off)
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return max(n, 0), err
}

// inherit reads the state and adopts the kernel's connection.
func (d *Daemon) inherit(n *succession) (err error) {
	h, err := readState(io.NewSectionReader(descriptorReader(n.State), 0, math.MaxInt64))
	if err != nil {
		return fmt.Errorf("read the state of the previous program: %w", err)
	}
	if !h.FS.IsComplete() {
		return errors.New("a release before 0.5 has made this mount: unmount it, and mount it again")
	}
	n.state, d.opts.MetadevPath = h, h.Meta
	o := fuseconn.Options{
		Log: d.log, Syncs: d.wantsSyncs(h.Mount.Snapshot), Buffer: block.AlignedBuf, Free: block.FreeBuf,
		ZeroCopy: &d.lent,
	}
	if d.conn, err = fuseconn.Adopt(h.Conn, o); err != nil {
		return err
	}
	d.kernel.Attach(d.conn)
	d.kernel.Restore(&h.Kernel)
	if v := h.Mount.Volume; v != nil {
		d.kernel.RestoreWriters(v.Writers)
	}
	return nil
}

// mountStatus mounts the status tree, or adopts it. That is the first change of what the state
// describes.
func (d *Daemon) mountStatus(id string, root *mount.Node) (*fusefs.StatusMount, error) {
	n := d.successor
	if n == nil {
		return fusefs.MountStatus(d.args.RunDir, id, root, d.log)
	}
	n.committed = true
	for _, fd := range n.state.descriptors() {
		unix.CloseOnExec(fd)
	}
	for _, fd := range []int{n.State, n.Previous, n.state.Program} {
		unix.Close(fd)
	}
	// The exec has named the process after the number of the descriptor.
	_ = os.WriteFile(procfs.Current.Path("comm"), []byte(filepath.Base(os.Args[0])), 0)
	return fusefs.AdoptStatus(n.state.Status, root, d.log)
}

// announce reports that the mount is served. After an upgrade it also lets other mounts take locks
// again.
func (d *Daemon) announce() {
	n := d.successor
	if n == nil {
		d.log.Info("mounted", "dir", d.args.Dir, "data", d.args.Data, "id", d.m.ID())
		return
	}
	syncs.Await(context.Background(), d.conn.IsServed)
	d.m.Continue()
	go d.reportUpgrade(n, n.state.Began, n.state.Reply) // a forced unmount must not wait for the block devices
	n.state = nil
}

// reportUpgrade answers the command as soon as the block devices are served too.
func (d *Daemon) reportUpgrade(n *succession, began time.Time, reply int) {
	defer unix.Close(reply)
	err := n.awaitBlocks()
	switch pause := time.Since(began).Round(time.Millisecond); {
	case err != nil:
		answer(reply, failureLine(syscall.EIO, fmt.Sprintf("%s continues with version %s, but has lost block devices: "+
			"unmount what is on them, and attach their files again: %v", d.args.Dir, d.args.Version, err)))
	case n.Failed:
		d.log.Error("the new program has failed, the previous one serves the mount again: "+
			"see the lines above for the reason", "dir", d.args.Dir, "pause", pause)
		answer(reply, failureLine(syscall.ENOEXEC, d.args.Dir+" is not upgraded and continues: "+
			"the new program failed to take it over, the daemon's log says why"))
	default:
		d.log.Info("upgraded", "dir", d.args.Dir, "version", d.args.Version, "pause", pause)
		answer(reply, fmt.Sprintf("ok %s: upgraded to version %s after a pause of %v",
			d.args.Dir, d.args.Version, pause))
	}
}
