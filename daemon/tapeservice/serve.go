// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tapeservice

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"scoutfs/archive/tape"
	"scoutfs/archive/tape/scsi"
	"scoutfs/host/hostdir"
)

// Serve runs a tape server until the context ends. open is [tape.Config.Open], except in tests.
func (d Dir) Serve(ctx context.Context, c tape.Config, open func(string) (scsi.Device, error), log *slog.Logger) error {
	if err := hostdir.Make(string(d), "tape", 0o755); err != nil {
		return err
	}
	if other, err := d.dial("control"); err == nil {
		other.Close()
		return errors.New("a tape server runs on this host already: stop it first")
	}
	s, err := tape.Start(c, open, log)
	if err != nil {
		return err
	}
	defer s.Close()
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.Metrics != "" {
		l, err := net.Listen("tcp", c.Metrics)
		if err != nil {
			return fmt.Errorf("serve metrics: %w", err)
		}
		web := &http.Server{Handler: Metrics(s), ReadTimeout: time.Minute, WriteTimeout: time.Minute}
		defer web.Close()
		calls.Go(func() { _ = web.Serve(l) })
	}
	control, err := d.listen("control", 0o600)
	if err != nil {
		return err
	}
	defer control.Close()
	status, err := d.listen("status", 0o666)
	if err != nil {
		return err
	}
	defer status.Close()
	calls.Go(func() {
		accept(ctx, control, func(c net.Conn, uid uint32) {
			calls.Go(func() {
				defer c.Close()
				if hostdir.IsTrusted(uid) {
					answer(ctx, s, c)
				}
			})
		})
	})
	calls.Go(func() {
		accept(ctx, status, func(c net.Conn, _ uint32) { // one at a time, since any user may connect
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(time.Second))
			_ = json.NewEncoder(c).Encode(s.Status())
		})
	})
	log.Info("the tape server is ready", "spool", c.Spool)
	<-ctx.Done()
	return nil
}

func (d Dir) listen(socket string, mode fs.FileMode) (*hostdir.Listener, error) {
	_ = os.Remove(d.path(socket)) // a killed server leaves its socket behind
	return hostdir.Listen(d.path(socket), mode)
}

func accept(ctx context.Context, l *hostdir.Listener, serve func(c net.Conn, uid uint32)) {
	for ctx.Err() == nil {
		if c, uid, err := l.Accept(); err == nil {
			serve(c, uid)
		} else {
			time.Sleep(50 * time.Millisecond) // descriptors may be short
		}
	}
}

// frames sends each write with its length before it.
type frames struct{ net.Conn }

func (f frames) Write(b []byte) (int, error) {
	parts := net.Buffers{binary.BigEndian.AppendUint32(nil, uint32(len(b))), b}
	if _, err := parts.WriteTo(f.Conn); err != nil {
		return 0, err
	}
	return len(b), nil
}

// answer serves the one request of a connection.
func answer(ctx context.Context, s *tape.Server, c net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { c.Close() })
	in, out := bufio.NewReader(c), bufio.NewWriterSize(frames{c}, 128<<10)
	var r Request
	if line, err := in.ReadBytes('\n'); err != nil || json.Unmarshal(line, &r) != nil {
		return
	}
	if !r.hasInput() {
		go func() {
			_, _ = in.ReadByte() // returns when the client has left
			cancel()
		}()
	}
	var res result
	if err := run(ctx, s, r, in, out); err != nil {
		res.Exit, _ = err.(tape.Exit)
		res.Error = err.Error()
	}
	if out.Flush() == nil {
		_, _ = frames{c}.Write(nil)
		_ = json.NewEncoder(c).Encode(res)
	}
}
