// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// testdata/releases/README.md describes the lines of a manifest.

func expectLines(t *testing.T, what string, want, got []string) {
	t.Helper()
	if len(want) == 0 {
		t.Errorf("%s: the manifest has no lines", what)
	} else if !slices.Equal(want, got) {
		t.Errorf("%s: %d lines, want %d\n%s", what, len(got), len(want),
			FirstDifference(strings.Join(want, "\n"), strings.Join(got, "\n")))
	}
}

// expectTree compares all entries at and below root with their lines in a manifest.
func expectTree(v *Volume, root string, lines []string) {
	v.T.Helper()
	var want []string
	for _, line := range lines { // of the mode as ls prints it, only the type is not in the octal one
		f := strings.Split(line, " ")
		f[1] = f[1][:1]
		want = append(want, strings.Join(f, " "))
	}
	slices.Sort(want)
	expectLines(v.T, root, want, manifestOf(v, root))
}

// manifestOf returns the sorted lines for all entries at and below root.
func manifestOf(v *Volume, root string) (lines []string) {
	v.T.Helper()
	var paths []string
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			path, err = filepath.Rel(root, path)
		}
		paths = append(paths, path)
		return err
	})
	NoError(v.T, "walk", err)
	slices.Sort(paths)
	least := map[uint64]string{}
	for _, path := range paths {
		full := filepath.Join(root, path)
		var st unix.Stat_t
		NoError(v.T, "lstat "+full, unix.Lstat(full, &st))
		if least[st.Ino] == "" {
			least[st.Ino] = path
		}
		kind := "?pc?d?b?-?l?s???"[st.Mode&unix.S_IFMT>>12]
		size, contents, err := manifestContents(full, &st)
		NoError(v.T, "read "+full, err)
		lines = append(lines, fmt.Sprintf("%s %c %o %d %d %d %d %d %s same-as=%s%s", manifestText(path), kind,
			st.Mode&^unix.S_IFMT, st.Uid, st.Gid, st.Nlink, size, st.Mtim.Nano(), contents,
			manifestText(least[st.Ino]), manifestXattrs(v, full, strings.HasPrefix(path, "x/f"))))
	}
	slices.Sort(lines)
	return lines
}

func manifestContents(path string, st *unix.Stat_t) (size int64, contents string, err error) {
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		f, err := os.Open(path)
		if err != nil {
			return 0, "", err
		}
		defer f.Close()
		h := sha256.New()
		_, err = io.Copy(h, f)
		return st.Size, fmt.Sprintf("%x", h.Sum(nil)), err
	case unix.S_IFLNK:
		target, err := os.Readlink(path)
		return int64(len(target)), manifestText(target), err
	case unix.S_IFCHR, unix.S_IFBLK:
		return st.Size, fmt.Sprintf("%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)), nil
	case unix.S_IFDIR:
		return 0, "-", nil
	}
	return st.Size, "-", nil
}

// manifestXattrs lists the xattrs of a file, each after a space. The manifests have hidden xattrs
// only for the files x/f*.
func manifestXattrs(v *Volume, path string, hidden bool) string {
	v.T.Helper()
	buf := make([]byte, 64<<10)
	n, err := unix.Llistxattr(path, buf)
	NoError(v.T, "list the xattrs of "+path, err)
	names := strings.Split(string(buf[:max(n, 0)]), "\x00")
	if hidden {
		names = append(names, strings.Split(v.Must("list-hidden-xattrs", path), "\n")...)
	}
	slices.Sort(names)
	var text string
	for _, name := range slices.Compact(names) {
		if name == "" {
			continue
		}
		n, err := unix.Lgetxattr(path, name, buf)
		NoError(v.T, "read "+name+" of "+path, err)
		value := manifestText(string(buf[:max(n, 0)]))
		if n > 40 {
			sum := sha256.Sum256(buf[:n])
			value = fmt.Sprintf("%x/%d", sum[:8], n)
		}
		text += " " + manifestText(name) + "=" + value
	}
	return text
}

// manifestText escapes spaces, backslashes and all bytes that are not printable ASCII.
func manifestText(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if c <= ' ' || c > '~' || c == '\\' {
			fmt.Fprintf(&b, `\x%02x`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
