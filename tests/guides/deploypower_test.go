// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// theStorage stands for the storage system in an order of hosts.
const theStorage = 3

// cutAllPower switches the hosts and the storage off, and on again in random orders. The storage
// comes first in one round and last in another. No command but a question is run.
func cutAllPower(d *Deployment) {
	rng := testenv.Rand(d.T)
	// systemd waits 90 s by default, and the longest limit of a daemon is ten minutes.
	pauses := []time.Duration{100 * time.Second, 620 * time.Second, 100 * time.Second}
	for round, place := range []int{0, 1 + rng.IntN(2), 3} {
		order := slices.Insert(rng.Perm(3), place, theStorage)
		d.T.Log("the power returns in the order", order)
		d.Each((*SiteHost).CutPower, (*SiteHost).AwaitOff)
		d.Each(func(h *SiteHost) { d.Local("cd " + h.Own + "; mv disks/* away/") })
		var on []*SiteHost
		for step, next := range order {
			if next == theStorage {
				d.Each(func(h *SiteHost) { d.Local("cd " + h.Own + "; mv away/* disks/") })
			} else {
				bootWithService(d.Cluster[next])
				on = append(on, d.Cluster[next])
			}
			pause := time.Duration(rng.IntN(10)) * time.Second
			if isLastWait := step == max(place, 2)-1; isLastWait && !testing.Short() {
				pause = pauses[round]
			}
			switch {
			case step < place:
				staysDown(d, on, pause, "not_mounted .* keeps trying: device /disks/ssd")
			case len(on) < 2:
				staysDown(d, on, pause, "no_leader .* needs 2 of the 3")
			default:
				comesBack(d, on)
			}
		}
		works(d)
	}
}

// bootWithService also queues a service that needs the volume. Logins must not wait for it.
func bootWithService(h *SiteHost) {
	h.Boot()
	h.Run("systemd-run --no-block -r -u needy -p Type=oneshot -p RequiresMountsFor=/mnt/archive " +
		"test -s /mnt/archive/rounds")
	h.Await("systemctl is-active multi-user.target; systemctl is-active systemd-user-sessions; [ ! -e /run/nologin ]")
}

// staysDown checks for some time that hosts lack the volume, and that health says why.
func staysDown(d *Deployment, hosts []*SiteHost, pause time.Duration, finding string) {
	health := "refuses '^critical " + finding + "' scoutfs health"
	for _, h := range hosts {
		h.Await(health)
	}
	for end := time.Now().Add(pause); ; time.Sleep(min(time.Until(end), 30*time.Second)) {
		for _, h := range hosts {
			h.Run(health + "; lacks /mnt/archive cat /proc/mounts; says 'needy.* waiting' systemctl list-jobs")
		}
		if time.Now().After(end) {
			return
		}
	}
}

// comesBack waits until a majority has the volume. A leader may switch a host off that is slower
// than the others, and then has to switch it on again.
func comesBack(d *Deployment, hosts []*SiteHost) {
	began := time.Now()
	for _, h := range hosts {
		if !testenv.Until(2*Limit, func() bool {
			if _, err := os.Stat(h.Own + "/on"); err == nil && len(h.Off) > 0 {
				d.T.Log(h.Name, "was fenced")
				h.AwaitOff()
				bootWithService(h)
			}
			time.Sleep(time.Second)
			_, err := h.Try("systemctl is-active needy")
			return err == nil
		}) {
			h.Run("scoutfs health; systemctl is-active needy")
		}
	}
	d.T.Logf("%d hosts have the volume after %v", len(hosts), time.Since(began).Round(time.Second))
	for _, h := range hosts {
		writes(d, h)
		if len(hosts) < len(d.Cluster) {
			h.Run("refuses '' scoutfs health")
			h.Await("refuses '^SCOUTFS WARNING: .*quorum_at_risk' scoutfs health")
		}
	}
}

// spoilPasswords gives one host wrong passwords for the controllers, and corrects them.
func spoilPasswords(d *Deployment) {
	h := d.Cluster[0]
	h.Run("sed -i s/=secret/=wrong/ /etc/scoutfs/fence-hosts.conf")
	for _, other := range []string{"10.0.0.2", "10.0.0.3"} {
		h.Await("refuses '^warning switch_failing .* " + other + " .* no power state' scoutfs health")
	}
	h.Run("says 'a power switch fails.*Unable to' scoutfs report -; lacks 'wrong[123]|secret[123]' scoutfs report -")
	h.Run("sed -i s/=wrong/=secret/ /etc/scoutfs/fence-hosts.conf")
	works(d)
}

// renumber moves the cluster to another network as the guide says. On the way back, the hosts get
// their addresses before the volume gets its slots.
func renumber(d *Deployment) {
	const title = "Give the hosts new addresses"
	move := func(from, to string) {
		d.Each(func(h *SiteHost) {
			h.Run("sed -i 's/" + from + "/" + to + "/' /etc/nftables.conf /etc/scoutfs/fence-hosts.conf")
			h.Net.IP(fmt.Sprintf("addr del %s%d/24 dev eth0", from, h.Nr),
				fmt.Sprintf("addr add %s%d/24 dev eth0", to, h.Nr))
		}, (*SiteHost).ShutDown, (*SiteHost).AwaitOff, (*SiteHost).Boot)
	}
	atOnce(d, "systemctl stop mnt-archive.mount")
	d.Follow(title, d.Cluster...)
	move("10.0.0.", "10.0.1.")
	works(d)

	atOnce(d, "systemctl stop mnt-archive.mount")
	move("10.0.1.", "10.0.0.")
	d.Each(func(h *SiteHost) {
		h.Await(fmt.Sprintf("refuses 'address of no quorum slot, only .*10.0.0.%d' scoutfs health", h.Nr))
	})
	waiting := d.Cluster[1].Run(listMounts)
	d.Cluster[0].Run("systemctl stop mnt-archive.mount; " +
		strings.ReplaceAll(d.Guide[title].Commands[0][0], "10.0.1.", "10.0.0.") + "; systemctl start mnt-archive.mount")
	works(d)
	wants(d, d.Cluster[1].Run(listMounts), waiting)
}
