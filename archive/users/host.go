// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package users

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/client"
	"scoutfs/format"
)

// File is a regular file as a command has found it.
type File struct {
	Path       string
	Ino        format.Ino
	IsRepeated bool // the walk has found another name of the inode before
}

// Host is a mount with the rights of the user of a command.
type Host interface {
	Dial() (net.Conn, error)
	// Walk calls fn for each name of the regular files at and below the paths. It tells failed
	// what it cannot read, and goes on.
	Walk(ctx context.Context, paths []string, failed func(path string, err error), fn func(File) error) error
	// Prove returns the value of [client.ProofXattr].
	Prove(f File, challenge string) (string, error)
}

type host struct {
	path    string
	pathErr error
	dev     uint64
}

// HostOf returns the mount that has a path, or its nearest ancestor that the user can reach.
func HostOf(path string) (Host, error) {
	dir, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	h := &host{path: path, pathErr: unix.Stat(dir, &st)}
	for err = h.pathErr; err != nil && dir != "/"; err = unix.Stat(dir, &st) {
		dir = filepath.Dir(dir)
	}
	h.dev = st.Dev
	return h, nil
}

// Dial implements [Host].
func (h *host) Dial() (net.Conn, error) {
	c, err := Dial(SocketDir, h.dev)
	if err != ErrNoAgent {
		return c, err
	}
	if h.pathErr != nil {
		return nil, fmt.Errorf("'%s': %w", h.path, h.pathErr)
	}
	if m, err := client.Open(h.path); err == nil {
		m.Close()
	} else if errors.Is(err, unix.ENOTTY) {
		return nil, err
	}
	return nil, fmt.Errorf("%w on the mount of '%s', and only root can work without one: "+
		"ask the administrator to start it", ErrNoAgent, h.path)
}

// Prove implements [Host].
func (h *host) Prove(f File, challenge string) (string, error) {
	value := make([]byte, 64)
	n, err := unix.Lgetxattr(f.Path, client.ProofXattr+challenge, value)
	if err != nil {
		return "", err
	}
	return string(value[:n]), nil
}

// Walk implements [Host].
func (h *host) Walk(ctx context.Context, paths []string, failed func(string, error), fn func(File) error) error {
	w := walker{dev: h.dev, failed: failed, fn: fn, linked: make(map[uint64]bool)}
	for _, path := range paths {
		var st unix.Stat_t
		real, err := filepath.Abs(path)
		if err == nil {
			real, err = filepath.EvalSymlinks(real)
		}
		if err == nil {
			err = unix.Lstat(real, &st)
		}
		if err != nil {
			failed(path, bare(err))
			continue
		}
		if st.Dev != h.dev {
			return fmt.Errorf("'%s' is not in the mount of '%s': %w", path, h.path, unix.EXDEV)
		}
		if err := w.visit(ctx, real, &st); err != nil {
			return err
		}
	}
	return nil
}

func isGone(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) }

// bare takes the path out of an error.
func bare(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

type walker struct {
	dev    uint64
	failed func(string, error)
	fn     func(File) error
	linked map[uint64]bool
}

func (w *walker) visit(ctx context.Context, path string, st *unix.Stat_t) error {
	switch kind := st.Mode & unix.S_IFMT; {
	case ctx.Err() != nil:
		return ctx.Err()
	case st.Dev != w.dev:
		return nil
	case kind == unix.S_IFREG:
		f := File{path, format.Ino(st.Ino), w.linked[st.Ino]}
		if st.Nlink > 1 {
			w.linked[st.Ino] = true
		}
		return w.fn(f)
	case kind != unix.S_IFDIR:
		return nil
	}
	list, err := os.ReadDir(path)
	if err != nil && !isGone(err) {
		w.failed(path, bare(err))
	}
	for _, e := range list {
		if format.Ino(st.Ino) == format.RootIno && e.Name() == container.Dir {
			continue
		}
		var entry unix.Stat_t
		below := filepath.Join(path, e.Name())
		if err := unix.Lstat(below, &entry); err == nil {
			if err := w.visit(ctx, below, &entry); err != nil {
				return err
			}
		} else if !isGone(err) {
			w.failed(below, err)
		}
	}
	return nil
}
