// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// smbSite is a deployment whose administrator goes on with the page on SMB.
type smbSite struct {
	*Deployment
	page, unreadPage map[string][]guideBlock
	folders          int // that writers have got
}

var publicAddresses = []string{"192.168.1.11", "192.168.1.12", "192.168.1.13"}

// TestSMBGuide follows doc/guide/smb.md, and lets daemons and hosts fail under clients that write.
func TestSMBGuide(t *testing.T) {
	if os.Getenv("SCOUTFS_DEPLOY_ROOT") == "" {
		t.Skip("needs a Debian root and the deb: make smb")
	}
	d := &Deployment{Site: NewSite(t), Guide: ReadGuide(t), Unread: ReadGuide(t)}
	s := &smbSite{Deployment: d, page: readBlocks(t, smbPage), unreadPage: readBlocks(t, smbPage)}
	d.Cluster = []*SiteHost{d.NewHost(1), d.NewHost(2), d.NewHost(3)}
	d.SetUp(d.Cluster...)
	d.Follow("Start the archiver", d.Cluster...)
	first := d.Cluster[0]
	first.Run("scoutfs archive dump /mnt/archive")

	tryS3Page(first)
	s.followPage(oneHostSections, first)
	s.failUnderWriters("a killed daemon without CTDB", []string{"192.168.1.1"}, first.KillDaemon)

	s.followPage(oneHostSections, d.Cluster[1:]...)
	s.followPage([]string{"Configure CTDB"}, d.Cluster...)
	s.awaitCTDB()
	s.followPage([]string{"Check the cluster"}, first)
	for title := range s.unreadPage {
		t.Errorf("the test does not follow the section %q", title)
	}
	first.Run("scoutfs archive run --now /mnt/archive; scoutfs archive dump /mnt/archive")
	d.Local(smbShorthands + "server=" + publicAddresses[1] + "; says ^@GMT smb archive 'allinfo 1'")
	s.renameDevice(d.Cluster[2])

	for round := range testenv.Size(20, 4) {
		r := hostRoles[round/2%len(hostRoles)]
		h := s.hostWithRole(r)
		if round%2 == 0 {
			s.failUnderWriters("a killed daemon of "+r.name, publicAddresses, h.KillDaemon)
		} else {
			s.failUnderWriters("a lost host of "+r.name, publicAddresses, h.Vanish)
			comeBack(s.Deployment, h)
		}
		s.awaitCTDB()
		s.checkExclusion()
	}
	d.Each((*SiteHost).ShutDown, (*SiteHost).AwaitOff)
}

func (s *smbSite) followPage(titles []string, hosts ...*SiteHost) {
	for _, title := range titles {
		if len(s.page[title]) == 0 {
			s.T.Fatal("the page has no section ", title)
		}
		delete(s.unreadPage, title)
		for _, b := range s.page[title] {
			for _, h := range hosts {
				followBlock(h, b)
			}
		}
	}
}

func followBlock(h *SiteHost, b guideBlock) {
	if b.file != "" {
		h.Run("mkdir -p " + filepath.Dir(b.file))
		h.AppendTo(b.file, b.text)
		return
	}
	for line := range strings.Lines(b.text) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "smbpasswd"):
			line = `printf 'secret\nsecret\n' | setsid -w ` + line
		case line == "scoutfs health":
			h.Await(line)
		}
		h.Run(line)
	}
}

// tryS3Page follows the page on S3, whose gateway must come back by itself with its last object.
func tryS3Page(h *SiteHost) {
	h.Local("cp " + GatewayProgram(h.T) + " /proc/" + h.Init + "/root/usr/bin/versitygw")
	for _, b := range readBlocks(h.T, s3Page)["Serve from one host"] {
		followBlock(h, b)
	}
	s3 := fmt.Sprintf(`s3() {
		curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u admin:secret \
			-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "${@:2}" http://192.168.1.%d:7070/$1
	}
	`, h.Nr)
	h.Local(s3 + "until s3 bucket -X PUT; do sleep 1; done; seq 9999 >object; s3 bucket/key -T object")
	h.KillDaemon()
	killed := time.Now()
	h.Local(s3 + "until s3 bucket/key -o read; do sleep 0.2; done; cmp object read")
	h.T.Logf("the pause of S3 after a killed daemon: %v", time.Since(killed).Round(time.Second/10))
	h.Run("systemctl disable --now versitygw")
}

// awaitCTDB waits until all hosts are healthy, and each has a public address.
func (s *smbSite) awaitCTDB() {
	s.Each(func(h *SiteHost) {
		h.Await(`ctdb nodestatus all; says ' 192\.168\.1\.1./' ip -o address; scoutfs health`)
	})
}

// role is what a host leads.
type role struct {
	name                   string
	leadsVolume, leadsCTDB bool
}

// The first role is the worst: the others need the cluster lock of CTDB, and so wait for the fence.
var hostRoles = []role{
	{"a follower that leads CTDB", false, true}, {"the leader of both", true, true},
	{"a follower", false, false}, {"the leader of the volume", true, false},
}

// hostWithRole lets CTDB choose another leader if that is needed.
func (s *smbSite) hostWithRole(r role) *SiteHost {
	i := slices.IndexFunc(s.Cluster, func(h *SiteHost) bool {
		return strings.Contains(h.Run("cat /run/scoutfs/sysfs/*/quorum/is_leader"), "1") == r.leadsVolume
	})
	chosen, leader := s.Cluster[i], s.Cluster[i]
	if !r.leadsCTDB {
		leader = s.Cluster[(i+1)%len(s.Cluster)]
	}
	const leads = "[ $(ctdb pnn) = $(ctdb leader) ]"
	if _, err := leader.Try(leads); err != nil {
		s.Each(func(h *SiteHost) {
			if h != leader {
				h.Run("ctdb setleaderrole off")
			}
		})
		leader.Await(leads)
		s.Each(func(h *SiteHost) { h.Run("ctdb setleaderrole on") })
		s.awaitCTDB()
	}
	return chosen
}

// comeBack boots a host once it has been fenced. After its third failure, the cluster leaves that
// to the administrator. The host's network namespace has outlived the power cut.
func comeBack(d *Deployment, h *SiteHost) {
	testenv.Await(d.T, "the end of the fence", func() bool {
		if _, err := os.Stat(h.Own + "/on"); err == nil {
			return true
		}
		return slices.ContainsFunc(d.Cluster, func(other *SiteHost) bool {
			health, _ := other.Try("scoutfs health")
			return strings.Contains(health, "host_stays_off")
		})
	})
	h.Local(fmt.Sprintf("nsenter -n -t %d ip address flush dev eth0 to 192.168.1.8/29", h.Net.PID))
	h.Local("ip link set " + h.Name + " up")
	h.Boot()
}

// smbClient is a process of testdata/smb/client.py.
type smbClient struct {
	stop func()

	mu    sync.Mutex
	lines []string    // guarded by mu
	times []time.Time // of the lines; guarded by mu
}

func (s *smbSite) startClient(args ...string) *smbClient {
	c := exec.Command("/usr/bin/python3", append([]string{"testdata/smb/client.py"}, args...)...)
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	NoError(s.T, "make a pipe", err)
	NoError(s.T, "start a client", c.Start())
	client := new(smbClient)
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			client.mu.Lock()
			client.lines = append(client.lines, lines.Text())
			client.times = append(client.times, time.Now())
			client.mu.Unlock()
		}
	})
	client.stop = sync.OnceFunc(func() {
		_ = c.Process.Kill()
		reading.Wait()
		_ = c.Wait()
	})
	s.T.Cleanup(client.stop)
	return client
}

// await waits until the client has printed n lines after a time.
func (c *smbClient) await(t *testing.T, n int, after time.Time) {
	t.Helper()
	hasPrinted := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.times) >= n && c.times[len(c.times)-n].After(after)
	}
	if !testenv.Until(2*Limit, hasPrinted) {
		t.Fatal("a client of SMB makes no progress")
	}
}

func (c *smbClient) longestPause() (d time.Duration) {
	for i := 1; i < len(c.times); i++ {
		d = max(d, c.times[i].Sub(c.times[i-1]))
	}
	return d.Round(time.Second / 10)
}

// failUnderWriters demands that no closed file is lost, and logs the pause of each writer. The
// writers go on long enough to see a restarted server take its address back.
func (s *smbSite) failUnderWriters(what string, addresses []string, fail func()) {
	writers := map[string]*smbClient{} // keyed by folder
	for _, address := range addresses {
		s.folders++
		folder := fmt.Sprint(s.folders)
		s.Cluster[0].Run("install -d -o kim /mnt/archive/share/" + folder)
		writers[folder] = s.startClient("write", address, folder)
	}
	for _, w := range writers {
		w.await(s.T, 12, time.Time{})
	}
	fail()
	failed := time.Now()
	for _, w := range writers {
		w.await(s.T, 80, failed)
	}
	var pauses []time.Duration
	files := 0
	for _, w := range writers {
		w.stop()
		pauses = append(pauses, w.longestPause())
		files += len(w.lines)
	}
	for _, h := range s.Cluster {
		if h.Init == "off" {
			continue
		}
		for folder, w := range writers {
			checkSavedFiles(h, folder, w.lines)
		}
		// The log shows how much of the pauses the fence has taken.
		h.Run(fmt.Sprintf("journalctl -q -o short-precise -u scoutfs-fenced -S @%d | cut -c 1-100", failed.Unix()))
	}
	s.T.Logf("after %s, the writers pause for %v, and all %d closed files are there", what, pauses, files)
}

// checkSavedFiles compares files with what client.py writes.
func checkSavedFiles(h *SiteHost, folder string, numbers []string) {
	h.T.Helper()
	for _, name := range numbers {
		got, err := os.ReadFile(filepath.Join("/proc", h.Init, "root/mnt/archive/share", folder, name))
		var number int
		_, _ = fmt.Sscan(name, &number)
		if want := strings.Repeat(name+"\n", number%4*5000); err != nil || string(got) != want {
			h.T.Fatalf("%s: the file %s/%s has %d of %d bytes: %v", h.Name, folder, name, len(got), len(want), err)
		}
	}
}

// checkExclusion opens one file exclusively through all hosts.
func (s *smbSite) checkExclusion() {
	s.folders++
	name := fmt.Sprint("exclusive", s.folders)
	want := "granted"
	for _, h := range s.Cluster {
		c := s.startClient("hold", fmt.Sprint("192.168.1.", h.Nr), name)
		defer c.stop()
		c.await(s.T, 1, time.Time{})
		if c.lines[0] != want {
			s.T.Fatalf("%s has %s an exclusive open", h.Name, c.lines[0])
		}
		want = "refused"
	}
}

// renameDevice gives a host another name for the data device. It must then serve no client.
func (s *smbSite) renameDevice(h *SiteHost) {
	const remount = "systemctl daemon-reload; systemctl restart mnt-archive.mount"
	h.Run("cp -a /disks/hdd /disks/other; sed -i.old 's|^[^ ]*/hdd |/disks/other |' /etc/fstab; " + remount)
	h.Await("says 'mounts the volume as /disks/other' journalctl -b -t ctdb-eventd")
	h.Run("refuses inactive systemctl is-active smbd; mv /etc/fstab.old /etc/fstab; " + remount)
	s.awaitCTDB()
	s.checkExclusion()
}
