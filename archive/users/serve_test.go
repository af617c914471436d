// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package users

import (
	"bufio"
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestConnectionsAreShared(t *testing.T) {
	tab := &table{open: make(map[*Conn]bool), served: make(map[uint32]int)}
	var all []*Conn
	add := func(uid uint32) bool {
		conn, _ := net.Pipe()
		c := &Conn{UID: uid, conn: conn, heard: time.Unix(int64(len(all)), 0)}
		all = append(all, c)
		return tab.add(c)
	}
	add(1)
	for i := range MaxOfUser + 1 {
		if got := add(2); got != (i < MaxOfUser) {
			t.Fatalf("connection %d of a user: %v", i+1, got)
		}
	}
	for i := range maxOpen - MaxOfUser {
		if !add(uint32(100 + i)) {
			t.Fatalf("user %d is refused", 100+i)
		}
	}
	if len(tab.open) != maxOpen || !tab.open[all[0]] || tab.open[all[1]] {
		t.Error("the oldest connection of the greediest user has not made room")
	}
	tab.remove(all[1])
	if !add(2) {
		t.Error("a connection that has finished still counts")
	}
}

func TestSocket(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "agents")
	dead, err := Listen(dir, 7)
	if err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(dir + "/7.*")
	if err := os.Rename(names[0], dir+"/7.dead"); err != nil { // so that Close leaves the file
		t.Fatal(err)
	}
	dead.Close()
	if _, err := Dial(dir, 7); err != ErrNoAgent {
		t.Errorf("with the socket of a dead agent: %v", err)
	}
	l, err := Listen(dir, 7)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- Serve(ctx, l, nil, func(_ context.Context, c *Conn) {
			_ = c.Send(int(c.UID) == os.Geteuid())
			_ = c.Receive(nil)
		})
	}()
	if _, err := Dial(dir, 70); err != ErrNoAgent {
		t.Errorf("for another mount: %v", err)
	}
	c, err := Dial(dir, 7)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if line, err := bufio.NewReader(c).ReadString('\n'); line != "true\n" {
		t.Errorf("the agent knows the user: %q, %v", line, err)
	}
	stop()
	<-done
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("sockets that stay: %v, %v", left, err)
	}
}
