// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// theStorage stands for the storage system in an order of hosts.
const theStorage = 3

// cutAllPower switches the hosts and the storage off, and on again in random orders. The storage
// comes first in one round and last in another. No command but a question is run.
func (d *deployment) cutAllPower() {
	rng := testenv.Rand(d.t)
	// systemd waits 90 s by default, and the longest limit of a daemon is ten minutes.
	pauses := []time.Duration{100 * time.Second, 620 * time.Second, 100 * time.Second}
	for round, place := range []int{0, 1 + rng.IntN(2), 3} {
		order := slices.Insert(rng.Perm(3), place, theStorage)
		d.t.Log("the power returns in the order", order)
		d.each((*siteHost).cutPower, (*siteHost).awaitOff)
		d.each(func(h *siteHost) { d.local("cd " + h.own + "; mv disks/* away/") })
		var on []*siteHost
		for step, next := range order {
			if next == theStorage {
				d.each(func(h *siteHost) { d.local("cd " + h.own + "; mv away/* disks/") })
			} else {
				d.cluster[next].bootWithService()
				on = append(on, d.cluster[next])
			}
			pause := time.Duration(rng.IntN(10)) * time.Second
			if isLastWait := step == max(place, 2)-1; isLastWait && !testing.Short() {
				pause = pauses[round]
			}
			switch {
			case step < place:
				d.staysDown(on, pause, "not_mounted .* keeps trying: device /disks/ssd")
			case len(on) < 2:
				d.staysDown(on, pause, "no_leader .* needs 2 of the 3")
			default:
				d.comesBack(on)
			}
		}
		d.works()
	}
}

// bootWithService also queues a service that needs the volume. Logins must not wait for it.
func (h *siteHost) bootWithService() {
	h.boot()
	h.run("systemd-run --no-block -r -u needy -p Type=oneshot -p RequiresMountsFor=/mnt/archive " +
		"test -s /mnt/archive/rounds")
	h.await("systemctl is-active multi-user.target; systemctl is-active systemd-user-sessions; [ ! -e /run/nologin ]")
}

// staysDown checks for some time that hosts lack the volume, and that health says why.
func (d *deployment) staysDown(hosts []*siteHost, pause time.Duration, finding string) {
	health := "refuses '^critical " + finding + "' scoutfs health"
	for _, h := range hosts {
		h.await(health)
	}
	for end := time.Now().Add(pause); ; time.Sleep(min(time.Until(end), 30*time.Second)) {
		for _, h := range hosts {
			h.run(health + "; lacks /mnt/archive cat /proc/mounts; says 'needy.* waiting' systemctl list-jobs")
		}
		if time.Now().After(end) {
			return
		}
	}
}

// comesBack waits until a majority has the volume. A leader may switch a host off that is slower
// than the others, and then has to switch it on again.
func (d *deployment) comesBack(hosts []*siteHost) {
	began := time.Now()
	for _, h := range hosts {
		if !testenv.Until(2*limit, func() bool {
			if _, err := os.Stat(h.own + "/on"); err == nil && len(h.off) > 0 {
				d.t.Log(h.name, "was fenced")
				h.awaitOff()
				h.bootWithService()
			}
			time.Sleep(time.Second)
			_, err := h.try("systemctl is-active needy")
			return err == nil
		}) {
			h.run("scoutfs health; systemctl is-active needy")
		}
	}
	d.t.Logf("%d hosts have the volume after %v", len(hosts), time.Since(began).Round(time.Second))
	for _, h := range hosts {
		d.writes(h)
		if len(hosts) < len(d.cluster) {
			h.run("refuses '' scoutfs health")
			h.await("refuses '^SCOUTFS WARNING: .*quorum_at_risk' scoutfs health")
		}
	}
}

// spoilPasswords gives one host wrong passwords for the controllers, and corrects them.
func (d *deployment) spoilPasswords() {
	h := d.cluster[0]
	h.run("sed -i s/=secret/=wrong/ /etc/scoutfs/fence-hosts.conf")
	for _, other := range []string{"10.0.0.2", "10.0.0.3"} {
		h.await("refuses '^warning switch_failing .* " + other + " .* no power state' scoutfs health")
	}
	h.run("says 'a power switch fails.*Unable to' scoutfs report -; lacks 'wrong[123]|secret[123]' scoutfs report -")
	h.run("sed -i s/=wrong/=secret/ /etc/scoutfs/fence-hosts.conf")
	d.works()
}

// renumber moves the cluster to another network as the guide says. On the way back, the hosts get
// their addresses before the volume gets its slots.
func (d *deployment) renumber() {
	const title = "Give the hosts new addresses"
	move := func(from, to string) {
		d.each(func(h *siteHost) {
			h.run("sed -i 's/" + from + "/" + to + "/' /etc/nftables.conf /etc/scoutfs/fence-hosts.conf")
			h.net.ip(fmt.Sprintf("addr del %s%d/24 dev eth0", from, h.nr),
				fmt.Sprintf("addr add %s%d/24 dev eth0", to, h.nr))
		}, (*siteHost).shutDown, (*siteHost).awaitOff, (*siteHost).boot)
	}
	d.atOnce("systemctl stop mnt-archive.mount")
	d.follow(title, d.cluster...)
	move("10.0.0.", "10.0.1.")
	d.works()

	d.atOnce("systemctl stop mnt-archive.mount")
	move("10.0.1.", "10.0.0.")
	d.each(func(h *siteHost) {
		h.await(fmt.Sprintf("refuses 'address of no quorum slot, only .*10.0.0.%d' scoutfs health", h.nr))
	})
	waiting := d.cluster[1].run(listMounts)
	d.cluster[0].run("systemctl stop mnt-archive.mount; " +
		strings.ReplaceAll(d.guide[title].commands[0][0], "10.0.1.", "10.0.0.") + "; systemctl start mnt-archive.mount")
	d.works()
	d.wants(d.cluster[1].run(listMounts), waiting)
}
