// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// nfsSite is a deployment whose administrator goes on with the page on NFS.
type nfsSite struct {
	*deployment
	page map[string][]guideBlock
}

// TestNFSGuide follows doc/guide/nfs.md, and lets daemons and hosts fail under clients that write.
func TestNFSGuide(t *testing.T) {
	s := newNFSSite(t)
	s.followPage("Export a directory", s.cluster...)
	s.each(func(h *siteHost) { h.await("lacks nfs_unsafe scoutfs health; grep -x 20 /proc/fs/nfsd/nfsv4leasetime") })
	t.Run("systemd", s.killBelowOneServer)

	first := s.cluster[0]
	s.followPage("Prepare each host", s.cluster...)
	first.run("corosync-keygen; cp -p /etc/corosync/authkey /mnt/nas1")
	s.each(func(h *siteHost) { h.run("cp -p /mnt/nas1/authkey /etc/corosync") })
	s.followPage("Start Pacemaker", s.cluster...)
	s.awaitPacemaker()
	s.followPage("Define the resources", first)
	t.Run("Pacemaker", s.failOver)
	s.each((*siteHost).shutDown, (*siteHost).awaitOff)
}

// emulatedManager keeps Debian's example of a cluster from starting, which only saves time. It also
// denies Corosync its priority, with which it would spin on the only processor.
const emulatedManager = `[Unit]
ConditionPathExists=/etc/corosync/authkey
[Service]
RestrictRealtime=yes
CapabilityBoundingSet=~CAP_SYS_NICE`

// newNFSSite makes hosts from the guest's own root, which has all packages. The root of a server
// must have file handles, since clients of version 4 walk through it.
func newNFSSite(t *testing.T) *nfsSite {
	needNFS(t)
	t.Setenv("SCOUTFS_DEPLOY_ROOT", "/")
	t.Setenv("SCOUTFS_DEPLOY_DEB", "/")
	mustBash(t, `mount -t cgroup2 cgroups /sys/fs/cgroup
		echo Y | tee /sys/module/overlay/parameters/{index,nfs_export}
		for unit in /etc/systemd/system/{corosync,pacemaker}.service.d; do
			install -D -m 644 <(echo '`+emulatedManager+`') $unit/emulated.conf
		done`)
	d := &deployment{site: newSite(t), guide: readGuide(t)}
	d.cluster = []*siteHost{d.newHost(1), d.newHost(2), d.newHost(3)}
	d.follow("Set up fencing", d.cluster...)
	const making = "Make and mount the volume"
	d.guide[making].commands[1][0] = strings.Replace(d.setupCommand(), "-o ", "-o export,", 1)
	d.follow(making, d.cluster...)
	d.cluster[0].run("install -d -m 777 " + nfsShare)
	return &nfsSite{deployment: d, page: readBlocks(t, nfsPage)}
}

// The containers have their packages already, and cannot change the settings of the kernel.
var inContainer = strings.NewReplacer("apt install", "dpkg-query --show", "sysctl --system", "sysctl fs.leases-enable")

func (s *nfsSite) followPage(title string, hosts ...*siteHost) {
	if len(s.page[title]) == 0 {
		s.t.Fatal("the page has no section ", title)
	}
	for _, b := range s.page[title] {
		b.text = inContainer.Replace(b.text)
		for _, h := range hosts {
			h.followBlock(b)
		}
	}
}

func (h *siteHost) share() string { return "/proc/" + h.init + "/root" + nfsShare }

// fenceDaemon sends the signal of `scoutfs fence`, and waits until the daemon has exited.
func (h *siteHost) fenceDaemon() {
	h.run(findDaemon + "kill -USR2 $pid; while [ -e /proc/$pid ]; do sleep 0.2; done")
}

// killBelowOneServer leaves the recovery to systemd.
func (s *nfsSite) killBelowOneServer(t *testing.T) {
	const address = "192.168.1.1"
	h := s.cluster[0]
	all := newChangers(t, address)
	release := newNFSClient(t, address, "4.2").holdLock("restarts")
	all.duringCrashes("a killed daemon without Pacemaker", testenv.Size(15, 2), h.killDaemon, func() {})
	wantOnlyRepeats(t, all.during("a fenced daemon without Pacemaker", h.fenceDaemon))
	began := time.Now()
	all[1].wantLocked("restarts")
	t.Logf("a request for a lock waits for a further %.1f s", time.Since(began).Seconds())
	h.await("scoutfs health")
	all.wantNoLoss(h.share())
	noError(t, "write under the lock", release())
}

// awaitPacemaker waits until each host could take the export.
func (s *nfsSite) awaitPacemaker() {
	s.each(func(h *siteHost) { h.await("scoutfs health") })
	s.cluster[0].await(`sleep 5; status=$(crm_mon --one-shot)
		has 'Online: . node1 node2 node3 ' "$status"
		lacks 'Failed Resource' echo "$status"`)
}

// activeHost returns the only host that runs a server.
func (s *nfsSite) activeHost() *siteHost {
	s.cluster[0].await("says 'is running on' crm_resource --locate --resource address")
	var active []*siteHost
	for _, h := range s.cluster {
		if _, err := h.try("grep -vx 0 /proc/fs/nfsd/threads"); err == nil {
			active = append(active, h)
		}
	}
	if len(active) != 1 {
		s.t.Fatalf("%d hosts run a server", len(active))
	}
	return active[0]
}

func (s *nfsSite) failOver(t *testing.T) {
	h := s.activeHost()
	all := newChangers(t, nfsAddress)
	release := newNFSClient(t, nfsAddress, "4.2").holdLock("moves")
	wantMoved := func() {
		s.awaitPacemaker()
		old := h
		h = s.activeHost()
		if h == old {
			t.Fatal("the export has stayed on ", h.name)
		}
		all[1].wantLocked("moves")
	}

	all.duringCrashes("a killed daemon", 2, func() { h.killDaemon() }, wantMoved)

	wantOnlyRepeats(t, all.during("a fenced daemon", h.fenceDaemon))
	wantMoved()

	for range testenv.Size(2, 1) {
		loseHost(all, h)
		s.comeBack(h)
		wantMoved()
	}

	wantOnlyRepeats(t, all.during("a standby", func() {
		h.run("crm node standby")
		h.await("grep -x 0 /proc/fs/nfsd/threads")
	}))
	h.run("crm node online")
	wantMoved()

	all.wantNoLoss(h.share())
	noError(t, "write under the lock", release())
}

// loseHost logs how much longer the clients pause than the server's address is away.
func loseHost(all changers, h *siteHost) {
	t := all[0].t
	h.await("[ $(wc -l </mnt/archive/.nfsdcld/" + nfsAddress + ") -ge 3 ]") // portblock knows all clients
	var lost, back time.Time
	wantOnlyRepeats(t, all.during("a lost host", func() {
		lost = time.Now()
		h.vanish()
		testenv.Await(t, "the return of the address", func() bool {
			c, err := net.DialTimeout("tcp", nfsAddress+":2049", 200*time.Millisecond)
			if err != nil {
				time.Sleep(100 * time.Millisecond)
			}
			return err == nil && c.Close() == nil
		})
		back = time.Now()
	}))
	for i, c := range all {
		t.Logf("a lost host: the address is back after %.1f s, and version %s continues %.1f s later",
			back.Sub(lost).Seconds(), nfsVersions[i], c.resumed.Sub(back).Seconds())
	}
}

func wantOnlyRepeats(t *testing.T, errnos []syscall.Errno) {
	t.Helper()
	if i := slices.IndexFunc(errnos, isFailure); i >= 0 {
		t.Errorf("a client has got an error: %v", errnos[i])
	}
}
