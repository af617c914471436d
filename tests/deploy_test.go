// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// guideSection has the indented lines of a section of the deployment guide.
type guideSection struct {
	commands [][2]string // with the host that each one's comment names
	file     string      // all other lines
}

var guideCommand = regexp.MustCompile(`^(.*\S) +# on (each host|node\d)\n`)

func readGuide(t *testing.T) map[string]guideSection {
	page, err := os.ReadFile("../doc/start/deploy.md")
	noError(t, "read the guide", err)
	sections := map[string]guideSection{}
	for text := range strings.SplitSeq(string(page), "\n## ") {
		title, _, _ := strings.Cut(text, "\n")
		for line := range strings.Lines(text) {
			line, isCode := strings.CutPrefix(line, "    ")
			if !isCode || title == "Troubleshooting" {
				continue
			}
			s := sections[title]
			if m := guideCommand.FindStringSubmatch(line); m != nil {
				s.commands = append(s.commands, [2]string(m[1:]))
			} else {
				s.file += line
			}
			sections[title] = s
		}
	}
	return sections
}

// guideFiles has the file into which the text of a section goes.
var guideFiles = map[string]string{
	"Set up the firewall": "/etc/nftables.conf", "Set up fencing": "/etc/scoutfs/fence-hosts.conf",
}

// Apart from the firewall, the guide has at most 15 commands and one file.
func TestDeployGuideIsShort(t *testing.T) {
	commands := 0
	for title, s := range readGuide(t) {
		if (s.file != "") != (guideFiles[title] != "") {
			t.Errorf("%s: want commands that name their host, or a file that guideFiles has: %q", title, s.file)
		}
		if title != "Set up the firewall" {
			commands += len(s.commands)
		}
	}
	if commands == 0 || commands > 15 {
		t.Errorf("the guide has %d commands", commands)
	}
}

// deployment is a site whose administrator follows the guide.
type deployment struct {
	*site
	guide, unread map[string]guideSection
	cluster       []*siteHost
	rounds        int // of works
}

// follow does on some hosts what a section says for them, and returns the output.
func (d *deployment) follow(title string, hosts ...*siteHost) (out string) {
	d.t.Helper()
	s, ok := d.guide[title]
	if !ok {
		d.t.Fatal("the guide has no section ", title)
	}
	delete(d.unread, title)
	for _, h := range hosts {
		if s.file != "" {
			h.appendTo(guideFiles[title], s.file)
		}
	}
	for _, c := range s.commands {
		for _, h := range hosts {
			if c[1] != "each host" && c[1] != h.name {
				continue
			}
			if c[0] == "scoutfs health" { // the other hosts may take a moment to hear a new one
				h.await(c[0])
			}
			out += h.run(c[0])
		}
	}
	return out
}

func (d *deployment) setUp(hosts ...*siteHost) (out string) {
	for _, title := range []string{"Install", "Set up the firewall", "Set up fencing", "Make and mount the volume"} {
		out += d.follow(title, hosts...)
	}
	return out
}

// works waits until all hosts are healthy. Each must recall a file, and have all earlier writes.
func (d *deployment) works() {
	d.t.Helper()
	for _, h := range d.cluster {
		h.await("scoutfs health")
	}
	for _, h := range d.cluster {
		d.writes(h)
		h.run(`cd /mnt/archive; scoutfs archive release trial; [ $(scoutfs stat -s online_blocks trial) = 0 ]; ` +
			`seq 100000 | cmp trial`)
	}
}

func (d *deployment) writes(h *siteHost) {
	d.t.Helper()
	d.rounds++
	h.run(fmt.Sprintf("cd /mnt/archive; echo %d >>rounds; sync rounds; seq %[1]d | cmp rounds", d.rounds))
}

func (d *deployment) each(steps ...func(*siteHost)) {
	for _, step := range steps {
		for _, h := range d.cluster {
			step(h)
		}
	}
}

// atOnce runs a script on all hosts at the same time.
func (d *deployment) atOnce(script string) {
	var wg sync.WaitGroup
	d.each(func(h *siteHost) {
		wg.Go(func() {
			if out, err := h.try(script); err != nil {
				d.t.Error(h.name, err, out)
			}
		})
	})
	wg.Wait()
}

func (d *deployment) wants(out string, parts ...string) {
	d.t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			d.t.Fatalf("the output lacks %q", part)
		}
	}
}

// TestDeployGuide follows doc/start/deploy.md, with the commands and files of the page.
func TestDeployGuide(t *testing.T) {
	if os.Getenv("SCOUTFS_DEPLOY_ROOT") == "" {
		t.Skip("needs a Debian root and the deb: make deploy-test")
	}
	d := &deployment{site: newSite(t), guide: readGuide(t), unread: readGuide(t)}
	d.cluster = []*siteHost{d.newHost(1), d.newHost(2), d.newHost(3)}
	d.wants(d.setUp(d.cluster...), "has quorum slot 2", "open port 12345", "not mounted yet", "the power is on")
	d.wants(d.follow("Start the archiver", d.cluster...), "released 1 file", "100000 /mnt/archive/trial")
	fstab := d.cluster[0].run("cat /etc/fstab")
	d.each(func(h *siteHost) {
		d.wants(h.run("cat /etc/fstab"), fstab)
		d.wants(h.run(d.setupCommand()), "nothing to change")
		// Both destinations are on one disk here, which is the notice archive_copies_together.
		h.await("lacks '^notice ([^a]|archive_paused)' " +
			"setpriv --reuid=1 --regid=1 --clear-groups env -C / PATH=/usr/bin scoutfs health")
		curl := fmt.Sprintf("curl --noproxy '*' -s http://192.168.1.%d:9469/metrics", h.nr)
		d.local("says ^scoutfs_health_status " + curl)
		d.local("refuses '' " + curl + " --connect-timeout 1 --interface 192.168.1.101")
	})
	d.works()
	d.testFailures()
	d.spoilPasswords()
	d.renumber()
	d.cutAllPower()
	d.changeHosts()
	d.changeStorage()
	d.each((*siteHost).shutDown, (*siteHost).awaitOff)
	for title := range d.unread {
		t.Errorf("the test does not follow the section %q", title)
	}
}

func (d *deployment) setupCommand() string {
	return d.guide["Make and mount the volume"].commands[1][0]
}

// testFailures does the guide's tests of a reboot and a failure.
func (d *deployment) testFailures() {
	lost := d.cluster[0]
	lost.shutDown()
	lost.awaitOff()
	d.writes(d.cluster[1])
	lost.boot()
	d.works()

	d.each((*siteHost).shutDown, (*siteHost).awaitOff, (*siteHost).boot)
	d.works()

	d.writes(lost)
	d.local("ip link set node1 down")
	lost.awaitOff()
	d.writes(d.cluster[1])
	d.local("until [ -e " + lost.own + "/on ]; do sleep 1; done; ip link set node1 up")
	lost.boot()
	d.works()

	d.each((*siteHost).cutPower, (*siteHost).awaitOff, (*siteHost).boot)
	d.works()
}

const listMounts = "ls /run/scoutfs/sysfs"

// changeHosts replaces node2, adds node4 and retires node3. The mount of node1 must stay.
func (d *deployment) changeHosts() {
	mounts := d.cluster[0].run(listMounts)
	replaced := d.cluster[1]
	d.writes(replaced)
	replaced.cutPower()
	replaced.awaitOff()
	d.writes(d.cluster[0]) // it waits for the fence
	replaced.installDebian()
	replaced.boot()
	d.wants(d.setUp(replaced), "has quorum slot 1")
	d.works()

	table := d.guide["Set up fencing"]
	line := strings.ReplaceAll(strings.SplitAfter(table.file, "\n")[1], "2", "4")
	d.each(func(h *siteHost) { h.appendTo(guideFiles["Set up fencing"], line) })
	d.guide["Set up fencing"] = guideSection{file: table.file + line}
	added := d.newHost(4)
	d.cluster = append(d.cluster, added)
	d.wants(d.setUp(added), "has no quorum slot")
	d.works()
	first := added.run(listMounts)
	d.follow("Add a host", d.cluster...)
	added.await("grep -x 3 /run/scoutfs/sysfs/*/mount_options/quorum_slot_nr")
	d.wants(added.run(listMounts), first)
	d.works()

	d.follow("Retire a host", d.cluster...)
	d.cluster[2].await(noDaemon + `; lacks scoutfs cat /etc/fstab; lacks /mnt/archive cat /proc/mounts
		lacks scoutfs find /etc/systemd -type l`)
	d.cluster = slices.Delete(d.cluster, 2, 3)
	d.works()
	d.wants(d.cluster[0].run(listMounts), mounts)
}

// changeStorage grows the data device. It then stops and starts the cluster as for a move.
func (d *deployment) changeStorage() {
	d.local("truncate -s 100G " + d.disks.data)
	d.each(func(h *siteHost) { d.local("losetup -c " + h.paths.data) })
	d.follow("Grow the devices", d.cluster...)
	d.wants(d.cluster[1].run("scoutfs statfs -s total_data_blocks -p /mnt/archive"), fmt.Sprint(100<<30/4096))

	d.atOnce(d.guide["Retire a host"].commands[0][0])
	d.cluster[0].run("scoutfs check /dev/mapper/ssd /dev/mapper/hdd")
	d.wants(d.cluster[0].run(d.setupCommand()), "not mounted yet")
	d.cluster[0].run("scoutfs setup --remove /mnt/archive") // it also stops a mount that waits
	d.cluster[0].await(noDaemon)
	d.each(func(h *siteHost) { h.run(d.setupCommand()) })
	d.works()
}
