// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
)

// This file has the verbs of doc/reference/exec.md#calls.

// Exit is an error that the protocol expresses by an exit code.
type Exit int

// The exit codes. A full spool or pool has none, since the archiver would delete objects to make
// room, which frees nothing on a tape.
const (
	ErrNone   Exit = 110
	ErrCold   Exit = 111
	ErrExists Exit = 112
)

// Error says what the code means.
func (e Exit) Error() string {
	return map[Exit]string{ErrNone: "no such object", ErrCold: "not read yet", ErrExists: "the object exists"}[e]
}

const (
	// objectSize takes an LTO-9 drive about seven times as long as a flush.
	objectSize = 8 << 30
	// maxObject fits on a cartridge of LTO-5. A larger object would use up all blank cartridges.
	maxObject = 1 << 40

	unreadTime = 15 * time.Minute // how long a recalled object waits for its first get
	readTime   = 2 * time.Minute  // how long a recalled object stays after a get
)

// arguments has the number of arguments of each verb.
var arguments = map[string]int{
	"info": 0, "put": 1, "commit": 2, "get": 3, "stat": 1, "list": 1, "delete": 1, "warm": 1, "verified": 1, "prune": 1,
	"hints": 0, "await": 1,
}

// Call runs a verb with its arguments for a pool.
func (s *Server) Call(ctx context.Context, pool string, args []string, in io.Reader, out io.Writer) error {
	if err := checkCall(pool, args); err != nil {
		return err
	}
	switch args[0] {
	case "info":
		_, err := fmt.Fprintf(out, "protocol 1\nstreams 32\ntimeout 14400\nordered yes\nindexes warm\nverify later\n"+
			"object-mib %d\n", s.objectSize()>>20)
		return err
	case "hints":
		_, err := fmt.Fprintf(out, "await yes\nwait %.0f\nwriters %d\n", s.config.Wait.Seconds(),
			max(s.config.WriteDrives, 1))
		return err
	case "put":
		return s.put(ctx, pool+"/"+args[1], in, out)
	case "commit":
		return s.commit(ctx, pool, args[1], args[2], out)
	case "list":
		return s.list(ctx, pool, args[1], out)
	case "delete":
		return s.delete(pool, args[1])
	case "prune":
		return nil
	}
	e, err := s.lookUp(pool, args[1])
	if err != nil {
		return err
	}
	switch args[0] {
	case "stat":
		return s.describe(e, out)
	case "get":
		return s.get(ctx, e, args[2], args[3], out)
	case "await":
		return s.awaitRecall(ctx, e)
	case "warm":
		return s.warm(e)
	}
	return s.verified(e)
}

func (s *Server) objectSize() int64 { return min(objectSize, s.uploads.limit/16) }

func checkCall(pool string, args []string) error {
	if len(args) == 0 {
		return errors.New("the verb is missing")
	}
	if n, ok := arguments[args[0]]; !ok || n != len(args)-1 {
		return fmt.Errorf("%.40q with %d arguments is no call of a destination", args[0], len(args)-1)
	}
	for _, arg := range args {
		if len(arg) > 1024 || !utf8.ValidString(arg) || strings.ContainsFunc(arg, unicode.IsControl) ||
			arg == "" && args[0] != "list" {
			return fmt.Errorf("%.40q is no valid key", arg)
		}
	}
	return checkPool(pool)
}

// checkComplete fails if the catalogue may lack objects of a pool.
func (s *Server) checkComplete(pool string) error {
	err := fmt.Errorf("pool %s has no cartridge: run 'scoutfs tape label', or 'scoutfs tape rebuild' if it had some",
		pool)
	for _, c := range s.catalog.Cartridges() {
		if c.IsUnscanned && (c.Pool == pool || c.Pool == "" && !slices.Contains(c.Spared, pool)) {
			return fmt.Errorf("the catalogue lacks cartridge %s: insert it, and run 'scoutfs tape rebuild'", c.Name)
		}
		if c.Pool == pool {
			err = nil
		}
	}
	return err
}

func (s *Server) lookUp(pool, key string) (catalog.Entry, error) {
	incomplete := s.checkComplete(pool) // first, since a rebuild may finish meanwhile
	e, err := s.catalog.Get(pool, key)
	if err != nil || e.Exists() && !s.isLost(e) {
		return e, err
	}
	return e, cmp.Or(incomplete, error(ErrNone))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func (s *Server) describe(e catalog.Entry, out io.Writer) error {
	state := "ready"
	if !isResident(e.Key) && s.onDisk(e) == "" {
		state = "cold"
	}
	_, err := fmt.Fprintf(out, "%d %d %s %s:%d %s\n", e.Size, e.Version/1e9, state, e.Cartridge, e.File, e.Key)
	return err
}

// list includes lost objects, so that a repack deletes them when no file needs them.
func (s *Server) list(ctx context.Context, pool, dir string, out io.Writer) error {
	if err := s.checkComplete(pool); err != nil {
		return err
	}
	for e, err := range s.catalog.List(pool, dir) {
		if err == nil && e.Exists() {
			err = s.describe(e, out)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	for _, f := range s.uploads.list(pool + "/" + dir) {
		fmt.Fprintf(out, "%d %d ready - %s\n", f.size, f.since.Unix(), f.name[len(pool)+1:])
	}
	_, err := fmt.Fprintln(out, "end")
	return err
}

func (s *Server) get(ctx context.Context, e catalog.Entry, offset, length string, out io.Writer) error {
	off, offErr := strconv.ParseInt(offset, 10, 64)
	n, err := strconv.ParseInt(length, 10, 64)
	if offErr != nil || err != nil || off < 0 || n < 0 || n > e.Size-off {
		return fmt.Errorf("the range is not within the %d bytes of the object", e.Size)
	}
	// The archiver does not expect a resident key to be cold, so the call waits for its cartridge.
	if isResident(e.Key) {
		if err := s.warm(e); err != nil {
			return err
		}
		if err := s.awaitRecall(ctx, e); err != nil {
			return err
		}
	}
	f, err := os.Open(s.onDisk(e))
	if errors.Is(err, fs.ErrNotExist) {
		return ErrCold
	} else if err != nil {
		return err
	}
	defer f.Close()
	name := nameOf(e)
	_, err = io.CopyN(writerFunc(func(b []byte) (int, error) {
		s.recalls.find(name, readTime)
		return out.Write(b)
	}), io.NewSectionReader(f, off, n), n)
	return err
}

func (s *Server) delete(pool, key string) error {
	s.uploads.remove(s.uploads.find(pool+"/"+key, 0))
	e, err := s.catalog.Get(pool, key)
	if err != nil || !e.Exists() {
		return err
	}
	note := cartridge.Object{Key: key, Version: s.catalog.NewVersion(), IsDeleted: true}
	if err := s.catalog.Update(func(tx *catalog.Tx) { tx.Put(catalog.Entry{Pool: pool, Object: note}) }); err != nil {
		return err
	}
	s.recalls.remove(s.recalls.find(nameOf(e), 0))
	_ = os.Remove(s.residentPath(e)) // most keys have none
	return nil
}

// verified succeeds if an object was read back, and otherwise has that done soon.
func (s *Server) verified(e catalog.Entry) error {
	switch {
	case e.IsUnreadable(): // the caller still has the data, and makes another copy
		return ErrNone
	case e.Failures > 0:
		_ = s.recall(e) // a second read decides; the caller asks again
	case e.IsChecked:
		return nil
	default:
		s.startReadBack(s.catalog.Cartridge(e.Cartridge))
	}
	return ErrCold
}
