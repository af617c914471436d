// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/host/nfsd"
	. "scoutfs/tests/harness"
)

// An upgrade must not cut off the clients of a server that has leases on.
func TestUpgradeOfExportNeedsLeasesOff(t *testing.T) {
	v := NewVolume(t)
	MustBash(t, fmt.Sprintf(`cd %s; mount -t tmpfs none /var/lib; mkdir /var/lib/nfs
		printf '%%s\t*(rw)\n' %s/share >/var/lib/nfs/etab
		echo 1 >leases; mount --bind leases /proc/sys/fs/leases-enable`, t.TempDir(), v.Mnt))
	defer MustBash(t, "umount -l /var/lib /proc/sys/fs/leases-enable")
	v.Mount().RefusesUpgrade("fs.leases-enable=0")
	MustBash(t, "echo 0 >/proc/sys/fs/leases-enable")
	v.MustUpgrade()
}

// TestNFSHostSettings compares what the daemon reads of the host with a real server.
func TestNFSHostSettings(t *testing.T) {
	needNFS(t)
	if nfsd.Host("").MayServe() {
		t.Error("a module without threads counts as a server")
	}
	v := newExportedVolume(t, "")
	newNFSServer(t, v)
	if !nfsd.Host("").MayServe() {
		t.Error("the server is not seen")
	}
	c := newNFSClient(t, nfsAddress, "4.2")
	v.Sh("echo a >share/old; echo 1 >/proc/sys/fs/leases-enable; says a cat share/old")
	c.sh("refuses 'Permission denied' cat old; refuses 'Permission denied' tee new </dev/null")
	WantText(t, v.Log(), "fs.leases-enable=0")
	MustBash(t, "echo 0 >/proc/sys/fs/leases-enable")
	c.sh("says a cat old; touch new")
}

// TestNFSPortblock runs the agent as Pacemaker does, with the parameters of the guide.
// SCOUTFS_RESOURCE_AGENTS can name a directory with another version of the package.
func TestNFSPortblock(t *testing.T) {
	root := os.Getenv("SCOUTFS_RESOURCE_AGENTS")
	agent := root + "/usr/lib/ocf/resource.d/heartbeat/portblock"
	if _, err := os.Stat(agent); err != nil {
		t.Skip("needs resource-agents and iptables: make nfs")
	}
	page, state := readBlocks(t, nfsPage), t.TempDir()
	v := NewVolume(t).Mount()
	inTest := strings.NewReplacer("/var/lib/", state+"/", nfsMount, v.Mnt)
	prelude := fmt.Sprintf(`export OCF_ROOT=%s/usr/lib/ocf HA_BIN=%[1]s/usr/libexec/heartbeat HA_RSCTMP=%s
		export OCF_RESOURCE_INSTANCE=tickle
		expect() { local code=0; %s $2 || code=$?; says "^$1$" echo $code; }
		`, root, state, agent)
	_, parameters, _ := strings.Cut(page["Define the resources"][0].text, "portblock params ")
	parameters, _, _ = strings.Cut(parameters, " op ")
	for _, p := range regexp.MustCompile(`\w+=\S+`).FindAllString(parameters, -1) {
		prelude += "export OCF_RESKEY_" + p + "\n"
	}
	sh := func(script string) { t.Helper(); MustBash(t, inTest.Replace(prelude+script)) }
	for _, b := range page["Prepare each host"] {
		if strings.Contains(b.text, "tickle") {
			sh(b.text)
		}
	}
	sh("mkdir /mnt/archive/.nfsdcld; ip address add " + nfsAddress + " dev lo")
	defer sh("ip address delete " + nfsAddress + "/32 dev lo")
	server, err := net.Listen("tcp", nfsAddress+":2049")
	NoError(t, "listen", err)
	defer server.Close()
	client, err := net.Dial("tcp", nfsAddress+":2049")
	NoError(t, "connect", err)
	defer client.Close()

	const notRunning = "expect 7 monitor"
	sh(notRunning + "; expect 0 start")
	sh("expect 0 monitor 3>&1 | cat") // the pipe stays open while the agent's sync runs in the background
	v.Kill()
	sh("refuses 'not connected' ls /mnt/archive/.nfsdcld; expect 0 stop; " + notRunning)
	NoError(t, "detach", unix.Unmount(v.Mnt, unix.MNT_DETACH))
	sh(notRunning + `; expect 0 stop; lacks . ls -A /mnt/archive`)

	v.Mount()
	sh(`says ` + client.LocalAddr().String() + ` cat /mnt/archive/.nfsdcld/` + nfsAddress + `
		iptables -I OUTPUT -p tcp -m multiport --sports 2049
		expect 0 start; says '^ *[1-9].* sports 2049' iptables -nvL OUTPUT
		expect 0 stop`)
}
