// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"scoutfs/archive"
	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/client/rundir"
	"scoutfs/daemon/health"
	"scoutfs/format"
	"scoutfs/host/process"
)

const (
	listenPause  = 2 * time.Second  // the pause between attempts to listen
	scrapeLimit  = 30 * time.Second // the time limit for a request, and for its response
	archiveAge   = 30 * time.Second // the state of the archive serves all scrapes for that long
	archiveWait  = 2 * time.Second  // how long a scrape waits for a new state of the archive
	archiveLimit = 20 * time.Second // the time limit for the command that reads that state
)

// startMetrics has requests timed, and serves metrics_addr. It is called before the connection is
// served.
func (d *Daemon) startMetrics() (stop func()) {
	d.conn.LeaveOut(format.IsAwait)
	d.conn.Measure(&d.stats)
	if d.opts.MetricsAddr == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	e := &exporter{d: d, ctx: ctx, rare: stats.NewRateLog(d.log)}
	web := &http.Server{
		Addr: d.opts.MetricsAddr, Handler: health.Handler(e.figures),
		ErrorLog:    slog.NewLogLogger(d.log.Handler(), slog.LevelDebug),
		ReadTimeout: scrapeLimit, WriteTimeout: scrapeLimit, IdleTimeout: 5 * time.Minute, MaxHeaderBytes: 16 << 10,
	}
	go e.listenLoop(web)
	return func() {
		cancel()
		_ = web.Close()
	}
}

// exporter serves the metrics of a daemon.
type exporter struct {
	d       *Daemon
	ctx     context.Context
	rare    *stats.RateLog
	archive syncs.Sample[archiveState]
	host    syncs.Sample[*health.Host]
}

// listenLoop tries until the address is free: a volume matters more than its metrics, and a killed
// daemon keeps the port while a device hangs.
func (e *exporter) listenLoop(web *http.Server) {
	for reported := false; ; reported = true {
		err := limitedServe(e.ctx, web)
		if e.ctx.Err() != nil {
			return
		}
		if !reported {
			e.d.log.Error("cannot serve metrics, trying again: free the port, or mount with another metrics_addr",
				"addr", web.Addr, "err", err)
		}
		time.Sleep(listenPause)
	}
}

func limitedServe(ctx context.Context, web *http.Server) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", web.Addr)
	if err != nil {
		return err
	}
	web.ConnState = new(scrapers).changed
	return web.Serve(l)
}

func (e *exporter) figures() *health.Figures {
	d := e.d
	f := &health.Figures{
		Dir: d.args.Dir, Vitals: d.m.Vitals(),
		Version: d.args.Version, Format: uint64(d.m.Super().FmtVers),
		Counters: d.m.LiveCounters(), Requests: d.stats.Operations(), Waiting: d.conn.Waiting(),
	}
	f.Commits, f.LockWaits = d.m.Latencies()
	f.Host, _ = e.host.Get(0, archiveWait, func() *health.Host { return health.HostOf(d.args.RunDir, d.args.Dir) })
	f.DeadMounts = health.DeadOfVolume(d.args.runDir().Records(), d.m.ID())
	if f.Vitals.Space != nil { // otherwise the command would wait for a server
		state, _ := e.archive.Get(archiveAge, archiveWait, e.readArchive)
		f.Archive, f.ArchiveFailed = state.status, state.failed
		if f.Archive != nil || f.ArchiveFailed {
			faults, fresh := d.faults.Get(archiveAge, archiveWait, d.readArchiveHealth)
			if !fresh && !faults.HasArchive {
				faults = health.SilentArchive()
			}
			faults.AddTo(&f.Facts)
		}
	}
	return f
}

type archiveState struct {
	status *archive.Status // nil without an archive
	failed bool
}

// archiveStatus decodes what `archive status` prints with a flag. It asks in a process of its own.
// A daemon must not use its own mount: if it died during such a call, the call would wait for it,
// and it could never exit.
func (d *Daemon) archiveStatus(ctx context.Context, flag string, v any) error {
	if d.snapshot.Load() { // the archive belongs to the live volume
		return archive.ErrNoArchive
	}
	ctx, cancel := context.WithTimeout(ctx, archiveLimit)
	defer cancel()
	var out []byte
	var err error
	barred := d.args.runDir().Look(ctx, d.args.Dir, func(ctx context.Context) {
		cmd := exec.CommandContext(ctx, "/proc/self/exe", "archive", "status", flag, d.args.Dir)
		cmd.Args[0], cmd.Env, cmd.WaitDelay = "scoutfs", []string{}, time.Second
		out, err = process.Output(cmd)
	})
	if barred != nil {
		return barred
	}
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		if bytes.Contains(exit.Stderr, []byte(archive.ErrNoArchive.Error())) {
			return archive.ErrNoArchive
		}
		return fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(string(exit.Stderr)), " "))
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(out, v)
}

func (e *exporter) readArchive() archiveState {
	status := new(archive.Status)
	err := e.d.archiveStatus(e.ctx, "--json", status)
	switch err {
	case nil:
		if !e.d.opts.MetricsOwners { // the listener asks for no password
			status.Owners = nil
		}
		return archiveState{status: status}
	case archive.ErrNoArchive:
		return archiveState{}
	}
	if e.ctx.Err() == nil && err != rundir.ErrUnmounting {
		e.rare.Error("archive", "metrics lack the archive, since its state cannot be read: try scoutfs archive status",
			"err", err)
	}
	return archiveState{failed: true}
}
