// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"net"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"scoutfs/host/nfsd"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// connectTo listens on an address, and returns the server's end of one connection to it.
func connectTo(t *testing.T, address string) net.Conn {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // like the NFS server; Linux refuses to destroy a listener of MPTCP
	l, err := plain.Listen(t.Context(), "tcp", address)
	NoError(t, "listen", err)
	client, err := net.Dial("tcp", address)
	NoError(t, "connect", err)
	server, err := l.Accept()
	NoError(t, "accept", err)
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
	MustBash(t, `mount -t tmpfs none /proc/fs; mkdir /proc/fs/nfsd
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
			v := NewVolume(t)
			v.Flags = []string{"--transport=" + c.transport}
			v.Mount().Sh(`seq 9999 >f; ` + Bin + ` release -V $(` + Bin + ` stat -s data_version f) f`)
			port := 2049 + i
			export := map[bool]string{true: v.Mnt, false: "/srv"}[c.isExported]
			MustBash(t, fmt.Sprintf(`printf 'udp 111\ntcp %d\n' >/proc/fs/nfsd/portlist
				echo '%s *(rw)' >/var/lib/nfs/etab`, port, export))
			isClosed := c.isExported && canDisconnect
			sockets := map[net.Conn]bool{ // whether each is to stay
				connectTo(t, fmt.Sprint("127.0.0.1:", port)): !isClosed,
				connectTo(t, fmt.Sprint("[::1]:", port)):     !isClosed,
				connectTo(t, "127.0.0.1:111"):                true,
			}
			wait := v.WhileAlive()
			read := exec.Command("dd", "if="+v.On("f"), "iflag=direct", "bs=4096")
			NoError(t, "start a read", read.Start())
			testenv.Await(t, "the wait of the read", func() bool {
				return v.Must("data-waiting", "-I", "0", "-B", "0", "-p", v.Mnt) != ""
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
			endBy(v, c.signal)
			server.Wait()
			wait()
			v.Mount()
		})
	}
}

// endBy returns when a signal has made the daemon exit.
func endBy(v *Volume, signal syscall.Signal) {
	if signal == syscall.SIGKILL {
		v.Kill()
		return
	}
	pid := v.PID()
	NoError(v.T, "send a signal", syscall.Kill(pid, signal))
	testenv.Await(v.T, "the exit of the daemon", func() bool { return syscall.Kill(pid, 0) != nil })
}
