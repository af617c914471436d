// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// GuideSection has the indented lines of a section of the deployment guide.
type GuideSection struct {
	Commands [][2]string // with the host that each one's comment names
	File     string      // all other lines
}

var guideCommand = regexp.MustCompile(`^(.*\S) +# on (each host|node\d)\n`)

// ReadGuide returns the sections of the guide to a deployment by their titles.
func ReadGuide(t *testing.T) map[string]GuideSection {
	page, err := os.ReadFile("../doc/start/deploy.md")
	NoError(t, "read the guide", err)
	sections := map[string]GuideSection{}
	for text := range strings.SplitSeq(string(page), "\n## ") {
		title, _, _ := strings.Cut(text, "\n")
		for line := range strings.Lines(text) {
			line, isCode := strings.CutPrefix(line, "    ")
			if !isCode || title == "Troubleshooting" {
				continue
			}
			s := sections[title]
			if m := guideCommand.FindStringSubmatch(line); m != nil {
				s.Commands = append(s.Commands, [2]string(m[1:]))
			} else {
				s.File += line
			}
			sections[title] = s
		}
	}
	return sections
}

// GuideFiles has the file into which the text of a section goes.
var GuideFiles = map[string]string{
	"Set up the firewall": "/etc/nftables.conf", "Set up fencing": "/etc/scoutfs/fence-hosts.conf",
}

// Deployment is a site whose administrator follows the guide.
type Deployment struct {
	*Site
	Guide, Unread map[string]GuideSection
	Cluster       []*SiteHost
	Rounds        int // of works
}

// Follow does on some hosts what a section says for them, and returns the output.
func (d *Deployment) Follow(title string, hosts ...*SiteHost) (out string) {
	d.T.Helper()
	s, ok := d.Guide[title]
	if !ok {
		d.T.Fatal("the guide has no section ", title)
	}
	delete(d.Unread, title)
	for _, h := range hosts {
		if s.File != "" {
			h.AppendTo(GuideFiles[title], s.File)
		}
	}
	for _, c := range s.Commands {
		for _, h := range hosts {
			if c[1] != "each host" && c[1] != h.Name {
				continue
			}
			if c[0] == "scoutfs health" { // the other hosts may take a moment to hear a new one
				h.Await(c[0])
			}
			out += h.Run(c[0])
		}
	}
	return out
}

// SetUp follows the guide until the volume is mounted on the hosts.
func (d *Deployment) SetUp(hosts ...*SiteHost) (out string) {
	for _, title := range []string{"Install", "Set up the firewall", "Set up fencing", "Make and mount the volume"} {
		out += d.Follow(title, hosts...)
	}
	return out
}

// Each takes each step on all hosts before the next one.
func (d *Deployment) Each(steps ...func(*SiteHost)) {
	for _, step := range steps {
		for _, h := range d.Cluster {
			step(h)
		}
	}
}

// SetupCommand returns the guide's call of scoutfs setup.
func (d *Deployment) SetupCommand() string {
	return d.Guide["Make and mount the volume"].Commands[1][0]
}

// Site has what the deployment guide expects to find: hosts with Debian, shared disks, two
// directories of a NAS, and management controllers. The test's network namespace is the switch.
type Site struct {
	T     *testing.T
	dir   string
	Disks *Volume
}

// SiteHost is a container with its own root, network and loop devices.
type SiteHost struct {
	*Site
	Nr        int
	Name, Own string // own has its root and the files of its controller
	Net       Namespace
	Paths     *Volume
	nspawn    *exec.Cmd
	Off       <-chan error
	Init      string // the number of its systemd
}

// The configuration of OpenIPMI's simulated controller. The kernel kills all processes of a
// container with the first one, which is the last to exit. The file "on" asks the test for a boot.
const (
	controllerConfig = `name "bmc"
set_working_mc 0x20
  startlan 1
    addr 10.0.9.NR 623
    priv_limit admin
    allowed_auths_admin md5
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "DIR/power"
  user 2 true "fence" "secretNR" admin 10 md5
`
	controllerCommands = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n"
	controllerPower    = `#!/bin/sh
case "$*" in
*"get power") if [ -e DIR/init -o -e DIR/on ]; then echo power:1; else echo power:0; fi ;;
*"set power 1") : >DIR/on ;;
*"set power 0") rm -f DIR/on; [ ! -e DIR/init ] || kill -9 $(cat DIR/init) ;;
esac`
)

// NewSite prepares a site without hosts.
func NewSite(t *testing.T) *Site {
	s := &Site{T: t, dir: OpenDir(t), Disks: Unformatted(t, 72<<30, 64<<30)}
	s.Local(`mkdir -p nas1/archive nas2/archive
		ip link add switch address 02:00:00:00:00:01 type bridge; ip link set switch up
		ip addr add 192.168.1.100/24 dev switch; ip addr add 192.168.1.101/24 dev switch`)
	return s
}

// Local runs a script outside the hosts.
func (s *Site) Local(script string) {
	s.T.Helper()
	out, err := BashIn(s.dir, script)
	NoError(s.T, script+"\n"+out, err)
}

// NewHost connects and boots a host.
func (s *Site) NewHost(nr int) *SiteHost {
	t := s.T
	h := &SiteHost{Site: s, Nr: nr, Name: fmt.Sprint("node", nr), Own: t.TempDir(), Net: NewNamespace(t)}
	h.Paths = &Volume{T: t, Meta: s.Disks.Meta, Data: s.Disks.Data}
	h.Paths.Attach()
	fill := strings.NewReplacer("NR", fmt.Sprint(nr), "DIR", h.Own, "NETNS", fmt.Sprint(h.Net.PID)).Replace
	s.Local(fill(`ip link add nodeNR type veth peer name eth0 netns NETNS; ip link set nodeNR master switch up
		ip addr add 10.0.9.NR/24 dev switch; mkdir DIR/root DIR/disks DIR/away`))
	s.Local(fill("cp -a " + h.Paths.Meta + " DIR/disks/ssd; cp -a " + h.Paths.Data + " DIR/disks/hdd"))
	h.Net.IP("link set lo up", "link set eth0 up", fill("addr add 10.0.0.NR/24 dev eth0"),
		fill("addr add 10.0.9.10NR/24 dev eth0"), fill("addr add 192.168.1.NR/24 dev eth0"))
	files := map[string]string{"conf": controllerConfig, "emu": controllerCommands, "power": controllerPower}
	for name, text := range files {
		NoError(t, "write", os.WriteFile(filepath.Join(h.Own, name), []byte(fill(text)), 0o700))
	}
	controller := exec.Command("ipmi_sim", "-n", "-c", h.Own+"/conf", "-f", h.Own+"/emu", "-s", h.Own)
	controller.Stderr = os.Stderr
	NoError(t, "start the controller", controller.Start())
	t.Cleanup(func() { _, _ = controller.Process.Kill(), controller.Wait() })
	h.InstallDebian()
	h.Boot()
	return h
}

// InstallDebian gives a host that is off a new system disk. The disks' nodes lie outside /dev,
// because the systemd of a container ignores the lines of fstab that name a device there.
func (h *SiteHost) InstallDebian() {
	h.Local("cd " + h.Own + `; upper=$(mktemp -dp .); chmod 755 $upper
		mount -t overlay -o lowerdir=$SCOUTFS_DEPLOY_ROOT,upperdir=$upper,workdir=$(mktemp -dp .) overlay root
		cd root; cp "$SCOUTFS_DEPLOY_DEB"/*.deb root/
		systemd-id128 new >etc/machine-id; echo ` + h.Name + ` >etc/hostname
		echo 'APT::Get::Assume-Yes "true";' >etc/apt/apt.conf.d/yes
		printf 'L /dev/mapper/%s - - - - /disks/%s\n' ssd ssd hdd hdd >etc/tmpfiles.d/disks.conf
		rm -r etc/systemd/system/timers.target.wants`)
	h.T.Cleanup(func() {
		if h.T.Failed() {
			journal, _ := Command(Limit, "journalctl", "--root", h.Own+"/root", "-n", "60")
			h.T.Logf("%s:\n%s", h.Name, journal)
		}
		NoError(h.T, "unmount the root", unix.Unmount(h.Own+"/root", unix.MNT_DETACH))
	})
}

// Boot returns when the host takes commands, which is before it has mounted the volume.
func (h *SiteHost) Boot() {
	AllowTmp(h.T)
	c := inNewCgroup(h.T, "systemd-nspawn", "-q", "--boot", "-D", h.Own+"/root", "-M", h.Name, "--register=no",
		"--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=passive",
		"--capability=CAP_IPC_LOCK,CAP_NET_ADMIN",
		"--system-call-filter=open_by_handle_at", fmt.Sprintf("--network-namespace-path=/proc/%d/ns/net", h.Net.PID),
		"--bind=/dev/fuse", "--bind=/dev/loop-control", "--bind="+h.Own+"/disks:/disks",
		"--bind="+h.dir+"/nas1:/mnt/nas1", "--bind="+h.dir+"/nas2:/mnt/nas2")
	c.Stderr = os.Stderr
	NoError(h.T, "boot", c.Start())
	off := make(chan error, 1)
	go func() {
		_ = c.Wait() // it fails after a power cut
		off <- os.Remove(h.Own + "/init")
	}()
	h.nspawn = c
	h.Off = off
	// Until its first process is systemd, the container may still have the root of this machine.
	testenv.Await(h.T, "the systemd of "+h.Name, func() bool {
		out, err := Command(Limit, "pgrep", "-x", "-P", fmt.Sprint(c.Process.Pid), "systemd")
		h.Init = strings.TrimSpace(out)
		return err == nil
	})
	NoError(h.T, "write", os.WriteFile(h.Own+"/init", []byte(h.Init), 0o600))
	h.Await("systemctl is-active basic.target")
}

// ShutDown begins an orderly shutdown.
func (h *SiteHost) ShutDown() { NoError(h.T, "shut down", h.nspawn.Process.Signal(unix.SIGTERM)) }

// CutPower switches the host off by its controller.
func (h *SiteHost) CutPower() { h.Local(h.Own + "/power set power 0") }

// AwaitOff waits until the host is off.
func (h *SiteHost) AwaitOff() {
	h.T.Helper()
	select {
	case err := <-h.Off:
		NoError(h.T, "switch off", err)
		h.Init = "off" // another process may get the number
	case <-time.After(2 * Limit):
		h.T.Fatal(h.Name, "is still on")
	}
}

// Try runs a script as root of the host.
func (h *SiteHost) Try(script string) (string, error) {
	return Command(Limit, "nsenter", "--all", "--root", "--wd", "-t", h.Init,
		"env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-c", StrictBash+script)
}

// Run is [SiteHost.Try] for a script that must succeed.
func (h *SiteHost) Run(script string) string {
	h.T.Helper()
	out, err := h.Try(script)
	h.T.Logf("%s %s# %s\n%s", time.Now().Format(time.TimeOnly), h.Name, script, out)
	if err != nil {
		h.T.Fatal(err)
	}
	return out
}

// Await repeats a script until it succeeds.
func (h *SiteHost) Await(script string) {
	h.T.Helper()
	for end := time.Now().Add(2 * Limit); time.Now().Before(end); time.Sleep(time.Second) {
		if _, err := h.Try(script); err == nil {
			return
		}
	}
	h.Run(script)
}

// AppendTo adds text to a file of the host.
func (h *SiteHost) AppendTo(file, text string) { h.Run("cat >>" + file + " <<'END'\n" + text + "END") }

// FenceDaemon sends the signal of `scoutfs fence`, and waits until the daemon has exited.
func (h *SiteHost) FenceDaemon() {
	h.Run(findDaemon + "kill -USR2 $pid; while [ -e /proc/$pid ]; do sleep 0.2; done")
}

// MustBash runs a script that must succeed.
func MustBash(t *testing.T, script string) string {
	t.Helper()
	out, err := BashIn("/", script)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

const findDaemon = `pid=$(grep -oP '"pid": *\K\d+' /run/scoutfs/mounts/mnt_archive.json); `

// KillDaemon kills the daemon of the host's mount.
func (h *SiteHost) KillDaemon() { h.Run(findDaemon + "kill -9 $pid") }

// Vanish cuts the network first, since the kernel would close the connections of killed processes.
func (h *SiteHost) Vanish() {
	h.Local("ip link set " + h.Name + " down")
	h.CutPower()
	h.AwaitOff()
}
