// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package tapeservice connects the commands of `scoutfs tape` with the server, and has its health
// codes and metrics.
//
// A client sends a line of JSON, and then the input of a put. The server answers with frames of
// output, an empty frame, and the result in JSON. So the death of the server never looks like
// success.
package tapeservice

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"syscall"
	"time"

	"scoutfs/archive/tape"
	"scoutfs/host/hostdir"
)

// Dir is the run directory of ScoutFS.
type Dir string

func (d Dir) path(socket string) string { return filepath.Join(string(d), "tape", socket) }

// Request is a command for the server.
type Request struct {
	Command     string
	Pool, Drive string
	Args        []string
	Size        int64
	JSON        bool
	Closes      bool // see [tape.Server.Vault]
}

func (r Request) hasInput() bool { return r.Command == "call" && len(r.Args) > 0 && r.Args[0] == "put" }

type result struct {
	Exit  tape.Exit
	Error string
}

func (d Dir) dial(socket string) (*net.UnixConn, error) {
	c, err := hostdir.Dial(d.path(socket))
	if errors.Is(err, syscall.EACCES) {
		return nil, errors.New("only root may command the tape server")
	} else if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, errors.New("no tape server runs on this host: start scoutfs-tape.service")
	}
	return c, err
}

// Status asks for the status, which needs no root.
func (d Dir) Status() (*tape.Status, error) {
	c, err := d.dial("status")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(statusTime))
	st := new(tape.Status)
	if err := json.NewDecoder(c).Decode(st); err != nil {
		return nil, unanswered(err)
	}
	return st, nil
}

const statusTime = 5 * time.Second

func unanswered(err error) error {
	return fmt.Errorf("the tape server has not answered, see its log: %v", err)
}

// Do has the server run a request. The server stops it if this process exits.
func (d Dir) Do(r Request, in io.Reader, out io.Writer) error {
	c, err := d.dial("control")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := json.NewEncoder(c).Encode(r); err != nil {
		return unanswered(err)
	}
	var inputErr error // the answer explains it, if the server has stopped reading
	if r.hasInput() {
		_, inputErr = io.Copy(c, in)
		_ = c.CloseWrite()
	}
	for n := uint32(1); n > 0; {
		if err := binary.Read(c, binary.BigEndian, &n); err != nil {
			return unanswered(err)
		}
		if _, err := io.CopyN(out, c, int64(n)); err != nil {
			return fmt.Errorf("pass on the answer of the tape server: %w", err)
		}
	}
	var res result
	switch err := json.NewDecoder(c).Decode(&res); {
	case err != nil:
		return unanswered(err)
	case res.Exit != 0:
		return res.Exit
	case res.Error != "":
		return errors.New(res.Error)
	}
	return inputErr
}
