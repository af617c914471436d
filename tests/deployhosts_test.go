// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// site has what the deployment guide expects to find: hosts with Debian, shared disks, two
// directories of a NAS, and management controllers. The test's network namespace is the switch.
type site struct {
	t     *testing.T
	dir   string
	disks *volume
}

// siteHost is a container with its own root, network and loop devices.
type siteHost struct {
	*site
	nr        int
	name, own string // own has its root and the files of its controller
	net       namespace
	paths     *volume
	nspawn    *exec.Cmd
	off       <-chan error
	init      string // the number of its systemd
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

func newSite(t *testing.T) *site {
	s := &site{t: t, dir: openDir(t), disks: unformatted(t, 72<<30, 64<<30)}
	s.local(`mkdir -p nas1/archive nas2/archive
		ip link add switch address 02:00:00:00:00:01 type bridge; ip link set switch up
		ip addr add 192.168.1.100/24 dev switch; ip addr add 192.168.1.101/24 dev switch`)
	return s
}

// local runs a script outside the hosts.
func (s *site) local(script string) {
	s.t.Helper()
	out, err := bashIn(s.dir, script)
	noError(s.t, script+"\n"+out, err)
}

// newHost connects and boots a host.
func (s *site) newHost(nr int) *siteHost {
	t := s.t
	h := &siteHost{site: s, nr: nr, name: fmt.Sprint("node", nr), own: t.TempDir(), net: newNamespace(t)}
	h.paths = &volume{t: t, meta: s.disks.meta, data: s.disks.data}
	h.paths.attach()
	fill := strings.NewReplacer("NR", fmt.Sprint(nr), "DIR", h.own, "NETNS", fmt.Sprint(h.net.pid)).Replace
	s.local(fill(`ip link add nodeNR type veth peer name eth0 netns NETNS; ip link set nodeNR master switch up
		ip addr add 10.0.9.NR/24 dev switch; mkdir DIR/root DIR/disks DIR/away`))
	s.local(fill("cp -a " + h.paths.meta + " DIR/disks/ssd; cp -a " + h.paths.data + " DIR/disks/hdd"))
	h.net.ip("link set lo up", "link set eth0 up", fill("addr add 10.0.0.NR/24 dev eth0"),
		fill("addr add 10.0.9.10NR/24 dev eth0"), fill("addr add 192.168.1.NR/24 dev eth0"))
	files := map[string]string{"conf": controllerConfig, "emu": controllerCommands, "power": controllerPower}
	for name, text := range files {
		noError(t, "write", os.WriteFile(filepath.Join(h.own, name), []byte(fill(text)), 0o700))
	}
	controller := exec.Command("ipmi_sim", "-n", "-c", h.own+"/conf", "-f", h.own+"/emu", "-s", h.own)
	controller.Stderr = os.Stderr
	noError(t, "start the controller", controller.Start())
	t.Cleanup(func() { _, _ = controller.Process.Kill(), controller.Wait() })
	h.installDebian()
	h.boot()
	return h
}

// installDebian gives a host that is off a new system disk. The disks' nodes lie outside /dev,
// because the systemd of a container ignores the lines of fstab that name a device there.
func (h *siteHost) installDebian() {
	h.local("cd " + h.own + `; upper=$(mktemp -dp .); chmod 755 $upper
		mount -t overlay -o lowerdir=$SCOUTFS_DEPLOY_ROOT,upperdir=$upper,workdir=$(mktemp -dp .) overlay root
		cd root; cp "$SCOUTFS_DEPLOY_DEB"/*.deb root/
		systemd-id128 new >etc/machine-id; echo ` + h.name + ` >etc/hostname
		echo 'APT::Get::Assume-Yes "true";' >etc/apt/apt.conf.d/yes
		printf 'L /dev/mapper/%s - - - - /disks/%s\n' ssd ssd hdd hdd >etc/tmpfiles.d/disks.conf
		rm -r etc/systemd/system/timers.target.wants`)
	h.t.Cleanup(func() {
		if h.t.Failed() {
			journal, _ := command(limit, "journalctl", "--root", h.own+"/root", "-n", "60")
			h.t.Logf("%s:\n%s", h.name, journal)
		}
		noError(h.t, "unmount the root", unix.Unmount(h.own+"/root", unix.MNT_DETACH))
	})
}

// boot returns when the host takes commands, which is before it has mounted the volume.
func (h *siteHost) boot() {
	allowTmp(h.t)
	c := inNewCgroup(h.t, "systemd-nspawn", "-q", "--boot", "-D", h.own+"/root", "-M", h.name, "--register=no",
		"--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=passive",
		"--capability=CAP_IPC_LOCK,CAP_NET_ADMIN",
		"--system-call-filter=open_by_handle_at", fmt.Sprintf("--network-namespace-path=/proc/%d/ns/net", h.net.pid),
		"--bind=/dev/fuse", "--bind=/dev/loop-control", "--bind="+h.own+"/disks:/disks",
		"--bind="+h.dir+"/nas1:/mnt/nas1", "--bind="+h.dir+"/nas2:/mnt/nas2")
	c.Stderr = os.Stderr
	noError(h.t, "boot", c.Start())
	off := make(chan error, 1)
	go func() {
		_ = c.Wait() // it fails after a power cut
		off <- os.Remove(h.own + "/init")
	}()
	h.nspawn = c
	h.off = off
	// Until its first process is systemd, the container may still have the root of this machine.
	testenv.Await(h.t, "the systemd of "+h.name, func() bool {
		out, err := command(limit, "pgrep", "-x", "-P", fmt.Sprint(c.Process.Pid), "systemd")
		h.init = strings.TrimSpace(out)
		return err == nil
	})
	noError(h.t, "write", os.WriteFile(h.own+"/init", []byte(h.init), 0o600))
	h.await("systemctl is-active basic.target")
}

func (h *siteHost) shutDown() { noError(h.t, "shut down", h.nspawn.Process.Signal(unix.SIGTERM)) }

func (h *siteHost) cutPower() { h.local(h.own + "/power set power 0") }

func (h *siteHost) awaitOff() {
	h.t.Helper()
	select {
	case err := <-h.off:
		noError(h.t, "switch off", err)
		h.init = "off" // another process may get the number
	case <-time.After(2 * limit):
		h.t.Fatal(h.name, "is still on")
	}
}

func (h *siteHost) try(script string) (string, error) {
	return command(limit, "nsenter", "--all", "--root", "--wd", "-t", h.init,
		"env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-c", strictBash+script)
}

func (h *siteHost) run(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	h.t.Logf("%s %s# %s\n%s", time.Now().Format(time.TimeOnly), h.name, script, out)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// noDaemon is a script for await. It also fails if a process exits while the names are read.
const noDaemon = "lacks scoutfs cat /proc/[0-9]*/comm"

// await repeats a script until it succeeds.
func (h *siteHost) await(script string) {
	h.t.Helper()
	for end := time.Now().Add(2 * limit); time.Now().Before(end); time.Sleep(time.Second) {
		if _, err := h.try(script); err == nil {
			return
		}
	}
	h.run(script)
}

func (h *siteHost) appendTo(file, text string) { h.run("cat >>" + file + " <<'END'\n" + text + "END") }
