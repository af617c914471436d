// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// CopyOptions are the options of cp with similar names.
type CopyOptions struct {
	Keep                      Keep
	DefaultMode               bool // new entries get all permissions that the umask leaves
	Recursive, OneFileSystem  bool
	FollowOperands, FollowAll bool
	IntoTarget, OntoTarget    bool // the options -t and -T
	Update, NoClobber         bool
	Interactive               bool
	Force, RemoveDestination  bool
}

// Copy copies files and trees as cp does. It returns an error if it cannot begin.
func Copy(paths []string, target string, options CopyOptions, o Observer) error {
	defer holdSignals()()
	dir, name, err := options.place(paths, target)
	if err != nil {
		return cannot("copy to", target, err)
	}
	s, err := openSink(dir, options, o)
	if err != nil {
		return cannot("create", target, err)
	}
	defer s.close()
	top, err := stat(s.cursor.top)
	if err != nil {
		return cannot("create", target, err)
	}
	all := &selection{
		observer: o, volumes: s.volumes, keep: s.Keep,
		followsOperands: s.FollowOperands || s.FollowAll, followsAll: s.FollowAll, isFlat: !s.Recursive,
		oneFileSystem: s.OneFileSystem, output: top.id, present: s.present,
	}
	taken := map[string]string{}
	for _, p := range paths {
		from := &source{path: p, name: "."}
		if base := cmp.Or(name, path.Base(p)); base != "." && base != ".." && base != "/" {
			from = &source{path: p, name: base, prefix: base}
		}
		switch other, ok := taken[from.name]; {
		case ok && other == p:
		case ok && !isDirectory(p) && s.present == nil:
			o.Failed(cannot("copy", p, fmt.Errorf("it would overwrite the copy of '%s'", other)))
		default:
			taken[from.name] = p
			all.sources = append(all.sources, from)
		}
	}
	s.opener = opener{selection: all, findsZeros: true}
	return transfer(all.fill, s.take)
}

func isDirectory(path string) bool {
	a, _ := statAt(unix.AT_FDCWD, path, 0)
	return a.isDir()
}

// place returns the directory that gets the copies, and the name of the copy if the target gives
// it.
func (o *CopyOptions) place(paths []string, target string) (dir, name string, _ error) {
	flags := 0
	if o.OntoTarget {
		flags = unix.AT_SYMLINK_NOFOLLOW
	}
	a, err := statAt(unix.AT_FDCWD, target, flags)
	switch {
	case a.isDir() && o.OntoTarget:
		return target, ".", nil
	case a.isDir():
		return target, "", nil
	case o.IntoTarget || len(paths) > 1 || target == "":
		return "", "", cmp.Or(err, error(unix.ENOTDIR))
	case strings.HasSuffix(target, "/") && !isDirectory(paths[0]):
		return "", "", unix.ENOTDIR
	}
	dir, name = path.Split(strings.TrimRight(target, "/"))
	return dir, name, nil
}
