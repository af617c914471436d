// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/base/syncs"
)

// QuickDeath makes servers detect a silent mount within seconds.
const QuickDeath = "quorum_heartbeat_timeout_ms=2000,tcp_keepalive_timeout_ms=3001"

// TimeScale is the factor of [ShortenTimeouts].
const TimeScale = 0.4

// ShortenTimeouts scales the timeouts of the protocol in all programs that the test starts from
// now on. TestFenceByAgent keeps the real ones.
func ShortenTimeouts(t *testing.T) { t.Setenv(syncs.TimeScaleEnv, fmt.Sprint(TimeScale)) }

// FenceLimit limits how long other mounts may wait for locks of a dead or stopped mount.
const FenceLimit = 100 * time.Second

// Victim returns the mount that runs the server, or one that does not.
func Victim(t *testing.T, nodes []*Volume, leads bool) *Volume {
	t.Helper()
	l := Leader(t, nodes)
	if leads {
		return l
	}
	return Others(nodes, l)[0]
}

// Hosts make mounts of this machine look as if each had its own: a directory with its
// registry and its run directory.
type Hosts struct {
	T     *testing.T
	Dir   string
	Nodes []*Volume

	FenceDaemons []*os.Process
}

// Separate mounts each node again, with the run directory of a host of its own.
func Separate(t *testing.T, nodes []*Volume) *Hosts {
	t.Helper()
	h := &Hosts{T: t, Dir: HostsDir(t), Nodes: nodes}
	EndAll(nodes)
	for i, v := range nodes {
		h.Move(v, fmt.Sprint("host", i))
	}
	MountAll(nodes)
	return h
}

// HostsDir is a directory for the files of hosts, separate from the devices: a cleanup after a
// killed test must not walk into its status trees.
func HostsDir(t *testing.T) string {
	t.Helper()
	NoError(t, "mkdir", os.MkdirAll(RunDir, 0o755))
	dir, err := os.MkdirTemp(RunDir, "hosts")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// Move gives a node a host of its own from the next mount on.
func (h *Hosts) Move(v *Volume, name string) {
	h.T.Helper()
	v.Run = filepath.Join(h.Dir, name)
	v.Flags = []string{"--registry-dir=" + v.Run}
	NoError(h.T, "mkdir", os.MkdirAll(v.Run, 0o755))
}

// Fenced runs the fence daemon on each host, with one agent, until the test ends.
func (h *Hosts) Fenced(agent string) {
	h.T.Helper()
	agent = strings.NewReplacer("DIR", h.Dir, "BIN", Bin).
		Replace("#!/bin/sh\necho \"$SCOUTFS_FENCED_REQ_IP\n$SCOUTFS_FENCED_REQ_RID\" >> DIR/calls\n" + agent)
	conf, run := filepath.Join(h.Dir, "conf"), filepath.Join(h.Dir, "agent")
	NoError(h.T, "agent", os.WriteFile(run, []byte(agent), 0o755))
	NoError(h.T,
		"configuration", os.WriteFile(conf, []byte("SCOUTFS_FENCED_DELAY=0.2\nSCOUTFS_FENCED_RUN="+run), 0o644))
	for _, v := range h.Nodes {
		args := slices.Concat(v.Enter, []string{Bin, "fenced", "--run-dir", v.Run})
		c := exec.Command(args[0], args[1:]...)
		c.Env = append(os.Environ(), "SCOUTFS_FENCED_CONFIG_FILE="+conf)
		log, err := os.Create(filepath.Join(v.Run, "fenced.log"))
		NoError(h.T, "log", err)
		c.Stderr = log
		NoError(h.T, "fenced", c.Start())
		h.FenceDaemons = append(h.FenceDaemons, c.Process)
		h.T.Cleanup(func() {
			_ = c.Process.Signal(syscall.SIGTERM)
			if err := c.Wait(); err != nil {
				h.T.Errorf("the fence daemon: %v", err)
			}
			if b, _ := os.ReadFile(log.Name()); h.T.Failed() {
				h.T.Logf("log of the fence daemon:\n%s", b)
			}
			log.Close()
		})
	}
}

// Write replaces a file in the directory of the hosts.
func (h *Hosts) Write(name, text string, mode os.FileMode) {
	h.T.Helper()
	path := filepath.Join(h.Dir, name)
	NoError(h.T, "write", os.WriteFile(path+".new", []byte(strings.ReplaceAll(text, "DIR", h.Dir)), mode))
	NoError(h.T, "rename", os.Rename(path+".new", path))
}

// InstallAgents puts our fence agents into the directory of the hosts.
func (r *Rack) InstallAgents() {
	for _, name := range []string{"scoutfs-fence-hosts", "scoutfs-fence-ssh", "scoutfs-ipmitool"} {
		text, err := os.ReadFile("../packaging/" + name)
		NoError(r.T, "read", err)
		script := strings.NewReplacer("/usr/local/sbin/scoutfs", Bin, "/usr/local/libexec/scoutfs", r.Dir).
			Replace(string(text))
		NoError(r.T, "install", os.WriteFile(filepath.Join(r.Dir, name), []byte(script), 0o755))
	}
}

// Network is the first part of the addresses of all hosts. They are in network
// namespaces, so that clusters with the same addresses do not meet.
const Network = "10.0.0"

// Namespace is a network namespace without a name. The kernel removes it, with its links, when
// the last process in it has ended. The process in it reads standard input, which closes with
// this test, however that ends.
type Namespace struct {
	T   *testing.T
	PID int
}

// NewNamespace makes a network namespace that ends with the test.
func NewNamespace(t *testing.T) Namespace {
	t.Helper()
	c := exec.Command("cat")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	in, err := c.StdinPipe()
	NoError(t, "namespace", err)
	if err := c.Start(); err != nil {
		t.Fatal("namespace: ", err)
	}
	t.Cleanup(func() {
		in.Close()
		NoError(t, "namespace", c.Wait())
	})
	return Namespace{t, c.Process.Pid}
}

// Enter is a command that runs other commands in the namespace.
func (n Namespace) Enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", n.PID), "--"}
}

// IP runs commands of ip(8) in the namespace.
func (n Namespace) IP(commands ...string) {
	n.T.Helper()
	for _, c := range commands {
		args := slices.Concat(n.Enter(), []string{"ip"}, strings.Fields(c))
		if out, err := Command(Limit, args[0], args[1:]...); err != nil {
			n.T.Errorf("ip %s: %v %s", c, err, out)
		}
	}
}

// Rack has mounts on separate hosts that a switch connects: each has its own network, registry,
// fence daemon and path to the shared devices.
type Rack struct {
	*Hosts
	Wires Namespace // the switch; the port of slot N is portN
}

// NewRack mounts a volume on n hosts. With an agent, see [hosts.fenced], they are separate like
// real hosts. Without one they are containers of one host.
func NewRack(t *testing.T, n int, agent string) *Rack {
	t.Helper()
	r := &Rack{Hosts: &Hosts{T: t, Dir: HostsDir(t), Nodes: FormatCluster(t, n, Network)}, Wires: NewNamespace(t)}
	r.Wires.IP("link add switch type bridge", "link set switch up")
	for _, v := range r.Nodes {
		r.PlugIn(v)
		v.Options = QuickDeath
		r.Move(v, AddrOf(v))
	}
	if agent != "" {
		for _, v := range r.Nodes {
			v.Attach()
			devices := strings.ReplaceAll(v.Meta+" "+v.Data, "/dev/", "")
			NoError(t, "write", os.WriteFile(filepath.Join(v.Run, "devices"), []byte(devices), 0o644))
			t.Cleanup(func() { r.Enable(v) }) // the kernel remembers
		}
		r.Fenced(agent)
	} else {
		r.Nodes[0].Attach()
		for _, v := range r.Nodes {
			v.Meta, v.Data = r.Nodes[0].Meta, r.Nodes[0].Data
			v.Flags = []string{"--registry-dir=" + filepath.Join(r.Dir, "registry")}
		}
	}
	t.Cleanup(r.Nodes[0].Cleanup) // runs before all other cleanups
	MountAll(r.Nodes)
	return r
}

// AddrOf is the address of a node's slot.
func AddrOf(v *Volume) string { return fmt.Sprintf("%s.%d", Network, v.Slot+1) }

// PlugIn makes the host of a node and connects it.
func (r *Rack) PlugIn(v *Volume) {
	r.T.Helper()
	host, port := NewNamespace(r.T), fmt.Sprint("port", v.Slot)
	r.Wires.IP(fmt.Sprintf("link add %s type veth peer name eth0 netns %d", port, host.PID),
		"link set "+port+" master switch up")
	host.IP("link set lo up", "link set eth0 up", "addr add "+AddrOf(v)+"/24 dev eth0")
	v.Enter = host.Enter()
}

// Cut pulls the cable of a host, and join plugs it in again.
func (r *Rack) Cut(v *Volume) { r.Wires.IP(fmt.Sprintf("link set port%d down", v.Slot)) }

// Join connects a host to the switch again.
func (r *Rack) Join(v *Volume) { r.Wires.IP(fmt.Sprintf("link set port%d up", v.Slot)) }

// Enable restores a host's write access that [storageAgent] removed.
func (r *Rack) Enable(v *Volume) {
	r.T.Helper()
	if out, err := Command(Limit, "blockdev", "--setrw", v.Meta, v.Data); err != nil {
		r.T.Errorf("blockdev: %v %s", err, out)
	}
}

// NewHost is a mount namespace with or without fuse3, and a volume that is mounted there.
func NewHost(t *testing.T, fuse3 bool) *Volume {
	t.Helper()
	var more []string
	if fuse3 {
		more = []string{filepath.Join(OpenDir(t), "mount.fuse")}
		err := os.WriteFile(more[0], []byte("#!/bin/sh\necho \"mount.fuse knows no scoutfs: $*\" >&2; exit 1\n"), 0o755)
		NoError(t, "mount.fuse", err)
	}
	enter := NewMountNamespace(t, more...)
	v := NewVolume(t)
	v.Enter = enter
	return v
}

// helpersOf is a script that replaces the mount helpers for FUSE in /sbin by those of ScoutFS and
// those in its arguments.
const helpersOf = `set -e
sbin=$(readlink -f /sbin); mkdir "$DIR/sbin" "$DIR/real"
mount --bind "$sbin" "$DIR/real"
ln -s -t "$DIR/sbin" "$DIR/real"/*
rm -f "$DIR"/sbin/*mount.fuse* "$DIR"/sbin/*mount.scoutfs
ln -s "$BIN" "$DIR/sbin/mount.scoutfs"
ln -s "$BIN" "$DIR/sbin/mount.fuse.scoutfs"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuse.scoutfs-status"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuse.scoutfs"
ln -s "$BIN" "$DIR/sbin/mount.fuseblk.scoutfs"
ln -s "$UMOUNT" "$DIR/sbin/umount.fuseblk.scoutfs"
for f; do ln -s "$f" "$DIR/sbin/${f##*/}"; done
mount --bind "$DIR/sbin" "$sbin"
umount -i -l -a -t fuse.scoutfs,fuseblk.scoutfs,fuse.scoutfs-status # these copies would keep them in use
echo ready; exec cat`

// NewMountNamespace returns a command that runs other commands in a new mount namespace, where
// /sbin has the ScoutFS mount helpers and the given ones. Create it before the volumes that are
// mounted there.
func NewMountNamespace(t *testing.T, more ...string) (enter []string) {
	t.Helper()
	umount, err := filepath.Abs("../packaging/umount.fuse.scoutfs")
	NoError(t, "path", err)
	c := exec.Command("unshare", slices.Concat([]string{"--mount", "sh", "-c", helpersOf, "sh"}, more)...)
	c.Env = append(os.Environ(), "BIN="+Bin, "UMOUNT="+umount, "DIR="+OpenDir(t))
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	NoError(t, "namespace", err)
	out, err := c.StdoutPipe()
	NoError(t, "namespace", err)
	if err := c.Start(); err != nil {
		t.Fatal("namespace: ", err)
	}
	t.Cleanup(func() {
		in.Close()
		NoError(t, "namespace", c.Wait())
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("namespace: %q %v", line, err)
	}
	return []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", c.Process.Pid), "--"}
}

// RunIn runs a shell script through a command that [NewMountNamespace] returned.
func RunIn(enter []string, script string) (string, error) {
	args := slices.Concat(enter, []string{"bash", "-c", StrictBash + script})
	return Command(Limit, args[0], args[1:]...)
}
