// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package nfsd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// portList has a line such as "tcp 2049" for each socket on which the server listens.
const portList = "/proc/fs/nfsd/portlist"

var tcpPort = regexp.MustCompile(`(?m)^tcp (\d+)$`)

// Sets of states of TCP.
const (
	listening = 1 << unix.BPF_TCP_LISTEN
	sending   = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_CLOSE_WAIT
)

// Disconnect resets the TCP connections of the server and closes its listening sockets, as `ss -K`
// does. No further reply reaches a client until the server is restarted. Disconnect does not wait
// for the server's threads.
func Disconnect() error {
	list, err := os.ReadFile(portList)
	if errors.Is(err, fs.ErrNotExist) { // no server runs
		return nil
	}
	if err != nil {
		return err
	}
	var ports []uint16
	for _, m := range tcpPort.FindAllSubmatch(list, -1) {
		if port, err := strconv.ParseUint(string(m[1]), 10, 16); err == nil {
			ports = append(ports, uint16(port))
		}
	}
	// The listening sockets go first, or a client would connect again at once.
	return errors.Join(destroySockets(ports, listening), destroySockets(ports, sending))
}

// CannotDisconnect reports whether the kernel is known to lack what [Disconnect] needs. It changes
// nothing, and needs no privileges.
func CannotDisconnect() bool {
	none := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP} // no socket has the port 0
	if _, err := none.send(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP); err != nil {
		return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EPROTONOSUPPORT)
	}
	_, err := none.send(unix.SOCK_DESTROY, unix.NLM_F_ACK)
	return errors.Is(err, unix.EOPNOTSUPP)
}

// socketID is struct inet_diag_sockid.
type socketID struct {
	LocalPort [2]byte // big-endian
	Rest      [46]byte
}

// diagRequest is struct inet_diag_req_v2.
type diagRequest struct {
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               socketID
}

// diagReply is the start of struct inet_diag_msg.
type diagReply struct {
	_  [4]byte
	ID socketID
}

// destroySockets closes the TCP sockets that have one of the local ports and one of the states.
func destroySockets(ports []uint16, states uint32) (failure error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		r := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: states}
		sockets, err := r.send(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		if err != nil {
			failure = fmt.Errorf("list the sockets of TCP: %w", err)
		}
		for _, id := range sockets {
			if !slices.Contains(ports, binary.BigEndian.Uint16(id.LocalPort[:])) {
				continue
			}
			r.ID = id
			_, err := r.send(unix.SOCK_DESTROY, unix.NLM_F_ACK)
			if err != nil && !errors.Is(err, unix.ENOENT) { // the socket may have gone by itself
				failure = fmt.Errorf("close a socket of the NFS server: %w", err)
			}
		}
	}
	return failure
}

// send makes a request of sock_diag(7), and returns the sockets in its reply.
func (r diagRequest) send(kind, flags uint16) (sockets []socketID, _ error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	size := unix.SizeofNlMsghdr + binary.Size(r)
	header := unix.NlMsghdr{Len: uint32(size), Type: kind, Flags: unix.NLM_F_REQUEST | flags}
	request, _ := binary.Append(nil, binary.NativeEndian, header) // both have a fixed size
	request, _ = binary.Append(request, binary.NativeEndian, r)
	if _, err := unix.Write(fd, request); err != nil {
		return nil, err
	}
	buf := make([]byte, 32<<10) // the kernel sends no more at once
	for {
		n, err := unix.Read(fd, buf)
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(buf[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR {
				return sockets, resultOf(m.Data)
			}
			var reply diagReply
			if _, err := binary.Decode(m.Data, binary.NativeEndian, &reply); err != nil {
				return nil, err
			}
			sockets = append(sockets, reply.ID)
		}
	}
}

// resultOf returns the error in the last message of a reply.
func resultOf(data []byte) error {
	var code int32
	if _, err := binary.Decode(data, binary.NativeEndian, &code); err != nil || code == 0 {
		return err
	}
	return syscall.Errno(-code)
}
