// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"syscall"
	"testing"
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
	s.each(func(h *siteHost) { h.await("lacks nfs_unsafe scoutfs health") })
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

// killBelowOneServer leaves the recovery to systemd.
func (s *nfsSite) killBelowOneServer(t *testing.T) {
	const address = "192.168.1.1"
	h := s.cluster[0]
	all := newChangers(t, address)
	release := newNFSClient(t, address, "4.2").holdLock("restarts")
	all.during("a killed daemon without Pacemaker", h.killDaemon)
	h.await("scoutfs health")
	all.wantNoLoss(h.share())
	all[1].wantLocked("restarts")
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

	all.during("a killed daemon", h.killDaemon)
	wantMoved()

	wantOnlyRepeats(t, all.during("a lost host", h.vanish))
	s.comeBack(h)
	wantMoved()

	wantOnlyRepeats(t, all.during("a standby", func() {
		h.run("crm node standby")
		h.await("grep -x 0 /proc/fs/nfsd/threads")
	}))
	h.run("crm node online")
	wantMoved()

	all.wantNoLoss(h.share())
	noError(t, "write under the lock", release())
}

// wantOnlyRepeats allows the errors of a call that the old server has made but not answered. The
// server's cache of replies does not survive a restart, whatever the file system is.
func wantOnlyRepeats(t *testing.T, errnos []syscall.Errno) {
	t.Helper()
	for _, errno := range errnos {
		if errno != syscall.EEXIST && errno != syscall.ENOENT {
			t.Errorf("a client has got an error: %v", errno)
		}
	}
}
