// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	. "scoutfs/tests/harness"
)

// Apart from the firewall, the guide has at most 15 commands and one file.
func TestDeployGuideIsShort(t *testing.T) {
	commands := 0
	for title, s := range ReadGuide(t) {
		if (s.File != "") != (GuideFiles[title] != "") {
			t.Errorf("%s: want commands that name their host, or a file that guideFiles has: %q", title, s.File)
		}
		if title != "Set up the firewall" {
			commands += len(s.Commands)
		}
	}
	if commands == 0 || commands > 15 {
		t.Errorf("the guide has %d commands", commands)
	}
}

// works waits until all hosts are healthy. Each must recall a file, and have all earlier writes.
func works(d *Deployment) {
	d.T.Helper()
	for _, h := range d.Cluster {
		h.Await("scoutfs health")
	}
	for _, h := range d.Cluster {
		writes(d, h)
		h.Run(`cd /mnt/archive; scoutfs archive release trial; [ $(scoutfs stat -s online_blocks trial) = 0 ]; ` +
			`seq 100000 | cmp trial`)
	}
}

func writes(d *Deployment, h *SiteHost) {
	d.T.Helper()
	d.Rounds++
	h.Run(fmt.Sprintf("cd /mnt/archive; echo %d >>rounds; sync rounds; seq %[1]d | cmp rounds", d.Rounds))
}

// atOnce runs a script on all hosts at the same time.
func atOnce(d *Deployment, script string) {
	var wg sync.WaitGroup
	d.Each(func(h *SiteHost) {
		wg.Go(func() {
			if out, err := h.Try(script); err != nil {
				d.T.Error(h.Name, err, out)
			}
		})
	})
	wg.Wait()
}

func wants(d *Deployment, out string, parts ...string) {
	d.T.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			d.T.Fatalf("the output lacks %q", part)
		}
	}
}

// TestDeployGuide follows doc/start/deploy.md, with the commands and files of the page.
func TestDeployGuide(t *testing.T) {
	if os.Getenv("SCOUTFS_DEPLOY_ROOT") == "" {
		t.Skip("needs a Debian root and the deb: make suite NAME=deploy")
	}
	d := &Deployment{Site: NewSite(t), Guide: ReadGuide(t), Unread: ReadGuide(t)}
	d.Cluster = []*SiteHost{d.NewHost(1), d.NewHost(2), d.NewHost(3)}
	wants(d, d.SetUp(d.Cluster...), "has quorum slot 2", "open port 12345", "not mounted yet", "the power is on")
	wants(d, d.Follow("Start the archiver", d.Cluster...), "released 1 file", "100000 /mnt/archive/trial")
	fstab := d.Cluster[0].Run("cat /etc/fstab")
	d.Each(func(h *SiteHost) {
		wants(d, h.Run("cat /etc/fstab"), fstab)
		wants(d, h.Run(d.SetupCommand()), "nothing to change")
		// Both destinations are on one disk here, which is the notice archive_copies_together.
		h.Await("lacks '^notice ([^a]|archive_paused)' " +
			"setpriv --reuid=1 --regid=1 --clear-groups env -C / PATH=/usr/bin scoutfs health")
		curl := fmt.Sprintf("curl --noproxy '*' -s http://192.168.1.%d:9469/metrics", h.Nr)
		d.Local("says ^scoutfs_health_status " + curl)
		d.Local("refuses '' " + curl + " --connect-timeout 1 --interface 192.168.1.101")
	})
	works(d)
	testFailures(d)
	spoilPasswords(d)
	renumber(d)
	cutAllPower(d)
	changeHosts(d)
	changeStorage(d)
	d.Each((*SiteHost).ShutDown, (*SiteHost).AwaitOff)
	for title := range d.Unread {
		t.Errorf("the test does not follow the section %q", title)
	}
}

// testFailures does the guide's tests of a reboot and a failure.
func testFailures(d *Deployment) {
	lost := d.Cluster[0]
	lost.ShutDown()
	lost.AwaitOff()
	writes(d, d.Cluster[1])
	lost.Boot()
	works(d)

	d.Each((*SiteHost).ShutDown, (*SiteHost).AwaitOff, (*SiteHost).Boot)
	works(d)

	writes(d, lost)
	d.Local("ip link set node1 down")
	lost.AwaitOff()
	writes(d, d.Cluster[1])
	d.Local("until [ -e " + lost.Own + "/on ]; do sleep 1; done; ip link set node1 up")
	lost.Boot()
	works(d)

	d.Each((*SiteHost).CutPower, (*SiteHost).AwaitOff, (*SiteHost).Boot)
	works(d)
}

const listMounts = "ls /run/scoutfs/sysfs"

// changeHosts replaces node2, adds node4 and retires node3. The mount of node1 must stay.
func changeHosts(d *Deployment) {
	mounts := d.Cluster[0].Run(listMounts)
	replaced := d.Cluster[1]
	writes(d, replaced)
	replaced.CutPower()
	replaced.AwaitOff()
	writes(d, d.Cluster[0]) // it waits for the fence
	replaced.InstallDebian()
	replaced.Boot()
	wants(d, d.SetUp(replaced), "has quorum slot 1")
	works(d)

	table := d.Guide["Set up fencing"]
	line := strings.ReplaceAll(strings.SplitAfter(table.File, "\n")[1], "2", "4")
	d.Each(func(h *SiteHost) { h.AppendTo(GuideFiles["Set up fencing"], line) })
	d.Guide["Set up fencing"] = GuideSection{File: table.File + line}
	added := d.NewHost(4)
	d.Cluster = append(d.Cluster, added)
	wants(d, d.SetUp(added), "has no quorum slot")
	works(d)
	first := added.Run(listMounts)
	d.Follow("Add a host", d.Cluster...)
	added.Await("grep -x 3 /run/scoutfs/sysfs/*/mount_options/quorum_slot_nr")
	wants(d, added.Run(listMounts), first)
	works(d)

	d.Follow("Retire a host", d.Cluster...)
	d.Cluster[2].Await(noDaemon + `; lacks scoutfs cat /etc/fstab; lacks /mnt/archive cat /proc/mounts
		lacks scoutfs find /etc/systemd -type l`)
	d.Cluster = slices.Delete(d.Cluster, 2, 3)
	works(d)
	wants(d, d.Cluster[0].Run(listMounts), mounts)
}

// changeStorage grows the data device. It then stops and starts the cluster as for a move.
func changeStorage(d *Deployment) {
	d.Local("truncate -s 100G " + d.Disks.Data)
	d.Each(func(h *SiteHost) { d.Local("losetup -c " + h.Paths.Data) })
	d.Follow("Grow the devices", d.Cluster...)
	wants(d, d.Cluster[1].Run("scoutfs statfs -s total_data_blocks -p /mnt/archive"), fmt.Sprint(100<<30/4096))

	atOnce(d, d.Guide["Retire a host"].Commands[0][0])
	d.Cluster[0].Run("scoutfs check /dev/mapper/ssd /dev/mapper/hdd")
	wants(d, d.Cluster[0].Run(d.SetupCommand()), "not mounted yet")
	d.Cluster[0].Run("scoutfs setup --remove /mnt/archive") // it also stops a mount that waits
	d.Cluster[0].Await(noDaemon)
	d.Each(func(h *SiteHost) { h.Run(d.SetupCommand()) })
	works(d)
}
