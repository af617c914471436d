// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// Severity says how urgent a finding is. Its number is the exit code of a Nagios plugin.
type Severity int

// The severities.
const (
	OK       Severity = iota
	Warning           // the volume works, but needs attention
	Critical          // programs wait or fail
	Unknown           // the state cannot be read
)

// String is the name in lower case.
func (s Severity) String() string { return [...]string{"ok", "warning", "critical", "unknown"}[s] }

// MarshalText gives JSON the name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Finding is one thing that is wrong. Its JSON is output of the command health, so its field
// names must not change.
type Finding struct {
	Code     string   `json:"code"`
	Severity Severity `json:"severity"`
	Dir      string   `json:"dir"`               // the mount point
	Subject  string   `json:"subject,omitempty"` // tells findings of one code apart, such as a host
	Message  string   `json:"message"`
	Command  string   `json:"command"` // a command that helps
}

// Facts are what is known of one mount.
type Facts struct {
	Dir        string
	Meta, Data string        // the mount's devices; "" if not known
	StoppedPID int           // the PID of a Silent daemon that a signal has stopped; otherwise 0
	Dead       bool          // the directory has a mount without a daemon
	Restarting bool          // a Dead mount is being mounted again, which an unmount would cancel
	Silent     error         // why a daemon that lives has not reported; otherwise nil
	Vitals     *mount.Vitals // nil if Dead or Silent

	SyncProblem string   // which calls do not commit although the options ask for that; otherwise ""
	LostJobs    []string // the jobs that get EIO since a crash

	ArchiveHealth *Archive // nil if the archive was not looked at
	Host          *Host    // nil if the host was not looked at

	Unmounted bool   // the host should have the volume on Dir, but it is not mounted
	WaitsFor  string // why the attempts to mount it have not succeeded yet; "" if there are none
}

// Check is a condition with a name.
type Check struct {
	Code     string // must not change: alerts name it
	Severity Severity
	Summary  string
	find     func(f *Facts, found report)
}

// report takes a finding.
type report func(command, message string, args ...any)

// subject is what [report.about] puts before the arguments of a message.
type subject string

// about returns a report whose findings have a subject. A check that can have several findings at
// once needs that, so that each of them gives a message.
func (found report) about(name string) report {
	return func(command, message string, args ...any) {
		found(command, message, append([]any{subject(name)}, args...)...)
	}
}

// reportTo returns the report that adds findings like a given one to a list.
func reportTo(list *[]Finding, like Finding) report {
	return func(command, message string, args ...any) {
		f := like
		if len(args) > 0 {
			name, isSubject := args[0].(subject)
			if isSubject {
				f.Subject, args = string(name), args[1:]
			}
		}
		f.Message, f.Command = fmt.Sprintf(message, args...), command
		*list = append(*list, f)
	}
}

// Limits of the checks.
const (
	lowPercent  = 90
	fullPercent = 98
	leaseSecs   = 5 // a lease of 15 s is renewed every 5 s
	clockSecs   = 2
)

// Checks are all conditions, the gravest first.
var Checks = []Check{
	{"dead_mount", Critical, "a mount of this host has no daemon: it died, or was fenced", deadMount},
	{"not_mounted", Critical, "a volume of fstab or of a service is not mounted", notMounted},
	{"daemon_unresponsive", Critical, "the daemon is running, but does not answer within 5 s", daemonUnresponsive},
	{"device_stalled", Critical, "a device of this mount has hung or failed for 15 s", deviceStalled},
	{"other_mount_stalled", Critical, "a device of another mount has hung or failed for 15 s", otherMountStalled},
	{"damage_seen", Critical, "this mount or its server has read damaged metadata", damageSeen},
	{"block_damaged", Critical, "a read or a log merge has met a block of items that cannot be read", blockDamaged},
	{"check_found_damage", Critical, "the last check of the mounted volume has found damage", checkFoundDamage},
	{"no_leader", Critical, "this mount hears no leader", noLeader},
	{"server_unreachable", Critical, "this mount has not reached the leader's TCP port for 2 s", serverUnreachable},
	{"fence_waiting", Critical, "the server waits until a mount returns or is fenced", fenceWaiting},
	{"commits_failing", Critical, "this mount repeats a commit that failed", commitsFailing},
	{"lease_ending", Critical, "no server has answered for 10 s; writes wait after 15 s", leaseEnding},
	{"space_full", Critical, "a device is 98% full, or no file can be created",
		spaceBetween(fullPercent, math.Inf(1))},
	{"archive_state_lost", Critical, "the archive's state directory is missing, or users can change it",
		archiveFault("archive_state_lost", "archive status")},
	{"archive_diverged", Critical, "a destination has a history that this volume does not know",
		archiveFault("archive_diverged", "archive dump")},
	{"archive_not_serving", Critical, "a program has waited for 10 s, and this mount has no agent", archiveNotServing},
	{"archive_damaged", Critical, "files or their copies are damaged", archiveFault("archive_damaged", "archive ls")},
	{"archive_key_missing", Critical, "the key of an encrypted destination is missing or wrong",
		archiveFault("archive_key_missing", "archive status")},
	{"space_low", Warning, "a device is 90% full", spaceBetween(lowPercent, fullPercent)},
	{"no_room_for_mount", Warning, "another mount would fill the metadata device", noRoomForMount},
	{"server_not_ready", Warning, "the server starts, stops, waits for mounts to come back, or does not answer",
		serverNotReady},
	{"no_majority", Warning, "this mount leads, but hears too few members to fence a host", noMajority},
	{"member_unresponsive", Warning, "a quorum member does not answer, and has not unmounted", memberUnresponsive},
	{"member_unreachable", Warning, "a quorum member receives no UDP from a member that runs", memberUnreachable},
	{"slot_unusable", Warning, "this host lacks the address of its slot, or the slot is taken", slotUnusable},
	{"quorum_at_risk", Warning, "the loss of one more member, or of one host, stops the volume", quorumAtRisk},
	{"client_unresponsive", Warning, "a mount without a quorum slot does not answer", clientUnresponsive},
	{"locks_late", Warning, "a mount has kept a lock for 15 s that other mounts wait for", locksLate},
	{"no_fence_agent", Warning, "mounts are on several hosts, and a member's host runs no fence daemon", noFenceAgent},
	{"cannot_fence", Warning, "the fence agent of a member cannot switch another host off", cannotFence},
	{"switch_failing", Warning, "the power switch of another host gives no answer, or a wrong one", switchFailing},
	{"boot_at_risk", Warning, "the next boot would lack a device or the fence daemon", bootAtRisk},
	{"reservation_faulty", Warning, "a reserved volume cannot fence a mount, or refuses a path", reservationFaulty},
	{"fence_agent_refused", Warning, "a fence daemon refuses its fence agent", fenceAgentRefused},
	{"host_stays_off", Warning, "a fenced host with power_on=yes is not switched on again", hostStaysOff},
	{"clocks_apart", Warning, "the clock of another host differs by more than 2 s", clocksApart},
	{"mixed_versions", Warning, "the mounts run different versions", mixedVersions},
	{"file_locks_local", Warning, "a mount of the original keeps its file locks to itself", fileLocksLocal},
	{"nfs_unsafe", Warning, "an export of NFS has settings that can lose data or hide changes", nfsUnsafe},
	{"smb_unsafe", Warning, "a share of Samba has settings that can lose data or hide changes", smbUnsafe},
	{"sync_not_durable", Warning, "sync or syncfs does not commit, as after an upgrade", syncNotDurable},
	{"jobs_lost", Warning, "jobs have lost changes or locks in a crash, and get EIO", jobsLost},
	{"check_overdue", Warning, "no check of the volume has finished for two of its intervals", checkOverdue},
	{"cluster_key_damaged", Warning, "both blocks of the cluster key are damaged", clusterKeyDamaged},
	{"archive_no_agent", Warning, "this mount has no archive agent, or that is silent for 30 s", archiveNoAgent},
	{"archive_destination_failing", Warning, "a destination, or a needed source, cannot be used",
		archiveFault("archive_destination_failing", "archive status")},
	{"archive_wait_long", Warning, "a program has waited for a minute for offline data or for space", archiveWaitLong},
	{"archive_policy_faulty", Warning, "the archive's policy is wrong or unclear, or switches protection off",
		archiveFault("archive_policy_faulty", "archive check")},
	{"archive_dump_overdue", Warning, "the last dump has failed or lacks the policy, or the next one is late",
		archiveFault("archive_dump_overdue", "archive dump")},
	{"archive_task_failed", Warning, "a drill, verification, scrub or repack has failed, or does not finish",
		archiveFault("archive_task_failed", "archive status")},
	{"archive_copies_late", Warning, "files still lack a copy after copy_within",
		archiveFault("archive_copies_late", "archive run --now")},
	{"archive_verify_slow", Warning, "a rate in the policy is too low to verify all copies in time",
		archiveFault("archive_verify_slow", "archive status")},
	{"archive_file_healed", Warning, "blocks of a file were healed, and their old bytes are kept",
		archiveFault("archive_file_healed", "archive status")},
	{"archive_unchecked", Warning, "the state of the archive or of a destination cannot be read",
		archiveFault("archive_unchecked", "archive status")},
}

// snapshotCodes are the checks of a mount with read-only devices, which has no cluster and needs no
// free space.
var snapshotCodes = []string{"device_stalled", "damage_seen", "block_damaged", "check_found_damage"}

// Judge returns what is wrong with some mounts, the gravest first, and the severity of that.
func Judge(mounts ...Facts) (Severity, []Finding) {
	worst, list := OK, []Finding{}
	for _, c := range Checks {
		for _, f := range mounts {
			f.Vitals = cmp.Or(f.Vitals, &mount.Vitals{})
			if f.Vitals.Cluster.Snapshot && !slices.Contains(snapshotCodes, c.Code) {
				continue
			}
			c.find(&f, reportTo(&list, Finding{Code: c.Code, Severity: c.Severity, Dir: f.Dir}))
		}
	}
	for _, f := range list {
		worst = max(worst, f.Severity)
	}
	return worst, list
}

// command is a command of this program with the mount's directory at its end.
func (f *Facts) command(words string) string { return "scoutfs " + words + " " + shellQuoted(f.Dir) }

// onDevices is a command of this program with the mount's devices at its end.
func (f *Facts) onDevices(words string) string {
	return "scoutfs " + words + " " + shellQuoted(cmp.Or(f.Meta, "META")) + " " + shellQuoted(cmp.Or(f.Data, "DATA"))
}

func shellQuoted(path string) string {
	if strings.Trim(strings.ToLower(path), "abcdefghijklmnopqrstuvwxyz0123456789/._@-") == "" {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

func describe(p *mount.Peer) string {
	return fmt.Sprintf("mount %s of host %s", p.Rid, cmp.Or(p.Host, p.Address))
}

func deadMount(f *Facts, found report) {
	if f.Dead && f.Restarting {
		found("journalctl -t scoutfs", "the daemon has ended, and programs get errors until the volume is mounted "+
			"again, which is under way: wait, then restart the programs that had files open; if it lasts, read the log")
	} else if unit := f.mountUnit(); f.Dead && unit != "" {
		found("systemctl restart "+unit, "the daemon has ended, and programs get errors: read its log "+
			"(journalctl -t scoutfs), then stop the programs that use the mount, and restart its unit")
	} else if f.Dead {
		found(f.command("umount"), "the daemon has ended, and programs get errors: "+
			"read its log (journalctl -t scoutfs, syslog or /var/log/scoutfs.log), "+
			"then unmount and mount again")
	}
}

func daemonUnresponsive(f *Facts, found report) {
	if f.StoppedPID != 0 {
		found(fmt.Sprint("kill -CONT ", f.StoppedPID),
			"a signal has stopped the daemon, and programs wait: continue it")
	} else if f.Silent != nil {
		found(f.command("umount -f"), "%v: if that lasts, end the mount, which loses uncommitted changes", f.Silent)
	}
}

func deviceStalled(f *Facts, found report) {
	for _, d := range f.Vitals.Cluster.Stalled {
		found.about(d.Device)("dmesg",
			"device %s has completed no request for %d s: it hangs or fails; check the path to it",
			d.Device, d.Secs)
	}
}

func otherMountStalled(f *Facts, found report) {
	for _, p := range f.Vitals.Mounts {
		if d := p.Stalled; d != nil && !p.Self {
			found.about(p.Rid)(f.command("mounts -p"),
				"the %s device of %s has hung or failed for %d s: check the path on that host; "+
					"the server has the mount fenced if other mounts wait for its locks", d.Device,
				describe(&p), d.Secs)
		}
	}
}

func damageSeen(f *Facts, found report) {
	const remedy = "unmount everywhere, then repair the volume"
	command := f.onDevices("check --repair")
	if v := f.Vitals; v.Cluster.Damage != "" {
		found(command, "damage ended the server (%s): "+remedy, v.Cluster.Damage)
	} else if v.Corrupt > 0 {
		found(command, "reads that found damaged metadata: %d; the log names the blocks: "+remedy, v.Corrupt)
	}
}

func noLeader(f *Facts, found report) {
	if c := &f.Vitals.Cluster; c.Fsid != "" && c.LeaderSlot == nil {
		found(f.command("quorum-status -p"), "no leader: %s", whyNoLeader(f.Vitals))
	}
}

// fenceWaiting also reports mounts without a fence request. Only the leader's host knows the
// request, and only some time after the loss, but programs wait all the time and on all hosts.
func fenceWaiting(f *Facts, found report) {
	const remedy = "first switch that host off, or run scoutfs fence %[1]s there with success; only then confirm here"
	v, known := f.Vitals, make(map[string]bool)
	for _, r := range v.Cluster.Fencing {
		known[r.Rid] = true
		switch {
		case r.Fenced || r.Answers:
		case r.File == "":
			found.about(r.Rid)(r.Confirm,
				"mount %s of host %s does not answer, and programs wait; the leader fences no host until "+
					"a majority of %d members has answered for 45 s: check the network; if the mount is lost, "+remedy,
				r.Rid, r.Address, v.Cluster.VotesNeeded)
		default:
			found.about(r.Rid)(r.Confirm,
				"mount %s of host %s has to be fenced (%s, %d s ago), and programs wait: "+remedy, r.Rid,
				r.Address, r.Reason, r.Elapsed)
		}
	}
	var missing []mountstate.Missing
	if s := v.Cluster.Server; s != nil {
		missing = s.Missing
	}
	leader := "the leader's host"
	if i := slices.IndexFunc(v.Mounts, func(p mount.Peer) bool { return p.Role == mount.RoleLeader }); i >= 0 {
		leader += ", " + cmp.Or(v.Mounts[i].Host, v.Mounts[i].Address)
	}
	for _, s := range v.Cluster.Slots {
		if slices.Contains(v.Cluster.Unstopped, s.Slot) && !known[s.Rid] {
			known[s.Rid] = true
			found.about(s.Rid)(f.command("quorum-status -p"),
				"the earlier leader of slot %d at %s, last used by mount %s, has not stopped, "+
					"and programs wait until it does or is fenced: check that host and its devices",
				s.Slot, s.Address, s.Rid)
		}
	}
	for _, p := range v.Mounts {
		if !p.Disconnected || known[p.Rid] {
			continue
		}
		if i := slices.IndexFunc(missing, func(m mountstate.Missing) bool { return m.Rid == p.Rid }); i >= 0 {
			found.about(p.Rid)(missing[i].Confirm,
				"mount %s of host %s has not come to the new server, and programs wait; "+
					"if it does not return, "+remedy, p.Rid, p.Address)
		} else {
			found.about(p.Rid)(f.command("quorum-status -p"),
				"the server has lost %s, and programs can wait until it returns or "+
					"is fenced: check that host, and ask on %s", describe(&p), leader)
		}
	}
}

func commitsFailing(f *Facts, found report) {
	if f.Vitals.CommitsFailing {
		found("dmesg", "commits fail and are repeated, and changes wait: the daemon's log has the error; "+
			"check the devices and their space")
	}
}

func leaseEnding(f *Facts, found report) {
	if left := f.Vitals.Lease; left != nil && *left < leaseSecs {
		found(f.command("quorum-status -p"), "no server answers, and the lease has %.0f s left; "+
			"without it writes wait: check the leader, its metadata device and the network", *left)
	}
}

func spaceBetween(from, to float64) func(*Facts, report) {
	return func(f *Facts, found report) {
		check := func(name string, d mount.DeviceSpace, remedy string) {
			if used := 100 - 100*float64(d.Free)/float64(d.Size); used >= from && used < to {
				found.about(name)(f.command("df -h -p"),
					"the %s device is %d%% full%s, or grow it with scoutfs resize-devices",
					name, int(used), remedy)
			}
		}
		if s := f.Vitals.Space; s != nil {
			meta := s.Meta
			if !hasRoomFor(f.Vitals, 0) {
				meta.Free = 0
			}
			check("metadata", meta, ", with reserved blocks, which scoutfs df counts only on the leader's mount: "+
				"unmount a host, which frees 1.37 GiB, remove files")
			check("data", s.Data, ": remove or release files")
		}
	}
}

func serverNotReady(f *Facts, found report) {
	switch s := f.Vitals.Cluster.Server; {
	case s == nil || f.Vitals.Cluster.LeaderSlot == nil:
	case s.State != "up":
		found(f.command("quorum-status -p"), "the server is %s: ask on the leader's host what it waits for", s.State)
	case len(s.Missing) > 0:
		found(f.command("quorum-status -p"), "mounts that the new server waits for: %d", len(s.Missing))
	case f.Vitals.Space == nil:
		found(f.command("quorum-status -p"), "the server does not answer: check the host of slot %d, which leads, "+
			"and the network%s", *f.Vitals.Cluster.LeaderSlot, portHint(&f.Vitals.Cluster))
	}
}

// isSlotUp reports whether a member lives, as far as the mount can tell. Followers of the original
// send no heartbeats, but answer through the server.
func isSlotUp(v *mount.Vitals, s *mountstate.Slot) bool {
	switch s.State {
	case mountstate.SlotLeader, mountstate.SlotFollower, mountstate.SlotCandidate:
		return true
	}
	return slices.ContainsFunc(v.Mounts, func(p mount.Peer) bool { return p.Rid == s.Rid && p.Answers })
}

func memberUnresponsive(f *Facts, found report) {
	v := f.Vitals
	for _, s := range v.Cluster.Slots {
		// Without a server, a mount that hears no heartbeats knows nothing of the members.
		if (s.State == mountstate.SlotSilent || s.State == mountstate.SlotMounted && v.Space != nil &&
			v.Mounts != nil) &&
			!isSlotUp(v, &s) {
			found.about(s.Address)(f.command("quorum-status -p"),
				"the member of slot %d at %s does not answer: see scoutfs health on its host; "+
					"if it is mounted, open the ports of all slots for UDP and TCP in the firewalls", s.Slot, s.Address)
		}
	}
}

func clientUnresponsive(f *Facts, found report) {
	for _, p := range f.Vitals.Mounts {
		if p.Role == mount.RoleClient && !p.Answers && f.Vitals.Space != nil {
			found.about(p.Rid)(f.command("mounts -p"),
				"%s does not answer: check its host; the server has it fenced unless it comes back%s", describe(&p),
				portHint(&f.Vitals.Cluster))
		}
	}
}

func locksLate(f *Facts, found report) {
	for _, l := range f.Vitals.Cluster.Late {
		found.about(l.Rid)(f.command("quorum-status -p"),
			"mount %s of host %s has kept the lock of %s for %d s while others "+
				"wait: check its devices", l.Rid, l.Address, l.Lock, l.Waited)
	}
}

// onOtherHosts compares names if both mounts report them: a host may have several addresses.
func onOtherHosts(a, b *mount.Peer) bool {
	if (a.Elsewhere || b.Elsewhere) && a.Address != b.Address {
		return true
	}
	if a.Host != "" && b.Host != "" {
		return a.Host != b.Host
	}
	return a.Address != b.Address
}

func noFenceAgent(f *Facts, found report) {
	var hosts []string
	for _, p := range f.Vitals.Mounts {
		if p.Role != mount.RoleClient && p.FenceAgent != nil && !*p.FenceAgent &&
			slices.ContainsFunc(f.Vitals.Mounts, func(q mount.Peer) bool { return needsAgent(f.Vitals, &p, &q) }) {
			hosts = append(hosts, cmp.Or(p.Host, p.Address))
		}
	}
	if hosts != nil {
		found.about(strings.Join(hosts, " "))("systemctl enable --now scoutfs-fenced",
			"no fence daemon runs on %s: with the leader there, the death of another host stops the volume "+
				"until an administrator confirms it; name an agent in /etc/scoutfs/scoutfs-fenced.conf there",
			strings.Join(slices.Compact(hosts), ", "))
	}
}

func fenceAgentRefused(f *Facts, found report) {
	var hosts []string
	for _, p := range f.Vitals.Mounts {
		if p.AgentRefused {
			hosts = append(hosts, cmp.Or(p.Host, p.Address))
		}
	}
	if hosts != nil {
		found.about(strings.Join(hosts, " "))("journalctl -u scoutfs-fenced",
			"the fence daemon on %s refuses its agent, since it cannot search the agent's files or since %s: %s",
			strings.Join(slices.Compact(hosts), ", "), proof.RefusalReason, proof.RefusalRemedy)
	}
}

func clocksApart(f *Facts, found report) {
	for _, p := range f.Vitals.Mounts {
		if p.Clock != nil && p.Lag != nil && math.Abs(*p.Clock)-*p.Lag/2 > clockSecs {
			found.about(p.Rid)("timedatectl", "the clock of %s differs by %+.1f s, and so do the times of its files: "+
				"synchronize both hosts", describe(&p), *p.Clock)
		}
	}
}

func mixedVersions(f *Facts, found report) {
	versions := make(map[string]bool)
	for _, p := range f.Vitals.Mounts {
		if p.Answers {
			versions[p.Version] = true
		}
	}
	if len(versions) > 1 {
		found(f.command("mounts -p"), "the mounts run the versions %s: run scoutfs upgrade on the older ones, "+
			"one at a time; unmount and mount again where it refuses",
			strings.Join(slices.Sorted(maps.Keys(versions)), ", "))
	}
}

func syncNotDurable(f *Facts, found report) {
	if f.SyncProblem != "" {
		found("sync "+shellQuoted(f.Dir), "%s: unmount and mount again; until then, "+
			"programs have to call fsync, as this command does", f.SyncProblem)
	}
}

func jobsLost(f *Facts, found report) {
	const named = 5
	if len(f.LostJobs) == 0 {
		return
	}
	names := strings.Join(f.LostJobs[:min(len(f.LostJobs), named)], ", ")
	if more := len(f.LostJobs) - named; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	found(f.command("lost-jobs -p"), "these jobs have lost changes or locks in a crash, and get EIO: %s: "+
		"start them again, or check their files and let them go on", names)
}
