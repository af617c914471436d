// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

var nfsVersions = []string{"3", "4.2"}

// needNFS skips a test outside the emulated machine, since it changes settings of the kernel.
func needNFS(t *testing.T) {
	if _, err := exec.LookPath("rpc.nfsd"); err != nil || !Emulated {
		t.Skip("needs the kernel's NFS server in an emulated machine: make nfs")
	}
	MustBash(t, `echo 0 >/proc/sys/fs/leases-enable
		bypass=/sys/module/nfs/parameters/localio_enabled
		[ ! -e $bypass ] || echo N >$bypass`)
}

// exportedFS is a file system that a server can export.
type exportedFS interface {
	dir() string
	crash() // loses what is not committed, and leaves a dead mount
	remount()
	commits() int
	WhileAlive() (wait func()) // wait returns when the server is to be stopped
}

type exportedVolume struct{ *Volume }

func (v exportedVolume) dir() string { return v.Mnt }

func (v exportedVolume) crash() { v.Kill() }

func (v exportedVolume) remount() { v.Mount() }

// commits includes the records, which are the commits of the intent log.
func (v exportedVolume) commits() int { return v.Counter("txn_commits") + v.Counter("txn_records") }

func newExportedVolume(t *testing.T, options string) exportedVolume {
	v := NewVolume(t)
	v.Options = options
	return exportedVolume{v.Mount()}
}

// exportedExt4 is the file system with which the tests compare.
type exportedExt4 struct {
	t          *testing.T
	image, mnt string
}

func newExportedExt4(t *testing.T) exportedExt4 {
	e := exportedExt4{t: t, image: filepath.Join(OpenDir(t), "image"), mnt: OpenDir(t)}
	MustBash(t, fmt.Sprintf("mkfs.ext4 -q %s 1G; mount %[1]s %s", e.image, e.mnt))
	t.Cleanup(func() { MustBash(t, "umount -l "+e.mnt) })
	return e
}

func (e exportedExt4) dir() string { return e.mnt }

func (e exportedExt4) WhileAlive() func() { return func() {} }

func (e exportedExt4) crash() {
	const shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	f, err := os.Open(e.mnt)
	NoError(e.t, "open", err)
	defer f.Close()
	NoError(e.t, "shut ext4 down", unix.IoctlSetPointerInt(int(f.Fd()), shutdown, withoutFlush))
}

func (e exportedExt4) remount() {
	MustBash(e.t, fmt.Sprintf("umount %s; mount %s %[1]s", e.mnt, e.image))
}

func (e exportedExt4) commits() (n int) {
	info := MustBash(e.t, "cat /proc/fs/jbd2/$(basename $(findmnt -no SOURCE "+e.mnt+"))-*/info")
	_, err := fmt.Sscan(info, &n)
	NoError(e.t, "count the transactions of ext4", err)
	return n
}

// forExports runs a test with an export of a volume, and with one of ext4.
func forExports(t *testing.T, options string, test func(*testing.T, *nfsServer)) {
	needNFS(t)
	t.Run("scoutfs", func(t *testing.T) { test(t, newNFSServer(t, newExportedVolume(t, options))) })
	t.Run("ext4", func(t *testing.T) { test(t, newNFSServer(t, newExportedExt4(t))) })
}

// nfsServer is the kernel's server with 8 threads. The test takes the place of systemd. Each file
// system appears at the same path, as it would on several hosts.
type nfsServer struct {
	t     *testing.T
	fs    exportedFS
	times string // the options of rpc.nfsd for the lease and the grace period
}

const (
	nfsAddress = "192.168.1.10"
	nfsMount   = "/mnt/archive"
	nfsShare   = nfsMount + "/share"
)

func newNFSServer(t *testing.T, fs exportedFS) *nfsServer {
	s := &nfsServer{t: t, fs: fs, times: "--lease-time 10 --grace-time 10"}
	MustBash(t, `mkdir -p /run/rpcbind /run/rpc_pipefs `+nfsMount+` `+fs.dir()+`/share
		sync `+fs.dir()+`
		ip link add switch address 02:00:00:00:00:01 up type bridge
		ip address add `+nfsAddress+`/24 dev switch
		mount -t nfsd nfsd /proc/fs/nfsd
		mount -t rpc_pipefs pipes /run/rpc_pipefs
		mount -t tmpfs state /var/lib/nfs
		mkdir /var/lib/nfs/{sm,sm.bak}
		touch /var/lib/nfs/{etab,rmtab}`)
	t.Cleanup(func() { MustBash(t, "ip link delete switch; umount -l /proc/fs/nfsd /run/rpc_pipefs /var/lib/nfs") })
	s.runDaemon("rpcbind -f", "rpcinfo -p 127.0.0.1")
	s.runDaemon("rpc.statd -F --no-notify", "rpcinfo -t 127.0.0.1 status")
	s.runDaemon("rpc.mountd -F", "rpcinfo -t 127.0.0.1 mountd 3")
	s.runDaemon("nfsdcld -F", "says inotify ls -l /proc/$pid/fd")
	s.start()
	t.Cleanup(s.stop)
	return s
}

// runDaemon starts a program, and waits until a script says that it is ready.
func (s *nfsServer) runDaemon(program, isReady string) {
	args := strings.Fields(program)
	c := exec.Command(args[0], args[1:]...)
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	MustBash(s.t, fmt.Sprintf("pid=%d; until %s; do kill -0 $pid; sleep 1; done", c.Process.Pid, isReady))
}

func (s *nfsServer) start() {
	MustBash(s.t, `mount --bind `+s.fs.dir()+` `+nfsMount+`
		exportfs -i -o rw,fsid=1,no_subtree_check,no_root_squash '*:`+nfsShare+`'
		rpc.nfsd `+s.times+` 8`)
}

func (s *nfsServer) stop() { MustBash(s.t, "rpc.nfsd 0; exportfs -f; umount -l "+nfsMount) }

// useTimesOfGuide restarts the server with the guide's lease and grace period.
func (s *nfsServer) useTimesOfGuide() {
	s.stop()
	s.times = ""
	for _, b := range readBlocks(s.t, nfsPage)["Export a directory"] {
		for _, setting := range regexp.MustCompile(`\w+-time=\d+`).FindAllString(b.text, -1) {
			s.times += " --" + setting
		}
	}
	s.start()
}

// crash brings the file system and the server back.
func (s *nfsServer) crash() {
	s.fs.crash()
	s.stop()
	s.fs.remount()
	s.start()
}

// nfsClient is a mount of the share by a host with its own name and network.
type nfsClient struct {
	t    *testing.T
	name string // it is also that of its port in the switch
	mnt  string
}

var nfsClients int // that were made so far

// newNFSClient mounts with write=eager, so that written data reaches the server long before its
// COMMIT. The host has no statd, without which version 3 cannot lock.
func newNFSClient(t *testing.T, server, version string) *nfsClient {
	nfsClients++
	c := &nfsClient{t: t, name: fmt.Sprint("client", nfsClients), mnt: OpenDir(t)}
	net := NewNamespace(t)
	MustBash(t, fmt.Sprintf("ip link add %s up master switch type veth peer name eth0 netns %d", c.name, net.PID))
	net.IP("link set eth0 up", fmt.Sprintf("address add 192.168.1.%d/24 dev eth0", 128+nfsClients%100))
	options := "write=eager,vers=" + version
	if version == "3" {
		options += ",nolock"
	}
	MustBash(t, fmt.Sprintf("nsenter -n -t %d unshare -u sh -ec 'hostname %s; mount -t nfs -o %s %s:%s %s'",
		net.PID, c.name, options, server, nfsShare, c.mnt))
	t.Cleanup(func() { MustBash(t, "umount -cifl "+c.mnt) })
	return c
}

func (c *nfsClient) sh(script string) string {
	c.t.Helper()
	return MustBash(c.t, "cd "+c.mnt+"; "+script)
}

// background starts a script. The result waits for it.
func (c *nfsClient) background(script string) (wait func()) {
	ended := make(chan error, 1)
	var out string
	go func() {
		var err error
		out, err = BashIn(c.mnt, script)
		ended <- err
	}()
	return func() {
		c.t.Helper()
		if err := <-ended; err != nil {
			c.t.Errorf("%s: %v\n%s", script, err, out)
		}
	}
}

// forVersions runs a test with a new client of each version.
func forVersions(t *testing.T, test func(*testing.T, *nfsClient)) {
	for _, version := range nfsVersions {
		t.Run(version, func(t *testing.T) { test(t, newNFSClient(t, nfsAddress, version)) })
	}
}
