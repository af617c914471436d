// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hostdir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Conceal closes a device of a volume to other users, and also the files behind it if it is or lies
// on a loop device. It returns those that other users could open until now. It fails if one of them
// stays open, such as a file on a read-only mount.
func Conceal(device string) (wereOpen []string, _ error) {
	var st unix.Stat_t
	err := unix.Stat(device, &st)
	if err != nil {
		return nil, fmt.Errorf("find out which users can open %s: %w", device, err)
	}
	path := realName(device, &st)
	wasOpen := isOpenToOthers(path)
	if unwanted := rightsOfOthers(&st); st.Mode&unwanted != 0 {
		err = unix.Chmod(device, st.Mode&0o7777&^unwanted)
	}
	if isOpenToOthers(path) { // some file systems ignore chmod
		return nil, fmt.Errorf("other users can open %s, and so get at all files of the volume, and its mode cannot "+
			"be changed: run chmod 700 on a directory above it: %w", path, cmp.Or(err, errors.ErrUnsupported))
	}
	if wasOpen {
		wereOpen = append(wereOpen, path)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return wereOpen, nil
	}
	for _, file := range backingFiles(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))) {
		more, err := Conceal(file)
		wereOpen = append(wereOpen, more...)
		if err != nil {
			return wereOpen, err
		}
	}
	return wereOpen, nil
}

// realName returns the absolute name of a file without symbolic links. It keeps a link of /proc
// whose text does not lead to the file.
func realName(name string, st *unix.Stat_t) string {
	name, _ = filepath.Abs(name) // it fails only if the working directory is gone, and the file with it
	var found unix.Stat_t
	resolved, err := filepath.EvalSymlinks(name)
	if err != nil || unix.Stat(resolved, &found) != nil || found.Dev != st.Dev || found.Ino != st.Ino {
		return name
	}
	return resolved
}

// rightsOfOthers returns the bits that the mode of a device must not have. Those of the group also
// limit all entries of an ACL. A block device keeps them, since its group is one of administrators.
func rightsOfOthers(st *unix.Stat_t) uint32 {
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return 0o007
	}
	return 0o077
}

// isOpenToOthers takes a result of realName.
func isOpenToOthers(path string) bool {
	const readOrWrite, search = 0o066, 0o011
	for wanted := uint32(readOrWrite); grantsOthers(path, wanted); path, wanted = filepath.Dir(path), search {
		if path == filepath.Dir(path) {
			return true
		}
	}
	return false
}

// grantsOthers reports whether a user other than root and the owner has one of some bits of a mode.
func grantsOthers(path string, bits uint32) bool {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return false
	}
	aclSize, _ := unix.Getxattr(path, "system.posix_acl_access", nil)
	if isOnlyRootsGroup := st.Gid == 0 && aclSize <= 0; isOnlyRootsGroup {
		bits &^= 0o070
	}
	return st.Mode&bits&rightsOfOthers(&st) != 0
}

// backingFiles returns the files of the loop devices at or below a block device, whose directory in
// sysfs is dir. It leaves out those that are encrypted.
func backingFiles(dir string) (files []string) {
	if strings.HasPrefix(firstLine(dir+"/dm/uuid"), "CRYPT-") {
		return nil
	}
	if firstLine(dir+"/partition") != "" {
		dir += "/.."
	}
	if file := firstLine(dir + "/loop/backing_file"); file != "" && isBackingFile(file, dir) {
		return []string{file}
	}
	below, _ := os.ReadDir(dir + "/slaves") // most devices have none
	for _, e := range below {
		files = append(files, backingFiles(dir+"/slaves/"+e.Name())...)
	}
	return files
}

// isBackingFile reports whether a name leads to the file of the loop device with a directory in
// sysfs. It need not if the file was removed, or belongs to another mount namespace.
func isBackingFile(name, dir string) bool {
	dir, _ = filepath.EvalSymlinks(dir) // after an error the open fails
	fd, err := unix.Open("/dev/"+filepath.Base(dir), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	info, err := unix.IoctlLoopGetStatus64(fd)
	return err == nil && unix.Stat(name, &st) == nil && st.Dev == info.Device && st.Ino == info.Inode
}

// firstLine returns "" for a file that cannot be read.
func firstLine(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSuffix(string(b), "\n")
}
