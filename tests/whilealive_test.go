// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"scoutfs/host/nfsd"
	"scoutfs/tests/rig/testenv"
)

// whileAlive runs the command of scoutfs-alive@.service. The result waits until it has exited.
func (v *volume) whileAlive() (wait func()) {
	c := exec.Command(bin, "while-alive", "--run-dir="+v.run, v.mnt)
	c.Stderr = os.Stderr
	ready, err := net.ListenPacket("unixgram", filepath.Join(openDir(v.t), "notify"))
	noError(v.t, "listen", err)
	defer ready.Close()
	c.Env = append(os.Environ(), "NOTIFY_SOCKET="+ready.LocalAddr().String())
	noError(v.t, "start while-alive", c.Start())
	exited := make(chan error, 1)
	go func() {
		exited <- c.Wait()
		ready.Close()
	}()
	_, _, err = ready.ReadFrom(make([]byte, 100))
	noError(v.t, "wait until while-alive is ready", err)
	return func() { noError(v.t, "while-alive", <-exited) }
}

// connectTo listens on an address, and returns the server's end of one connection to it.
func connectTo(t *testing.T, address string) net.Conn {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // like the NFS server; Linux refuses to destroy a listener of MPTCP
	l, err := plain.Listen(t.Context(), "tcp", address)
	noError(t, "listen", err)
	client, err := net.Dial("tcp", address)
	noError(t, "connect", err)
	server, err := l.Accept()
	noError(t, "accept", err)
	t.Cleanup(func() { _, _, _ = l.Close(), client.Close(), server.Close() })
	return server
}

// isServed reports whether a connection takes a reply, and whether its port takes a new client.
func isServed(c net.Conn) (replies, listens bool) {
	_, err := c.Write([]byte("reply"))
	client, dialErr := net.Dial("tcp", c.LocalAddr().String())
	if dialErr == nil {
		client.Close()
	}
	return err == nil, dialErr == nil
}

// The test plays the NFS server in its own namespaces. Its read of an offline file is under way
// when the daemon ends, and must not fail while a client could get the error. The sockets must
// stay exactly on those kernels of which health warns.
func TestServerIsDisconnectedBeforeItsCallsFail(t *testing.T) {
	canDisconnect := !nfsd.CannotDisconnect()
	mustBash(t, `mount -t tmpfs none /proc/fs; mkdir /proc/fs/nfsd
		mount -t tmpfs none /mnt; mkdir /mnt/nfs; mount --bind /mnt /var/lib`)
	for i, c := range []struct {
		name, transport string
		signal          syscall.Signal
		isExported      bool
	}{
		{"killed", "auto", syscall.SIGKILL, true},
		{"killed over the device", "device", syscall.SIGKILL, true},
		{"fenced", "auto", syscall.SIGUSR2, true},
		{"forced off", "auto", syscall.SIGUSR1, true},
		{"another export", "auto", syscall.SIGKILL, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := newVolume(t)
			v.flags = []string{"--transport=" + c.transport}
			v.mount().sh(`seq 9999 >f; ` + bin + ` release -V $(` + bin + ` stat -s data_version f) f`)
			port := 2049 + i
			export := map[bool]string{true: v.mnt, false: "/srv"}[c.isExported]
			mustBash(t, fmt.Sprintf(`printf 'udp 111\ntcp %d\n' >/proc/fs/nfsd/portlist
				echo '%s *(rw)' >/var/lib/nfs/etab`, port, export))
			isClosed := c.isExported && canDisconnect
			sockets := map[net.Conn]bool{ // whether each is to stay
				connectTo(t, fmt.Sprint("127.0.0.1:", port)): !isClosed,
				connectTo(t, fmt.Sprint("[::1]:", port)):     !isClosed,
				connectTo(t, "127.0.0.1:111"):                true,
			}
			wait := v.whileAlive()
			read := exec.Command("dd", "if="+v.on("f"), "iflag=direct", "bs=4096")
			noError(t, "start a read", read.Start())
			testenv.Await(t, "the wait of the read", func() bool {
				return v.must("data-waiting", "-I", "0", "-B", "0", "-p", v.mnt) != ""
			})
			var server sync.WaitGroup
			server.Go(func() {
				if read.Wait() == nil {
					t.Error("the read has succeeded")
				}
				for socket, stays := range sockets {
					if replies, listens := isServed(socket); replies != stays || listens != stays {
						t.Errorf("%v: replies %v, listens %v, want %v", socket.LocalAddr(), replies, listens, stays)
					}
				}
			})
			v.endBy(c.signal)
			server.Wait()
			wait()
			v.mount()
		})
	}
}

// endBy returns when a signal has made the daemon exit.
func (v *volume) endBy(signal syscall.Signal) {
	if signal == syscall.SIGKILL {
		v.kill()
		return
	}
	pid := v.pid()
	noError(v.t, "send a signal", syscall.Kill(pid, signal))
	testenv.Await(v.t, "the exit of the daemon", func() bool { return syscall.Kill(pid, 0) != nil })
}
