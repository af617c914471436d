// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"scoutfs/fence/proof"
	"scoutfs/host/hostdir"
)

// This file asks the power switches for their state, so that `scoutfs health` knows of a wrong
// password before a fence needs it. It switches nothing.

const (
	probePoll  = time.Second     // how often the table is read
	probeEvery = 5 * time.Minute // the longest pause for a switch whose host is on
	// probeAgain is the pause for other switches. Controllers lock an account after quick failures.
	probeAgain = time.Minute
	// Some switches take one session at a time, and all hosts ask them. So a failure counts only
	// if it repeats after a random pause of up to probeSpread.
	probeSpread = 5 * time.Second
)

// probe is the state of one line of the table.
type probe struct {
	proof.Switch
	line   powerSwitch
	due    time.Time
	failed bool               // the last question has failed
	cancel context.CancelFunc // nil unless a question runs
}

type probeResult struct {
	probe   *probe
	device  string
	asked   time.Time
	status  powerStatus
	err     error
	stopped bool
}

// prober has the probes of a table. Only one goroutine uses it.
type prober struct {
	log     *slog.Logger
	ask     func(context.Context, powerSwitch) (powerStatus, error)
	probes  []*probe
	busy    map[string]bool // the devices to which a question runs
	results chan probeResult
}

func newProber(log *slog.Logger) *prober {
	return &prober{log: log, busy: make(map[string]bool), results: make(chan probeResult, agentsMax)}
}

// device names what answers for a line. Several lines may have outlets of one device.
func (s powerSwitch) device() string {
	for _, o := range s.options {
		if cmp.Or(newNames[o.name], o.name) == "ip" {
			return o.value
		}
	}
	return s.String()
}

// follow takes over the lines of a table, which may be nil. An unchanged line keeps its result.
func (p *prober) follow(table *hostTable) {
	old := p.probes
	p.probes = nil
	for _, s := range cmp.Or(table, new(hostTable)).Switches {
		next := &probe{State: proof.SwitchUnasked}
		if i := slices.IndexFunc(old, func(o *probe) bool {
			return o.line.Agent == s.Agent && slices.Equal(o.line.options, s.options)
		}); i >= 0 {
			next = old[i]
			old = slices.Delete(old, i, i+1)
		}
		next.line = s
		next.Line = s.Line
		next.Hosts = table.host(s.Addrs[0]).Addrs
		p.probes = append(p.probes, next)
	}
	stopProbes(old)
}

func stopProbes(list []*probe) {
	for _, x := range list {
		if x.cancel != nil {
			x.cancel()
		}
	}
}

// start begins the questions that are due. A host never uses its own switch, and may not reach it.
func (p *prober) start(ctx context.Context) {
	for _, x := range p.probes {
		line, ask := x.line, p.ask
		if x.cancel != nil || time.Now().Before(x.due) || p.busy[line.device()] || len(p.busy) == agentsMax ||
			isThisHost(hostEntry{Addrs: x.Hosts}) {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		x.cancel = cancel
		p.busy[line.device()] = true
		go func() {
			r := probeResult{probe: x, device: line.device(), asked: time.Now()}
			r.status, r.err = ask(ctx, line)
			r.stopped = ctx.Err() != nil
			p.results <- r
		}()
	}
}

// finish takes the result of a question.
func (p *prober) finish(r probeResult) {
	x := r.probe
	x.cancel()
	x.cancel = nil
	delete(p.busy, r.device)
	pause := probeAgain
	switch {
	case r.stopped:
		return
	case r.err != nil && !x.failed:
		pause = probeSpread
	case r.err != nil:
		if x.State != proof.SwitchFailing {
			p.log.Warn("a power switch fails: check its line in the table of hosts", "ip", x.Hosts[0], "err", r.err)
		}
		x.State = proof.SwitchFailing
	case r.status.Off:
		x.State = proof.SwitchOff
	default:
		x.State = proof.SwitchOn
		pause = probeEvery
	}
	if x.failed = r.err != nil; !x.failed {
		x.Asked = r.asked
	}
	x.due = time.Now().Add(pause - rand.N(pause/2))
}

func (p *prober) switches() (list []proof.Switch) {
	for _, x := range p.probes {
		list = append(list, x.Switch)
	}
	return list
}

// wait returns after the next result or after probePoll.
func (p *prober) wait(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(probePoll):
	case r := <-p.results:
		p.finish(r)
	}
}

// startProbes publishes the switches as not asked yet, and probes them until ctx is done.
func (d *Daemon) startProbes(ctx context.Context) {
	p := newProber(d.log)
	first := d.config
	shown := ""
	show := func() {
		if now := fmt.Sprint(p.switches()); now != shown {
			shown = now
			if err := proof.PublishSwitches(d.runDir, p.switches()); err != nil {
				d.log.Warn("scoutfs health will not see whether the switches work: check the run directory", "err", err)
			}
		}
	}
	_ = hostdir.MkdirAll(d.runDir, 0o755) // show reports the consequence
	p.configure(first)
	show()
	d.wg.Go(func() {
		for ; ctx.Err() == nil; p.wait(ctx) {
			d.mu.Lock()
			config := cmp.Or(d.inspected, first)
			d.mu.Unlock()
			p.configure(config)
			show()
			if len(d.slots) > 0 || d.neverLeads.Load() { // a fence needs the switch for itself
				stopProbes(p.probes)
			} else {
				p.start(ctx)
			}
		}
		for len(p.busy) > 0 {
			p.finish(<-p.results)
		}
		p.follow(nil)
		show()
	})
}

// configure makes the probes use the table and the environment that a fence would use.
func (p *prober) configure(c *configuration) {
	var table *hostTable
	if c.installedAgent() == hostsAgent {
		table, _ = variables(c.env).table() // announceReach reports the error
	}
	var agent HostsAgent
	c.addScriptDefaults(&agent)
	p.ask = agent.power().status
	p.follow(table)
}
