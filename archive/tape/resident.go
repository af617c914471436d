// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
)

// The archiver expects its marker, dumps and indexes to be readable at once. Such a key is
// resident: it has a file on the disk beside its copy on a cartridge.

// isResident looks at all directories of a key, since test-destination adds a prefix.
func isResident(key string) bool {
	return !strings.Contains("/"+key, "/objects/") && !strings.Contains("/"+key, "/segments/")
}

func (s *Server) residentPath(e catalog.Entry) string {
	hash := fmt.Sprintf("%016x", xxhash.Sum64String(nameOf(e)))
	return filepath.Join(s.config.Spool, "meta", hash[:3], fmt.Sprintf("%s.%d", hash[3:], e.Version))
}

// nameOf names one version of a key.
func nameOf(e catalog.Entry) string { return fmt.Sprintf("%s/%s %d", e.Pool, e.Key, e.Version) }

// settle makes a file of the spool the durable file of a resident key.
func (s *Server) settle(f *spooled, e catalog.Entry) error {
	path := s.residentPath(e)
	dir := filepath.Dir(path)
	if err := errors.Join(os.MkdirAll(dir, 0o700), syncPaths(f.path)); err != nil {
		return err
	}
	if err := os.Rename(f.path, path); err != nil {
		return err
	}
	return syncPaths(dir, filepath.Dir(dir), s.config.Spool)
}

func syncPaths(paths ...string) error {
	for _, path := range paths {
		f, err := os.Open(path)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// canRewrite reports whether the backlog can write a key again, without its cartridge.
func (s *Server) canRewrite(e catalog.Entry) bool { return isResident(e.Key) && s.onDisk(e) != "" }

// onDisk returns the file that has an object, or "" if the object is cold.
func (s *Server) onDisk(e catalog.Entry) string {
	if isResident(e.Key) {
		if info, err := os.Stat(s.residentPath(e)); err == nil && info.Size() == e.Size {
			return s.residentPath(e)
		}
	} else if f := s.recalls.find(nameOf(e), 0); f != nil {
		return f.path
	}
	return ""
}

func isIndex(key string) bool { return strings.HasPrefix(key, "meta/indexes/") && isResident(key) }

// missingFiles returns the resident keys of a cartridge that the disk lacks after a rebuild.
func (s *Server) missingFiles(name string, withIndexes bool) (list []catalog.Entry, _ error) {
	for e, err := range s.catalog.On(s.catalog.Cartridge(name).Pool, name) {
		if err != nil {
			return nil, err
		}
		if e.Exists() && !e.IsUnreadable() && isResident(e.Key) && (withIndexes || !isIndex(e.Key)) &&
			s.onDisk(e) == "" {
			list = append(list, e)
		}
	}
	return list, nil
}

// fetchSomeFiles reads missing resident keys for one turn, and reports whether none was missing.
func (s *Server) fetchSomeFiles(ctx context.Context, name string, r library.Request, withIndexes bool) (bool, error) {
	list, err := s.missingFiles(name, withIndexes)
	if len(list) == 0 {
		if err == nil && withIndexes {
			err = s.catalog.Change(name, func(c *catalog.Cartridge) { c.LacksFiles = false })
		}
		return true, err
	}
	return false, s.useAs(ctx, name, r, func(t *library.Turn) error {
		for ; len(list) > 0 && !t.IsOver(); list = list[1:] {
			if err := s.fetch(ctx, t, list[0]); cartridge.IsFault(err) && t.IsRetry {
				s.note(name, func(c *catalog.Cartridge) { blame(c, err) })
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}

// fetchFiles is fetchSomeFiles in as many turns as it takes.
func (s *Server) fetchFiles(ctx context.Context, name string, withIndexes bool) error {
	for {
		isDone, err := s.fetchSomeFiles(ctx, name, library.Request{Task: "rebuild"}, withIndexes)
		if isDone || err != nil {
			return err
		}
	}
}
