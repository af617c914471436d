// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// nfsSite is a deployment whose administrator goes on with the page on NFS.
type nfsSite struct {
	*Deployment
	page map[string][]guideBlock
}

// TestNFSGuide follows doc/guide/nfs.md, and lets daemons and hosts fail under clients that write.
func TestNFSGuide(t *testing.T) {
	s := newNFSSite(t)
	s.followPage("Export a directory", s.Cluster...)
	s.Each(func(h *SiteHost) { h.Await("lacks nfs_unsafe scoutfs health; grep -x 20 /proc/fs/nfsd/nfsv4leasetime") })
	t.Run("systemd", s.killBelowOneServer)

	first := s.Cluster[0]
	s.followPage("Prepare each host", s.Cluster...)
	first.Run("corosync-keygen; cp -p /etc/corosync/authkey /mnt/nas1")
	s.Each(func(h *SiteHost) { h.Run("cp -p /mnt/nas1/authkey /etc/corosync") })
	s.followPage("Start Pacemaker", s.Cluster...)
	s.awaitPacemaker()
	s.followPage("Define the resources", first)
	t.Run("Pacemaker", s.failOver)
	s.Each((*SiteHost).ShutDown, (*SiteHost).AwaitOff)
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
	MustBash(t, `mount -t cgroup2 cgroups /sys/fs/cgroup
		echo Y | tee /sys/module/overlay/parameters/{index,nfs_export}
		for unit in /etc/systemd/system/{corosync,pacemaker}.service.d; do
			install -D -m 644 <(echo '`+emulatedManager+`') $unit/emulated.conf
		done`)
	d := &Deployment{Site: NewSite(t), Guide: ReadGuide(t)}
	d.Cluster = []*SiteHost{d.NewHost(1), d.NewHost(2), d.NewHost(3)}
	d.Follow("Set up fencing", d.Cluster...)
	const making = "Make and mount the volume"
	d.Guide[making].Commands[1][0] = strings.Replace(d.SetupCommand(), "-o ", "-o export,", 1)
	d.Follow(making, d.Cluster...)
	d.Cluster[0].Run("install -d -m 777 " + nfsShare)
	return &nfsSite{Deployment: d, page: readBlocks(t, nfsPage)}
}

// The containers have their packages already, and cannot change the settings of the kernel.
var inContainer = strings.NewReplacer("apt install", "dpkg-query --show", "sysctl --system", "sysctl fs.leases-enable")

func (s *nfsSite) followPage(title string, hosts ...*SiteHost) {
	if len(s.page[title]) == 0 {
		s.T.Fatal("the page has no section ", title)
	}
	for _, b := range s.page[title] {
		b.text = inContainer.Replace(b.text)
		for _, h := range hosts {
			followBlock(h, b)
		}
	}
}

func share(h *SiteHost) string { return "/proc/" + h.Init + "/root" + nfsShare }

// killBelowOneServer leaves the recovery to systemd.
func (s *nfsSite) killBelowOneServer(t *testing.T) {
	const address = "192.168.1.1"
	h := s.Cluster[0]
	all := newChangers(t, address)
	release := newNFSClient(t, address, "4.2").holdLock("restarts")
	all.duringCrashes("a killed daemon without Pacemaker", testenv.Size(15, 2), h.KillDaemon, func() {})
	wantOnlyRepeats(t, all.during("a fenced daemon without Pacemaker", h.FenceDaemon))
	began := time.Now()
	all[1].wantLocked("restarts")
	t.Logf("a request for a lock waits for a further %.1f s", time.Since(began).Seconds())
	h.Await("scoutfs health")
	all.wantNoLoss(share(h))
	NoError(t, "write under the lock", release())
}

// awaitPacemaker waits until each host could take the export.
func (s *nfsSite) awaitPacemaker() {
	s.Each(func(h *SiteHost) { h.Await("scoutfs health") })
	s.Cluster[0].Await(`sleep 5; status=$(crm_mon --one-shot)
		has 'Online: . node1 node2 node3 ' "$status"
		lacks 'Failed Resource' echo "$status"`)
}

// activeHost returns the only host that runs a server.
func (s *nfsSite) activeHost() *SiteHost {
	s.Cluster[0].Await("says 'is running on' crm_resource --locate --resource address")
	var active []*SiteHost
	for _, h := range s.Cluster {
		if _, err := h.Try("grep -vx 0 /proc/fs/nfsd/threads"); err == nil {
			active = append(active, h)
		}
	}
	if len(active) != 1 {
		s.T.Fatalf("%d hosts run a server", len(active))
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
			t.Fatal("the export has stayed on ", h.Name)
		}
		all[1].wantLocked("moves")
	}

	all.duringCrashes("a killed daemon", 2, func() { h.KillDaemon() }, wantMoved)

	wantOnlyRepeats(t, all.during("a fenced daemon", h.FenceDaemon))
	wantMoved()

	for range testenv.Size(2, 1) {
		loseHost(all, h)
		comeBack(s.Deployment, h)
		wantMoved()
	}

	wantOnlyRepeats(t, all.during("a standby", func() {
		h.Run("crm node standby")
		h.Await("grep -x 0 /proc/fs/nfsd/threads")
	}))
	h.Run("crm node online")
	wantMoved()

	all.wantNoLoss(share(h))
	NoError(t, "write under the lock", release())
}

// loseHost logs how much longer the clients pause than the server's address is away.
func loseHost(all changers, h *SiteHost) {
	t := all[0].t
	h.Await("[ $(wc -l </mnt/archive/.nfsdcld/" + nfsAddress + ") -ge 3 ]") // portblock knows all clients
	var lost, back time.Time
	wantOnlyRepeats(t, all.during("a lost host", func() {
		lost = time.Now()
		h.Vanish()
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
