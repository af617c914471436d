// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

// folderSuffix ends the key of an empty object by which Hadoop marks a directory.
const folderSuffix = "_$folder$"

// readObjects makes an item of each object.
func (l *Lister) readObjects(ctx context.Context) error {
	if !l.Metadata && strings.HasPrefix(l.Address, "s3:") {
		l.Env.Log.Warn("any times, modes and owners that rclone or s3fs keep in the metadata of the objects are " +
			"dropped: --metadata takes them")
	}
	var waiting []*source.Object
	flush := func() {
		env.Parallel(waiting, func(_ int, o *source.Object) { o.Err = l.takeMetadata(ctx, o) })
		for _, o := range waiting {
			l.addObject(o)
		}
		waiting = nil
	}
	defer flush()
	return l.eachObject(ctx, func(o *source.Object) {
		if !l.Metadata || o.Err != nil || o.Key == "" {
			l.addObject(o)
			return
		}
		waiting = append(waiting, o)
		if len(waiting) == env.MaxTogether {
			flush()
		}
	})
}

// nameOf returns the path that stands for an object.
func (l *Lister) nameOf(o *source.Object) string {
	if o.Key == source.Self && !l.IsTree() {
		if u, err := url.Parse(l.Address); err == nil {
			return path.Base(u.Path)
		}
	}
	return o.Key
}

func (l *Lister) addObject(o *source.Object) {
	it, name, file := &Item{Entry: o.Entry, Class: WholeObject}, l.nameOf(o), o.Key
	it.LacksMode = !l.IsTree() && o.Metadata["mode"] == ""
	if dir, ok := strings.CutSuffix(name, folderSuffix); ok && l.mayBeMarker(it) {
		name = dir
		it.becomeDir()
	}
	if o.Inode != 0 { // the print must not have the device, which may change with each mount
		file = fmt.Sprint(o.Inode, " ", o.Stamp)
		it.Group = container.Name(spill.Key(o.Device, o.Inode))
	}
	l.setOrigin(it, o, 0, true)
	if err := env.First(o.Err, l.complete(it, name, file+"\x00"+o.Stamp, source.WithoutCtime(o.Stamp))); err != nil {
		l.leaveOut(ledger.Failed, o, err)
		return
	}
	l.add(it, o.Key)
}

// s3fsSymlink is the mode of a symbolic link in decimal. In octal it would be that of a directory.
const s3fsSymlink = "41471"

// takeMetadata gives an object the attributes that rclone or s3fs have stored with it.
func (l *Lister) takeMetadata(ctx context.Context, o *source.Object) error {
	now, err := l.Source.Stat(ctx, o.Key)
	if err != nil {
		return err
	}
	*o = *now
	f, times := &fields{row: o.Metadata}, new(timeParser)
	take(f, "mtime", &o.Mtime, times.parseTime)
	o.Atime = o.Mtime
	take(f, "atime", &o.Atime, times.parseTime)
	take(f, "uid", &o.UID, parseID)
	take(f, "gid", &o.GID, parseID)
	if o.Metadata["mode"] == s3fsSymlink && o.Size > 0 && o.Size < unix.PathMax {
		return env.First(f.err, l.readTarget(ctx, o))
	}
	var mode uint32
	if take(f, "mode", &mode, parseStoredMode) {
		o.Mode = o.Type() | mode&0o7777
	}
	if mode&unix.S_IFMT == unix.S_IFDIR && o.Size == 0 {
		o.Mode = mode
	}
	return env.Wrap(f.err, "its metadata")
}

// parseStoredMode reads a mode with its type, which rclone writes in octal and s3fs in decimal.
func parseStoredMode(s string) (uint32, error) {
	if n, err := strconv.ParseUint(s, 8, 16); err == nil && n&unix.S_IFMT == unix.S_IFDIR {
		return uint32(n), nil
	}
	if mode, err := parseMode(jsonNumber + s); err == nil {
		return mode, nil
	}
	return parseMode(s)
}

// readTarget makes an object the symbolic link whose target it contains.
func (l *Lister) readTarget(ctx context.Context, o *source.Object) error {
	body, _, err := l.Source.Open(ctx, o.Key, 0, o.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	target := make([]byte, o.Size)
	_, err = io.ReadFull(body, target)
	o.Mode = unix.S_IFLNK | 0o777
	o.Target = container.Name(target)
	return err
}
