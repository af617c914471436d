// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/godbus/dbus/v5"
)

// manager is a connection to systemd whose calls share one time limit.
type manager struct {
	conn   *dbus.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

func openManager(limit time.Duration) (*manager, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	conn, err := connectSystemd(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	return &manager{conn, ctx, cancel}, nil
}

func (m *manager) close() {
	m.conn.Close()
	m.cancel()
}

func (m *manager) call(method string, args ...any) *dbus.Call {
	return managerOf(m.conn).CallWithContext(m.ctx, systemdManager+"."+method, 0, args...)
}

// connectSystemd connects to systemd directly, which works early at boot and without a bus, or
// else over the bus.
func connectSystemd(ctx context.Context) (*dbus.Conn, error) {
	conn, err := dbus.Dial(systemdPrivate, dbus.WithContext(ctx))
	if err == nil {
		if err = conn.Auth([]dbus.Auth{dbus.AuthExternal(fmt.Sprint(os.Getuid()))}); err == nil {
			err = ping(ctx, conn)
		}
		if err == nil {
			return conn, nil
		}
		conn.Close()
	}
	bus, busErr := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if busErr != nil {
		return nil, fmt.Errorf("connect to systemd: %w; %w", err, busErr)
	}
	return bus, nil
}

// ping waits for the first answer. If systemd reads a message together with the end of the
// authentication, the message stays in its buffer until the next one arrives.
func ping(ctx context.Context, conn *dbus.Conn) error {
	for wait := 10 * time.Millisecond; ; wait *= 2 {
		call, cancel := context.WithTimeout(ctx, wait)
		err := managerOf(conn).CallWithContext(call, "org.freedesktop.DBus.Peer.Ping", 0).Err
		cancel()
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

func managerOf(conn *dbus.Conn) dbus.BusObject {
	return conn.Object(systemdName, "/org/freedesktop/systemd1")
}
