// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/base/syncs"
)

// put stores an upload in the spool under a temporary name, where it waits for its commit for at
// least an hour. The upload is not durable yet.
func (s *Server) put(ctx context.Context, name string, in io.Reader, out io.Writer) error {
	f := s.uploads.add()
	err := s.uploads.fill(f, func(w io.Writer) (err error) {
		_, f.sum, err = cartridge.Copy(writerFunc(func(b []byte) (int, error) {
			// The size is not known in advance, so each piece reserves its own room.
			if err := s.awaitRoom(ctx, f, int64(len(b))); err != nil {
				return 0, err
			}
			return w.Write(b)
		}), in)
		return err
	})
	if err == nil {
		s.uploads.publish(f, name, time.Hour)
		_, err = fmt.Fprintf(out, "received %d\n", f.size)
	}
	if err != nil {
		s.uploads.remove(f)
	}
	return err
}

// awaitRoom reserves n more bytes for f. It fails instead of waiting if only unfinished uploads
// fill the spool, since they would wait for each other.
func (s *Server) awaitRoom(ctx context.Context, f *spooled, n int64) error {
	if f.size+n > maxObject {
		return errors.New("the object is larger than 1T: lower segment_size in the policy")
	}
	for {
		switch ok, mayWait := s.uploads.grow(f, n); {
		case ok:
			return nil
		case !mayWait:
			return errors.New("the spool of the tape server is full: raise spool_size, or lower segment_size")
		case !syncs.Sleep(ctx, time.Second):
			return ctx.Err()
		}
	}
}

// commit gives an upload its key, and returns when the object is durable. It never replaces an
// existing object.
func (s *Server) commit(ctx context.Context, pool, upload, key string, out io.Writer) error {
	unlock, err := s.lock(ctx, pool+"/"+key)
	if err != nil {
		return err
	}
	defer unlock()
	// The wait for a cartridge has no limit, so the upload must not expire meanwhile.
	f := s.uploads.find(pool+"/"+upload, never)
	defer s.uploads.remove(f)
	if _, err := s.lookUp(pool, key); err != ErrNone {
		return cmp.Or(err, error(ErrExists))
	}
	if f == nil {
		return errors.New("the upload is gone, since the tape server has restarted or needed its room: repeat it")
	}
	e := catalog.Entry{Pool: pool, Object: cartridge.Object{Key: key, Size: f.size, Sum: f.sum,
		Version: s.catalog.NewVersion()}}
	path := f.path
	if isResident(key) {
		path = s.residentPath(e)
		if err := s.settle(f, e); err != nil {
			return err
		}
	}
	// An index only repeats the end of the object that follows it, and so can share its flush. An
	// entry without a cartridge joins the backlog, and this commit does not wait for the tape.
	if isIndex(key) {
		err = s.catalog.Update(func(tx *catalog.Tx) { tx.Put(e) })
	} else {
		err = s.writerOf(pool).submit(ctx, &write{entry: e, path: path})
	}
	if err != nil {
		_ = os.Remove(path)
		return err
	}
	_, err = fmt.Fprintf(out, "durable %d\n", e.Size)
	return err
}
