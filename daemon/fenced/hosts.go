// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"scoutfs/base/text"
	"scoutfs/fence/proof"
	"scoutfs/format"
)

// Variables that the installed agents use. See doc/reference/interfaces.md#fence-agents.
const (
	runDirEnv   = "SCOUTFS_FENCED_RUN_DIR"
	requestEnv  = "SCOUTFS_FENCED_REQ_DIR"
	tableEnv    = "SCOUTFS_FENCE_HOSTS"
	sshEnv      = "SCOUTFS_SSH"
	remoteEnv   = "SCOUTFS_REMOTE"
	powerOffEnv = "SCOUTFS_POWER_OFF"
	ipmitoolEnv = "SCOUTFS_IPMITOOL"
)

const (
	defaultSSH = "ssh -n -o BatchMode=yes -o ConnectTimeout=3 -l root"
	// stopLimit is for stopping one mount. A new leader waits 15 s, so there must be time left to
	// switch the host off.
	stopLimit = 8 * time.Second
	// noEntry is in the message of each release of `scoutfs fence` for a mount that it does not
	// know.
	noEntry = "has no entry of mount"
)

// variables is an environment.
type variables []string

func (v variables) get(name string) string {
	for _, pair := range slices.Backward(v) {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value
		}
	}
	return ""
}

func (v variables) tablePath() string { return cmp.Or(v.get(tableEnv), defaultTable) }

// table returns nil and no error if there is no table.
func (v variables) table() (*hostTable, error) {
	t, err := readTable(v.tablePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return t, err
}

// HostsAgent is the fence agent scoutfs-fence-hosts. It switches a host off only if it finds no
// gentler proof. See doc/design/fencing.md#hosts-that-have-booted-since.
type HostsAgent struct {
	Env              []string
	RunDir, Registry string
	Say              io.Writer

	look      func() volumes // what the mounts of this host see; nil: it asks them
	histories ledger         // nil: the status files of those mounts
}

func (a *HostsAgent) get(name string) string { return variables(a.Env).get(name) }

func (a *HostsAgent) say(format string, args ...any) { fmt.Fprintf(a.Say, format+"\n", args...) }

func (a *HostsAgent) volumes() volumes {
	if a.look != nil {
		return a.look()
	}
	return askMounts(a.RunDir)
}

func (a *HostsAgent) ledger() ledger { return cmp.Or(a.histories, ledger(statusFiles(a.RunDir))) }

// note adds the fence of mounts to the history. The fence counts without that.
func (a *HostsAgent) note(e proof.Event, rids ...string) {
	var events []proof.Event
	for _, e.Rid = range rids {
		events = append(events, e)
	}
	if err := a.ledger().add(events...); err != nil {
		a.say("the history may lack this change: %v", err)
	}
}

func (a *HostsAgent) power() powerControl {
	return powerControl{Env: a.Env, IPMITool: a.get(ipmitoolEnv)}
}

// Fence returns nil if a mount cannot write any more. The environment has the address of its host.
func (a *HostsAgent) Fence(ctx context.Context, rid format.Rid) error {
	addr, err := parseAddr(a.get(IPEnv))
	if err != nil {
		return fmt.Errorf("%s is %q, not the address of a host", IPEnv, a.get(IPEnv))
	}
	id := fmt.Sprintf("%016x", uint64(rid))
	if a.endHere(ctx, rid) == nil {
		a.say("this host has the proof that mount %s cannot write", id)
		return nil
	}
	table, badTable := variables(a.Env).table()
	host := table.host(addr)
	login := a.login(ctx, cmp.Or(host.SSH, addr.String()), id)
	if login.err == nil {
		a.note(proof.Event{How: proof.HowSSH}, id)
		return nil
	}
	a.say("ssh has not stopped mount %s on %v: %v", id, addr, login.err)
	err = a.cutPower(ctx, id, host, login.failedThere, badTable)
	if errors.Is(err, errAnswered) {
		return nil
	}
	return err
}

// cutPower switches a host off, and gives up as soon as there is an objection. isStuck says that
// the host still has the daemon of the lost mount.
func (a *HostsAgent) cutPower(ctx context.Context, id string, host hostEntry, isStuck bool, badTable error) error {
	addr, seen := host.Addrs[0], a.volumes()
	lost := seen.lost(id, host, isStuck)
	if err := a.objection(seen, lost); err != nil {
		return fmt.Errorf("%v is not switched off: %w", addr, err)
	}
	recheck := func() error { return a.objection(a.volumes(), lost) }
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go cancelOnError(ctx, stop, mountsPoll, recheck)
	switch command := strings.Fields(a.get(powerOffEnv)); {
	case isThisHost(host):
		return fmt.Errorf("%v is this host, which cannot confirm that it is off: another leader has to fence it", addr)
	case len(host.Levels) > 0:
		a.say("switching off %v", addr)
		event, err := a.power().off(ctx, host, recheck)
		if err != nil {
			return fmt.Errorf("%v may still be on: %w", addr, err)
		}
		return a.recordOff(context.WithoutCancel(ctx), id, host, seen, event)
	case len(command) > 0:
		if badTable != nil {
			a.say("the table is not used: %v", badTable)
		}
		a.say("switching off %v", addr)
		cmd := exec.CommandContext(ctx, command[0], append(command[1:], addr.String())...)
		cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = a.Env, a.Say, a.Say, agentOutputWait
		if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("%s: %w", powerOffEnv, cmp.Or(context.Cause(ctx), err))
		}
		a.note(proof.Event{How: proof.HowPower}, id)
		return nil
	case badTable != nil:
		return badTable
	}
	return fmt.Errorf("%v cannot be switched off: add a line for it to %s", addr, variables(a.Env).tablePath())
}

// endHere stops a mount of this host. It also succeeds for a mount whose death was recorded here.
func (a *HostsAgent) endHere(ctx context.Context, rid format.Rid) error {
	ctx, cancel := context.WithTimeout(ctx, stopLimit)
	defer cancel()
	return proof.EndMount(ctx, a.Registry, rid, slog.New(slog.NewTextHandler(a.Say, nil)))
}

// objection returns the reason to leave the host of a lost mount on, or nil. The caller asks the
// mounts first, which can take seconds, so that the request is read last.
func (a *HostsAgent) objection(seen volumes, lost lostMount) error {
	if dir := a.get(requestEnv); dir != "" {
		if err := checkRequest(dir); err != nil {
			return err
		}
	}
	if seen.isBack(lost.rid) {
		return fmt.Errorf("mount %s responds again: check the load and the network of its host", lost.rid)
	}
	if other := seen.survivor(lost); other != "" {
		return fmt.Errorf("it has the working mount %s and may have booted since: "+
			"if the request stays, run scoutfs fence %s there, and set up ssh for the fence agent", other, lost.rid)
	}
	return nil
}

// loginResult is the outcome of `scoutfs fence` on another host.
type loginResult struct {
	err         error
	unknown     bool // the command has run, and does not know the mount
	failedThere bool // the command has run, and cannot stop the mount
}

// login runs `scoutfs fence` on another host.
func (a *HostsAgent) login(ctx context.Context, target, rid string) loginResult {
	if target == noSSH {
		return loginResult{err: errors.New("the table says ssh=no")}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stopLimit, fmt.Errorf("no result within %v", stopLimit))
	defer cancel()
	argv := slices.Concat(strings.Fields(cmp.Or(strings.TrimSpace(a.get(sshEnv)), defaultSSH)),
		[]string{target, cmp.Or(a.get(remoteEnv), "scoutfs"), "fence", rid})
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.WaitDelay = a.Env, agentOutputWait
	out, err := cmd.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return loginResult{}
	}
	output := strings.Join(strings.Fields(string(out)), " ")
	r := loginResult{unknown: strings.Contains(output, noEntry)}
	// The command logs the pid of a daemon that it tries to stop, and may then run out of time.
	r.failedThere = !r.unknown && (strings.Contains(output, "may still write") || strings.Contains(output, " pid="))
	r.err = fmt.Errorf("%w: %s", cmp.Or(context.Cause(ctx), err), text.SafeLine(output[max(0, len(output)-500):]))
	return r
}

// recordOff records the death of all mounts of a host that is off. Otherwise a later request for
// one of them would hit the host after its next boot.
func (a *HostsAgent) recordOff(ctx context.Context, rid string, host hostEntry, before volumes, e proof.Event) error {
	addr := host.Addrs[0]
	// The record of rid comes last. It answers the request, and the daemon then stops this agent.
	dead := slices.Compact(slices.Sorted(slices.Values(before.mountsOf(host))))
	dead = append(slices.DeleteFunc(dead, func(id string) bool { return id == rid }), rid)
	if before.answering(dead) != "" {
		time.Sleep(answerAge)
		if other := a.volumes().answering(dead); other != "" {
			return fmt.Errorf("mount %s of %v answers although its power switch is off: correct the table, which "+
				"names the switch of another host", other, addr)
		}
	}
	a.say("%v is off", addr)
	a.note(e, dead...)
	ctx, cancel := context.WithTimeout(ctx, stopLimit)
	defer cancel()
	for _, id := range dead {
		if err := confirm(ctx, a.Registry, parseRid(id), io.Discard, func() {}); err != nil {
			a.say("cannot record that mount %s is dead, so %v may be switched off again: %v", id, addr, err)
		}
	}
	return nil
}

// answerAge is the time after which no answer or datagram of a dead mount counts as a sign of life.
var answerAge = heardSecs * time.Second

// isThisHost leaves loopback addresses out, which stand for other hosts only in trials.
func isThisHost(h hostEntry) bool {
	own, _ := net.InterfaceAddrs() // after an error the host counts as another one
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && !prefix.Addr().IsLoopback() && slices.Contains(h.Addrs, prefix.Addr())
	})
}

// HostsHelp is the part of the help of `scoutfs fence` about the agent.
const HostsHelp = `With --agent the command is the fence agent ` + hostsAgent + `, which scoutfs fenced
runs. It stops the mount through ssh, or switches its host off with a program of the package
fence-agents. ` + defaultTable + ` has a line for each host:

  10.0.0.7  fence_ipmilan  ip=10.0.9.7 lanplus=1 username=fence password='two words'

With power_on=yes on its line, the fence daemon switches a host on again, at most twice a day.
With --history the command lists the last fences, which are the same on all hosts.

With --test the command asks each host of that table for its power state, tries ssh, and names
the hosts of the mounted volumes that the table lacks. It stops nothing and switches nothing
off. It exits with 1 if a line of its output begins with FAILED.`
