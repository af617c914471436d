// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package env is all that the archiver knows of its surroundings: the volume, the object stores,
// the clock and its own process. No other part makes a system call, so a test can run them all on
// simulated disks in fake time.
package env

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/archive/sealed"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/btree/view"
	"scoutfs/client/quota"
	"scoutfs/host/procfs"
)

// Env is shared by the parts of one archiver.
type Env struct {
	Volume     Volume
	Projects   quota.Volume                                         // the same mount as Volume
	OpenView   func(ViewKind) (v *view.View, close func(), _ error) // callers use [Env.View]
	OpenStore  func(ctx context.Context, address string, opts objects.Options) (objects.Store, error)
	OpenSource func(ctx context.Context, address string, opts objects.Options) (source.Source, error)
	// FileSystemOf describes a directory of the host. It waits as long as that directory does.
	FileSystemOf func(dir string) FileSystem
	// Now is the time of day, which may jump and differ between hosts. Pauses and time limits use
	// the timers of package time, which do not.
	Now     func() time.Time
	Uptime  func() Uptime
	Process Process
	Host    *pipeline.Host // the cores and the memory for transfers; nil stands for a small host
	Spill   spill.Options  // where data goes that is too large for memory
	// PieceSize is that of new copies, and of the frames of compressed objects, in bytes. 0 is the
	// default.
	PieceSize int64
	// Keys are those that the administrator has named. They replace those of the state directory.
	Keys *sealed.Ring
	// Dates is the administrator's choice for a restore or a mount of a past time.
	Dates Dates

	Log    *slog.Logger
	Rare   *stats.RateLog  // the log for messages that may repeat without end
	Meter  *activity.Meter // the progress of the command; nil in an agent
	Board  activity.Board  // see [Env.Show]
	Events activity.Events // see [Env.Record]

	reports   sync.Mutex
	hasNoView atomic.Bool // the last view has failed, and the log says so
}

// Dates says whose dates decide what a bucket had at a time.
type Dates string

// The choices.
const (
	// UsualDates are those of the server. Unless the bucket protects them, those of the archive
	// must give the same files.
	UsualDates   Dates = ""
	ServerDates  Dates = "server"  // when the server has stored each key
	ArchiveDates Dates = "archive" // when the agents have written it, by their own word
)

// Process identifies a process to other archivers.
type Process struct {
	Host  string
	PID   int
	Space string // the same for all processes whose numbers mean the same
	// Exists reports whether a process of the same Space is there.
	Exists func(pid int) bool
}

// Uptime is the reading of a clock that never jumps. Readings with the same Boot can be compared,
// also those of different processes.
type Uptime struct {
	Boot    string        `json:"boot"` // empty if it is unknown
	Elapsed time.Duration `json:"elapsed"`
}

// New returns the surroundings of this process. log may be nil. The caller sets OpenView and
// Projects.
func New(v Volume, log *slog.Logger) *Env {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	host, _ := os.Hostname()
	boot, _ := procfs.BootID()
	self := Process{
		Host: host, PID: os.Getpid(), Space: boot + " " + procfs.Current.Namespace("pid"),
		Exists: func(pid int) bool { return unix.Kill(pid, 0) != unix.ESRCH },
	}
	uptime := func() Uptime {
		var ts unix.Timespec
		if unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) != nil || boot == "" {
			return Uptime{}
		}
		return Uptime{self.Space, time.Duration(ts.Nano())}
	}
	var temp spill.Options
	if v != nil {
		temp.Avoid = v.Contains
	}
	return &Env{
		Uptime: uptime, Host: thisHost(), Spill: temp, OpenSource: openSource, FileSystemOf: fileSystemOf,
		Volume: v, OpenStore: objects.Open, Now: time.Now, Process: self, Log: log, Rare: stats.NewRateLog(log),
	}
}

// thisHost is shared by all parts of the process, so that they have one budget.
var thisHost = sync.OnceValue(func() *pipeline.Host {
	memory := min(procfs.MemoryLimit(), math.MaxInt64)
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		memory = min(memory, uint64(info.Totalram)*uint64(info.Unit))
	}
	return &pipeline.Host{Cores: runtime.GOMAXPROCS(0), Memory: min(int64(memory), procfs.Room()*roomShare)}
})

// roomShare converts [procfs.Room], which is a share of a process's limit, for [pipeline.Host].
const roomShare = 4

func openSource(ctx context.Context, address string, opts objects.Options) (source.Source, error) {
	if strings.HasPrefix(address, "/") {
		return source.OpenDir(ctx, address)
	}
	s, err := objects.Open(ctx, address, opts)
	if p, ok := s.(source.Provider); ok {
		return p.AsSource(), nil
	}
	return nil, First(err, unix.EINVAL)
}

// Since returns how long ago a time of day is. It is negative if a clock was or is wrong.
func (e *Env) Since(t time.Time) time.Duration { return e.Now().Sub(t) }

const idLayout = "20060102-150405"

// announcedSign starts the random part of an ID. No ID of a release up to 0.4 has this digit there.
const announcedSign = "-8"

// NewID returns a name for an object, a dump or a worker. Names sort by the time of day.
func (e *Env) NewID() string { return IDAt(e.Now()) + announcedSign + RandomName()[1:] }

// IDAt returns a string that sorts between the IDs that were made before and after a time.
func IDAt(t time.Time) string {
	return fmt.Sprintf("%s-%06d", t.UTC().Format(idLayout), t.Nanosecond()/1000)
}

// IsAnnouncedID reports whether an ID is from a program that announces each object and dump in its
// volume before it writes them.
func IsAnnouncedID(id string) bool {
	return strings.HasPrefix(id[min(len(id), len(idLayout+"-000000")):], announcedSign)
}

// TimeOf returns when an ID was made, or the zero time if it is none.
func TimeOf(id string) time.Time {
	t, err := time.Parse(idLayout, id[:min(len(id), len(idLayout))])
	if end := len(idLayout + "-000000"); err == nil && len(id) >= end {
		micros, _ := strconv.ParseUint(id[len(idLayout)+1:end], 10, 32)
		t = t.Add(time.Duration(micros) * time.Microsecond)
	}
	return t
}

// RandomName returns ten letters and digits.
func RandomName() string { return strings.ToLower(rand.Text()[:10]) }

// Report is the outcome of a task.
type Report struct {
	Time    time.Time `json:"time"` // when the task finished
	Files   int64     `json:"files"`
	Bytes   int64     `json:"bytes"`
	Objects int64     `json:"objects"`
	Failed  int64     `json:"failed"`          // files or objects; the log names each
	Error   string    `json:"error,omitempty"` // the first failure
}

// Preview is the report that a command would give.
type Preview struct {
	Report
	// Unchecked counts the files for which the real command reads a copy first, which a dry run
	// does not. The report assumes that these copies are good.
	Unchecked int64 `json:"unchecked"`
}

// Add adds the counts of part to a report. Many goroutines may call it and [Env.Fail] at once.
func (e *Env) Add(r *Report, part Report) {
	e.reports.Lock()
	defer e.reports.Unlock()
	r.Files, r.Objects, r.Failed = r.Files+part.Files, r.Objects+part.Objects, r.Failed+part.Failed
	r.Bytes, r.Error = SumOf(r.Bytes, part.Bytes), cmp.Or(r.Error, part.Error)
}

// Count adds one file to a report.
func (e *Env) Count(r *Report, size int64) { e.Add(r, Report{Files: 1, Bytes: size}) }

// FailureAdvice ends the message of each failure in the log.
const FailureAdvice = "; fix the cause and repeat the command, or let an agent repeat it"

// Fail counts and logs the failure of one entry, after which the task goes on. The log leaves out
// an entry that a pause or a signal has interrupted, since there is no cause to fix.
func (e *Env) Fail(r *Report, msg, what string, err error) {
	if !Is(err, context.Canceled) {
		e.Log.Error(msg+FailureAdvice, "name", what, "err", err)
	}
	e.Add(r, Report{Failed: 1, Error: fmt.Sprintf("%.1000s: %.1000s", what, err)})
}

// Repeat calls fn with a pause between the calls until ctx ends.
func (e *Env) Repeat(ctx context.Context, what string, pause time.Duration, fn func() error) {
	for ; ctx.Err() == nil; syncs.Sleep(ctx, pause) {
		if err := fn(); err != nil && ctx.Err() == nil {
			e.Rare.Error(what, what+" failed, trying again: see 'scoutfs archive status'", "err", err)
		}
	}
}
