// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// The daemon switches fenced hosts on, and not the agent, which is killed when its request is
// answered. All state is in the history. See doc/design/fencing.md#switching-on.

const (
	powerOnMax   = 2               // the most starts of one host within proof.PowerWindow
	powerOnLimit = 2 * time.Minute // the time limit for one switch
	// powerOnExpiry ends the attempts, since an administrator may be working on the host by then.
	powerOnExpiry = time.Hour
)

var (
	powerOnPoll = syncs.Scaled(2 * time.Second)
	// offTime lets power supplies drain, and lets the other daemons stop their agents.
	offTime = syncs.Scaled(5 * time.Second)
	// powerOnRetry is also the head start of the leader's host.
	powerOnRetry = syncs.Scaled(time.Minute)
)

// With these agents, "on" could let a fenced mount continue. The first kind only disconnects a
// host. The second kind may report a suspended machine as off.
var (
	fabricAgent  = regexp.MustCompile(`(^|/)fence_(brocade|cisco_mds|ifmib|sanbox2|compute|aws_vpc_net)$`)
	virtualAgent = regexp.MustCompile(`(^|/)fence_(vmware|virsh|virt|xvm|xen|vbox|pve|rhevm|skalar|kubevirt|nutanix|` +
		`openstack|ldom|lpar|docker|aws|azure|gce|aliyun|ecloud|ibm_)[^/]*$`)
)

// reviver switches hosts on.
type reviver struct {
	*HostsAgent
	log  *slog.Logger
	next map[string]time.Time // the time of the next attempt, keyed by the rid of a fenced mount
}

func (d *Daemon) powerOnLoop(ctx context.Context) {
	r := reviver{&HostsAgent{RunDir: d.runDir, Say: d.out}, d.log, make(map[string]time.Time)}
	for syncs.Sleep(ctx, powerOnPoll) {
		d.mu.Lock()
		config := d.inspected
		d.mu.Unlock()
		if config.installedAgent() == hostsAgent {
			config.addScriptDefaults(r.HostsAgent)
			r.step(ctx)
		}
	}
}

// fences returns the events of a host that is off, and how often it was switched on of late.
func (r *reviver) fences(host hostEntry) (open []proof.Event, starts int) {
	lists, _ := r.ledger().read() // health reports a mount that does not answer
	for _, list := range lists {
		times := make(map[int64]bool) // the mounts of a host share a start
		for _, e := range list {
			if !slices.Contains(host.Addrs, e.Host) {
				continue
			}
			if e.IsOff() {
				open = append(open, e)
			}
			if time.Since(e.PowerOn) < proof.PowerWindow {
				times[e.PowerOn.UnixMilli()] = true
			}
		}
		starts = max(starts, len(times))
	}
	return open, starts
}

func (r *reviver) step(ctx context.Context) {
	lists, _ := r.ledger().read() // health reports a mount that does not answer
	for _, e := range slices.Concat(lists...) {
		if !e.IsOff() {
			continue
		}
		if table, err := variables(r.Env).table(); err == nil { // announceReach reports the error
			r.tend(ctx, table.host(e.Host))
		}
	}
}

// tend reads the facts anew, since the switch of another host may have taken minutes.
func (r *reviver) tend(ctx context.Context, host hostEntry) {
	seen := r.volumes()
	open, starts := r.fences(host)
	if open == nil {
		return
	}
	now := time.Now()
	log := r.log.With("ip", host.Addrs[0])
	last := slices.MaxFunc(open, func(a, b proof.Event) int { return a.Time.Compare(b.Time) })
	isExpired := now.Sub(last.Time) > powerOnExpiry
	var rids []string
	for _, e := range open {
		rids = append(rids, e.Rid)
	}
	newer := slices.DeleteFunc(seen.mountsOf(host), func(rid string) bool { return slices.Contains(rids, rid) })
	isBack := seen.answering(newer) != ""
	// The table of another host may still ask for a start that is due.
	isUnwanted := !host.PowerOn && seen.leads() && (last.Power != proof.PowerDue || isExpired)
	awaitsFence := seen.awaitsFence(host) || slices.ContainsFunc(open, func(e proof.Event) bool { return e.Awaited })
	needsAdministrator := isExpired || slices.ContainsFunc(open, func(e proof.Event) bool {
		return e.Power == proof.PowerFoundOff || e.Power == proof.PowerKeptOff
	})
	switch {
	case isBack, isUnwanted:
		r.note(proof.Event{Closed: true}, rids...)
	case !host.PowerOn, awaitsFence, needsAdministrator:
	case r.next[last.Rid].IsZero() && seen.leads():
		r.next[last.Rid] = now.Add(offTime)
	case r.next[last.Rid].IsZero():
		r.next[last.Rid] = now.Add(powerOnRetry)
	case now.Before(r.next[last.Rid]):
	case last.PowerOn.IsZero() && starts >= powerOnMax:
		log.Error("a host keeps failing, and stays off: find the cause, then switch it on")
		r.note(proof.Event{Power: proof.PowerKeptOff}, rids...)
	default:
		r.next[last.Rid] = now.Add(powerOnRetry)
		r.switchOn(ctx, host, int(last.Level), rids, log)
	}
}

// switchOn makes one attempt, and notes the result for the fenced mounts of the host.
func (r *reviver) switchOn(ctx context.Context, host hostEntry, level int, rids []string, log *slog.Logger) {
	// The start counts first, so that no crash can lead to more starts than the limit.
	r.note(proof.Event{PowerOn: time.Now()}, rids...)
	open, _ := r.fences(host)
	isUncounted := func(e proof.Event) bool { return e.PowerOn.IsZero() }
	if open == nil || slices.ContainsFunc(open, isUncounted) {
		return
	}
	if err := r.power().on(ctx, host, level); err == nil {
		log.Info("switched a fenced host on")
		r.note(proof.Event{Power: proof.PowerOn}, rids...)
	} else if ctx.Err() == nil {
		log.Error("cannot switch a fenced host on, trying again: run scoutfs fence --test", "err", err)
		r.note(proof.Event{Power: proof.PowerFailed}, rids...)
	}
}

// on begins with the level that has switched the host off. The lower ones may have cut a part of
// the power, and a management controller needs its outlet first.
func (p powerControl) on(ctx context.Context, h hostEntry, from int) error {
	for i, level := range slices.Backward(h.Levels) {
		if i > 0 && level[0].Level > from {
			continue
		}
		err := each(level, func(s powerSwitch) error {
			code, out, err := p.run(ctx, s, "on", powerOnLimit)
			if err != nil {
				return err
			}
			st, err := p.status(ctx, s)
			if st.Off {
				return fmt.Errorf("%v has not switched it on (exit code %d): %s", s, code, s.shown(out))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (vs volumes) leads() bool {
	return slices.ContainsFunc(vs, func(v *mount.Vitals) bool { return v.Cluster.Fencing != nil })
}

// awaitsFence reports whether an agent may still switch a host off.
func (vs volumes) awaitsFence(host hostEntry) bool {
	isOpen := func(f mountstate.Fence) bool { return !f.Fenced && host.has(f.Address) }
	return slices.ContainsFunc(vs, func(v *mount.Vitals) bool { return slices.ContainsFunc(v.Cluster.Fencing, isOpen) })
}
