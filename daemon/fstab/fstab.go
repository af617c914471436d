// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package fstab reads and edits the table of file systems. `scoutfs setup` writes its lines there,
// and mounts and `scoutfs health` learn from them what the host does at boot.
package fstab

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/host/hostdir"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// Path is the table of this host.
const Path = "/etc/fstab"

// markOption is the last option of a line that setup has written. Its value is a checksum of the
// line, so a line belongs to the administrator from the first edit on.
const markOption = ",x-scoutfs.setup="

// Entry is a line of fstab, without escapes.
type Entry struct {
	Source, Dir, Kind, Options string

	Nr         int  // the line number, from 1
	start, end int  // the offsets of the line in the file, including its newline
	IsOurs     bool // setup has written the line, and it was not edited
}

var (
	escaper = strings.NewReplacer(" ", `\040`, `\`, `\134`)
	escaped = regexp.MustCompile(`\\[0-3][0-7][0-7]`)
)

func unescape(s string) string {
	return escaped.ReplaceAllStringFunc(s, func(code string) string {
		b, _ := strconv.ParseUint(code[1:], 8, 8) // the pattern allows only bytes
		return string([]byte{byte(b)})
	})
}

// Line returns the entry as setup writes it.
func (e *Entry) Line() string {
	options, _, _ := strings.Cut(e.Options, markOption)
	s := fmt.Sprintf("%s %s %s %s", escaper.Replace(e.Source), escaper.Replace(e.Dir), e.Kind, escaper.Replace(options))
	return fmt.Sprintf("%s%s%08x 0 0", s, markOption, crc32.ChecksumIEEE([]byte(s)))
}

// IsVolume reports whether the line mounts a ScoutFS volume.
func (e *Entry) IsVolume() bool { return e.Kind == "scoutfs" || rundir.IsVolumeType(e.Kind) }

// Meta returns the path of the metadata device.
func (e *Entry) Meta() string {
	path, _ := Option(e.Options, "metadev_path")
	return path
}

// Option returns the last value of a mount option.
func Option(options, name string) (value string, found bool) {
	list, _ := mount.SplitOptions(options) // a broken list has no options
	for _, o := range list {
		if key, v, _ := strings.Cut(strings.ReplaceAll(o, `"`, ""), "="); strings.EqualFold(key, name) {
			value = v
			found = true
		}
	}
	return value, found
}

// Table is the file as it was read.
type Table struct {
	Path, text string
	Entries    []*Entry
}

// Read reads a table. A missing file is an empty one.
func Read(path string) (*Table, error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	t := &Table{Path: path, text: string(b)}
	end := 0
	for i, line := range strings.SplitAfter(t.text, "\n") {
		end += len(line)
		fields := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n", r) })
		if len(fields) < 2 || fields[0][0] == '#' {
			continue
		}
		f := append(fields, "", "")
		e := &Entry{
			Source: unescape(f[0]), Dir: unescape(f[1]), Kind: f[2], Options: unescape(f[3]),
			Nr: i + 1, start: end - len(line), end: end,
		}
		e.IsOurs = strings.Join(fields, " ") == e.Line()
		t.Entries = append(t.Entries, e)
	}
	return t, nil
}

var errChanged = fmt.Errorf("has changed meanwhile: run the command again: %w", text.Explained(unix.EINVAL))

// Replace writes the file with a text in the place of an entry, or at the end if old is nil. All
// other bytes stay.
func (t *Table) Replace(old *Entry, text string) error {
	switch {
	case old != nil:
		text = t.text[:old.start] + text + t.text[old.end:]
	case t.text == "" || strings.HasSuffix(t.text, "\n"):
		text = t.text + text
	default:
		text = t.text + "\n" + text
	}
	dir, err := os.Open(filepath.Dir(t.Path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil { // against another run of setup
		return fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	f, err := os.OpenFile(t.Path, os.O_WRONLY|os.O_CREATE, 0o644) // it also makes the target of a link
	if err != nil {
		return err
	}
	defer f.Close()
	if now, err := os.ReadFile(t.Path); err != nil || string(now) != t.text {
		return errors.Join(err, fmt.Errorf("%s %w", t.Path, errChanged))
	}
	err = renameOver(f, text)
	if !errors.Is(err, unix.EBUSY) {
		return err
	}
	// The file is a mount point, as in some containers.
	if _, err := f.WriteString(text); err != nil {
		return errors.Join(err, os.WriteFile(t.Path, []byte(t.text), 0o644))
	}
	return errors.Join(f.Truncate(int64(len(text))), f.Sync())
}

// renameOver replaces a file atomically. It keeps the owner, the rights, the label and the symbolic
// links to the file.
func renameOver(old *os.File, text string) error {
	var st unix.Stat_t
	path, err := filepath.EvalSymlinks(old.Name())
	if err := errors.Join(err, unix.Fstat(int(old.Fd()), &st)); err != nil {
		return err
	}
	return hostdir.Replace(path, func(f *os.File) error {
		_, err := f.WriteString(text)
		for _, name := range []string{"security.selinux", "system.posix_acl_access"} {
			value := make([]byte, 4096)
			if n, absent := unix.Getxattr(path, name, value); absent == nil {
				err = errors.Join(err, unix.Setxattr(f.Name(), name, value[:n], 0))
			}
		}
		err = errors.Join(err, f.Chown(int(st.Uid), int(st.Gid)), f.Chmod(fs.FileMode(st.Mode).Perm()))
		if err != nil {
			return fmt.Errorf("%s is unchanged: %w", path, err)
		}
		return nil
	})
}

// RealDir resolves the links in an absolute path whose end need not exist. systemd names a mount
// by its real path.
func RealDir(dir string) string {
	if real, err := procfs.RealPath(dir); err == nil || dir == "/" {
		return filepath.Join("/", real)
	}
	return filepath.Join(RealDir(filepath.Dir(dir)), filepath.Base(dir))
}
