// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/auditlog"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/recall"
	"scoutfs/archive/restore"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
	"scoutfs/base/text"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/client/quota"
	"scoutfs/client/rundir"
	"scoutfs/client/scan"
	"scoutfs/format"
)

// ErrNoArchive is the error for a volume without an archive.
var ErrNoArchive = fmt.Errorf("the volume has no archive, 'scoutfs archive init --to DIR MOUNT' makes one: %w",
	unix.ENOENT)

// FailureAdvice ends the message of each record in the log that a [Report] counts as a failure.
const FailureAdvice = env.FailureAdvice

// Options of [Open], [InitWith] and [RestoreAt].
type Options struct {
	Log   *slog.Logger // default: discards
	Meter *Meter       // follows the progress of the commands; may be nil
	// KeyFile is the saved key of encrypted destinations. Init and Restore give it to the volume.
	// An archive that is opened with it uses no other key.
	KeyFile string
	// Abandon lets a take-over give up the changes that the destinations have and the volume lacks.
	Abandon bool
	// Dates says whose dates decide what a bucket had at a time, for [RestoreAt] and [Mount]:
	// "archive" or "server". By default the server's decide with lock or versions=first, and
	// otherwise both must give the same files.
	Dates string
}

// Archive is the archive of a mounted volume. Its exported methods run one at a time.
type Archive struct {
	Env          *env.Env
	Dir          *state.Dir
	Queue        *state.Queue
	Destinations *destination.Set
	Inodes       *inode.Table
	Releaser     *recall.Releaser
	log          *auditlog.Log
	listen       func() (users.Listener, error) // nil: an agent serves no commands of users
	close        func()
}

// onHost returns the surroundings of this process, with the mount that has the path.
func onHost(path string, o Options) (_ *env.Env, close func(), _ error) {
	if os.Geteuid() != 0 {
		return nil, nil, fmt.Errorf("only root can work with an archive: run the command as root: %w",
			text.Explained(unix.EPERM))
	}
	keys, err := readKeyFile(o.KeyFile)
	if err != nil {
		return nil, nil, err
	}
	m, err := client.Open(path)
	if err != nil {
		return nil, nil, err
	}
	if err := checkDaemon(m); err != nil {
		m.Close()
		return nil, nil, err
	}
	if dir, _ := filepath.Abs(filepath.Dir(o.KeyFile)); keys != nil && m.Contains(dir) {
		m.Close()
		return nil, nil, invalidf("%s is in the volume, and would be lost with it: name a copy elsewhere", o.KeyFile)
	}
	e := newEnv(m, o)
	e.Keys = keys
	e.Projects = quota.OfMount(m)
	e.OpenView = func(kind env.ViewKind) (*view.View, func(), error) { return openView(m, kind) }
	return e, m.Close, nil
}

// checkDaemon fails unless a mount serves all calls of the archiver.
func checkDaemon(m *client.Mount) error {
	if r := rundir.Longest(rundir.Default.Records(), m.Dir()); r != nil {
		return r.CheckRelease()
	}
	if _, err := m.Stat(format.RootIno); err == unix.ENOTTY {
		return fmt.Errorf("%s is a mount of the kernel module, on which the archiver does not work: mount it with "+
			"this program: %w", m.Dir(), text.Explained(unix.EOPNOTSUPP))
	}
	return nil
}

// openView opens the device anew for each view, since the device may have grown.
func openView(m *client.Mount, kind env.ViewKind) (_ *view.View, close func(), _ error) {
	device, err := scan.OfMount(m)
	if err != nil {
		return nil, nil, err
	}
	s := new(scan.Snapshot)
	if kind == env.Snapshot {
		s, err = device.Snapshot()
	} else {
		s.View, err = view.Newest(device.Meta)
	}
	if err != nil {
		device.Close()
		return nil, nil, err
	}
	return s.View, func() { s.Close(); device.Close() }, nil
}

// newArchive wires the parts. The volume need not have an archive, and no policy is in force yet.
func newArchive(e *env.Env) (*Archive, error) {
	dir, err := state.Open(e)
	if err != nil {
		return nil, err
	}
	a := &Archive{
		Env: e, Dir: dir, Queue: state.NewQueue(e, dir), Destinations: destination.NewSet(e, dir), close: func() {},
	}
	a.log = auditlog.New(e, dir)
	a.Inodes = inode.NewTable(e, dir, a.Destinations)
	a.Releaser = recall.NewReleaser(e, dir, a.Destinations, a.Inodes)
	return a, nil
}

// Open opens the archive of the volume that has the path.
func Open(path string, o Options) (*Archive, error) {
	e, close, err := onHost(path, o)
	if err != nil {
		return nil, err
	}
	a, err := OpenIn(e)
	if err != nil {
		close()
		return nil, err
	}
	a.close = close
	a.listen = func() (users.Listener, error) {
		var st unix.Stat_t
		if err := unix.Stat(e.Volume.Dir(), &st); err != nil {
			return nil, err
		}
		return users.Listen(users.SocketDir, st.Dev)
	}
	return a, nil
}

// OpenIn is [Open] in given surroundings.
func OpenIn(e *env.Env) (*Archive, error) { return openWith(e, (*state.Dir).LoadPolicy) }

func openWith(e *env.Env, loadPolicy func(*state.Dir) error) (*Archive, error) {
	a, err := newArchive(e)
	if err != nil {
		return nil, err
	}
	if a.Dir.ID == "" {
		err = whyNoArchive(e)
	} else {
		err = loadPolicy(a.Dir)
		a.log.Close() // this process may be the first to notice an edit of the policy
	}
	if err == nil && e.Keys != nil {
		err = a.checkNamedKeys()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.Volume.Dir(), err)
	}
	return a, nil
}

// Close writes the last events to the audit log, and closes the mount.
func (a *Archive) Close() {
	a.log.Close()
	a.close()
}

// PolicyFile is the path of the file that administrators edit.
func (a *Archive) PolicyFile() string { return a.Dir.Path(state.PolicyFile) }

// Parts are those parts of the archiver that need this process to be a worker.
type Parts struct {
	Worker   *state.Worker
	Copier   *copier.Copier
	Recaller *recall.Recaller
	Tasks    *maintenance.Tasks
	Restorer *restore.Restorer
}

// As runs fn with this process as a worker.
func (a *Archive) As(ctx context.Context, role string, fn func(*Parts) error) error {
	return a.Queue.Join(ctx, role, a.Destinations.Failing, func(w *state.Worker) error {
		ctx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { a.Env.Repeat(ctx, "saving counts", state.Heartbeat, a.Destinations.SaveCounts) })
		own := &Parts{
			Worker:   w,
			Copier:   copier.New(a.Env, a.Dir, w, a.Destinations, a.Inodes),
			Recaller: recall.New(a.Env, a.Dir, w, a.Destinations, a.Inodes),
			Tasks:    maintenance.New(a.Env, a.Dir, w, a.Destinations, a.Inodes),
			Restorer: restore.New(a.Env, a.Dir, w, a.Destinations, a.Inodes),
		}
		var err error
		if role == state.UserRole || role == state.UserCopyRole { // the agent in this process reports for it
			err = fn(own)
		} else {
			wg.Go(func() { a.Env.Repeat(ctx, "showing the transfers", reportInterval, w.ShowTransfers) })
			err = a.logging(ctx, func() error { return fn(own) })
		}
		stop()
		wg.Wait()
		if err := a.Destinations.SaveCounts(); err != nil {
			a.Env.Log.Warn("the metrics lack the last verifications: see 'scoutfs health'", "err", err)
		}
		return err
	})
}
