// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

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

	"scoutfs/internal/client/rundir"
	"scoutfs/mount"
)

// markOption is the last option of a line that setup has written. Its value is a checksum of the
// line, so a line belongs to the administrator from the first edit on.
const markOption = ",x-scoutfs.setup="

// entry is a line of fstab, without escapes.
type entry struct {
	source, dir, kind, options string

	nr         int // the line number, from 1
	start, end int // the offsets of the line in the file, including its newline
	isOurs     bool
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

// line returns the entry as setup writes it.
func (e *entry) line() string {
	options, _, _ := strings.Cut(e.options, markOption)
	s := fmt.Sprintf("%s %s %s %s", escaper.Replace(e.source), escaper.Replace(e.dir), e.kind, escaper.Replace(options))
	return fmt.Sprintf("%s%s%08x 0 0", s, markOption, crc32.ChecksumIEEE([]byte(s)))
}

func (e *entry) isVolume() bool { return e.kind == "scoutfs" || rundir.IsVolumeType(e.kind) }

func (e *entry) meta() string {
	path, _ := option(e.options, "metadev_path")
	return path
}

// option returns the last value of a mount option.
func option(options, name string) (value string, found bool) {
	list, _ := mount.SplitOptions(options) // a broken list has no options
	for _, o := range list {
		if key, v, _ := strings.Cut(strings.ReplaceAll(o, `"`, ""), "="); strings.EqualFold(key, name) {
			value = v
			found = true
		}
	}
	return value, found
}

// fstab is the file as it was read.
type fstab struct {
	path, text string
	entries    []*entry
}

func readFstab(path string) (*fstab, error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	t := &fstab{path: path, text: string(b)}
	end := 0
	for i, line := range strings.SplitAfter(t.text, "\n") {
		end += len(line)
		fields := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n", r) })
		if len(fields) < 2 || fields[0][0] == '#' {
			continue
		}
		f := append(fields, "", "")
		e := &entry{
			source: unescape(f[0]), dir: unescape(f[1]), kind: f[2], options: unescape(f[3]),
			nr: i + 1, start: end - len(line), end: end,
		}
		e.isOurs = strings.Join(fields, " ") == e.line()
		t.entries = append(t.entries, e)
	}
	return t, nil
}

// replace writes the file with a text in the place of an entry, or at the end if old is nil. All
// other bytes stay.
func (t *fstab) replace(old *entry, text string) error {
	switch {
	case old != nil:
		text = t.text[:old.start] + text + t.text[old.end:]
	case t.text == "" || strings.HasSuffix(t.text, "\n"):
		text = t.text + text
	default:
		text = t.text + "\n" + text
	}
	dir, err := os.Open(filepath.Dir(t.path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil { // against another run of setup
		return fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	f, err := os.OpenFile(t.path, os.O_WRONLY|os.O_CREATE, 0o644) // it also makes the target of a link
	if err != nil {
		return err
	}
	defer f.Close()
	if now, err := os.ReadFile(t.path); err != nil || string(now) != t.text {
		return errors.Join(err, refuse("%s has changed meanwhile: run the command again", t.path))
	}
	err = renameOver(f, text)
	if !errors.Is(err, unix.EBUSY) {
		return err
	}
	// The file is a mount point, as in some containers.
	if _, err := f.WriteString(text); err != nil {
		return errors.Join(err, os.WriteFile(t.path, []byte(t.text), 0o644))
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
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	f, err := os.CreateTemp(dir.Name(), ".fstab")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	for _, name := range []string{"security.selinux", "system.posix_acl_access"} {
		value := make([]byte, 4096)
		if n, absent := unix.Getxattr(path, name, value); absent == nil {
			err = errors.Join(err, unix.Setxattr(f.Name(), name, value[:n], 0))
		}
	}
	_, writeErr := f.WriteString(text)
	err = errors.Join(err, writeErr, f.Chown(int(st.Uid), int(st.Gid)), f.Chmod(fs.FileMode(st.Mode).Perm()),
		f.Sync(), f.Close())
	if err != nil {
		return fmt.Errorf("%s is unchanged: %w", path, err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return dir.Sync()
}
