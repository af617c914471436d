// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/internal/ratelog"
)

// Names in the state directory, which is [container.Dir] in the root of the volume.
const (
	policyFile = "policy.toml"
	queueDir   = "queue"   // jobs
	membersDir = "members" // a directory for each process that works on the archive, with its jobs
	intentsDir = "writing" // objects whose copies are not recorded yet
	countsDir  = "counts"  // of verifications; the first count makes it
)

// ErrNoArchive is the error for a volume without an archive.
var ErrNoArchive = fmt.Errorf("the volume has no archive, 'scoutfs archive init --to DIR MOUNT' makes one: %w", unix.ENOENT)

// Options of [Open], [Init] and [Restore].
type Options struct {
	Log      *slog.Logger      // default: discards
	Progress func(bytes int64) // is told of file data that was processed, by any goroutine; may be nil
}

// Archive is the archive of a mounted volume. Its exported methods run one at a time.
type Archive struct {
	o    Options
	rare *ratelog.Log
	m    *mount
	id   string // the same in all destinations, and after a restore

	policy atomic.Pointer[policy.Policy] // in force
	self   string                        // name of this process in membersDir, once it has joined
	urgent atomic.Int32                  // recalls for waiting programs that read now
	quota  quotaLedger

	mu           sync.Mutex
	policyErr    error                      // +checklocks:mu; of the file
	destinations map[[2]string]*destination // +checklocks:mu; by name and address
	unsaved      map[countKey]uint64        // +checklocks:mu; verifications that countsDir lacks
}

func newArchive(path string, o Options) (*Archive, error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("only root can work with an archive: %w", unix.EPERM)
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Progress == nil {
		o.Progress = func(int64) {}
	}
	m, err := openMount(path)
	if err != nil {
		return nil, err
	}
	a := &Archive{o: o, rare: ratelog.New(o.Log), m: m, destinations: make(map[[2]string]*destination)}
	var st unix.Stat_t
	if unix.Lstat(a.path(), &st) == nil && (st.Uid != 0 || st.Mode&(unix.S_IFMT|0o022) != unix.S_IFDIR) {
		err = fmt.Errorf("%s must be a directory that only root can change: %w", a.path(), unix.EPERM)
	} else {
		err = ignore(readNote(a.path(), "id", &a.id), unix.ENOENT)
	}
	if err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// Open opens the archive of the volume that has the path.
func Open(path string, o Options) (*Archive, error) {
	a, err := newArchive(path, o)
	if err != nil {
		return nil, err
	}
	if err = ErrNoArchive; a.id != "" {
		err = a.loadPolicy()
	}
	if err != nil {
		a.Close()
		return nil, fmt.Errorf("%s: %w", a.m.dir, err)
	}
	return a, nil
}

// Close closes the mount.
func (a *Archive) Close() { unix.Close(a.m.fd) }

// path returns a path in the state directory.
func (a *Archive) path(names ...string) string {
	return filepath.Join(a.m.dir, container.Dir, filepath.Join(names...))
}

// PolicyFile is the path of the file that administrators edit.
func (a *Archive) PolicyFile() string { return a.path(policyFile) }

func readPolicy(path string) (*policy.Policy, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	p, err := policy.Parse(text)
	if err == nil {
		err = p.LookupOwners()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return p, nil
}

// loadPolicy puts the policy file in force, or the last good one if it is faulty.
func (a *Archive) loadPolicy() error {
	p, fileErr := readPolicy(a.PolicyFile())
	a.mu.Lock()
	a.policyErr = fileErr
	a.mu.Unlock()
	good, err := getXattr(a.path(), notePrefix+"policy")
	switch {
	case fileErr != nil && err != nil:
		return fileErr
	case fileErr != nil:
		a.rare.Error("policy", "the policy file is faulty, the last good one stays in force: correct it", "err", fileErr)
		if p, err = policy.Parse(good); err != nil {
			return fileErr
		}
		_ = p.LookupOwners() // they were known when it was good
	case p.Text != string(good):
		_ = unix.Setxattr(a.path(), notePrefix+"policy", []byte(p.Text), 0) // else the next time, or on a mount that can write
	}
	a.policy.Store(p)
	return nil
}

// notePrefix starts the names of notes: JSON in xattrs of the state directory's inodes. A note is replaced atomically.
const notePrefix = "trusted.archive."

// readNote leaves v as it is if there is no such note.
func readNote(path, name string, v any) error {
	b, err := getXattr(path, notePrefix+name)
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	return wrap(ignore(err, unix.ENODATA), "read %s of %s", name, path)
}

func writeNote(path, name string, v any) error {
	b, err := json.Marshal(v)
	if err == nil {
		err = unix.Setxattr(path, notePrefix+name, b, 0)
	}
	return wrap(err, "write %s of %s", name, path)
}

func getXattr(path, name string) ([]byte, error) {
	return sized(func(b []byte) (int, error) { return unix.Getxattr(path, name, b) })
}

// sized tries a small buffer first: the kernel allocates and clears one of the same size.
func sized(get func([]byte) (int, error)) ([]byte, error) {
	b := make([]byte, 256)
	n, err := get(b)
	if err == unix.ERANGE {
		b = make([]byte, 1<<16)
		n, err = get(b)
	}
	return slices.Clone(b[:max(n, 0)]), err
}

// newID returns a name for an object or a dump. Names sort by time.
func newID() string {
	now := time.Now().UTC()
	return fmt.Sprintf("%s-%06d-%s", now.Format("20060102-150405"), now.Nanosecond()/1000, randomName())
}

func randomName() string { return strings.ToLower(rand.Text()[:10]) }

// ignore returns nil for an error that is one of the expected ones.
func ignore(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}

func wrap(err error, what string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf(what+": %w", append(args, err)...)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// parallel calls fn for each element, a few at a time: each call mostly waits for the mount.
func parallel[T any](list []T, fn func(int, T)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(len(list), 4) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(list); i = int(next.Add(1)) - 1 {
				fn(i, list[i])
			}
		})
	}
	wg.Wait()
}

// Report is the outcome of a task.
type Report struct {
	Time    time.Time `json:"time"` // of its end
	Files   int64     `json:"files"`
	Bytes   int64     `json:"bytes"`
	Objects int64     `json:"objects"`
	Failed  int64     `json:"failed"`          // files or objects; the log names each
	Error   string    `json:"error,omitempty"` // the first one
}

func (r *Report) add(size int64) { r.Files, r.Bytes = r.Files+1, r.Bytes+size }

// fail counts and logs the failure of one entry, after which the task goes on.
func (a *Archive) fail(r *Report, msg, what string, err error) {
	a.o.Log.Error(msg+"; mend the cause and repeat the command, or let an agent repeat it", "name", what, "err", err)
	a.mu.Lock()
	defer a.mu.Unlock()
	r.Failed++
	r.Error = cmp.Or(r.Error, fmt.Sprintf("%.1000s: %.1000s", what, err))
}
