// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"

	"scoutfs/host/hostdir"
)

const (
	execScheme = "exec:"
	// programDir has the programs that a host offers as destinations. Tests name another directory
	// in the variable programDirEnv.
	programDir    = "/etc/scoutfs/destinations"
	programDirEnv = "SCOUTFS_DESTINATIONS_DIR"
	maxLinks      = 40 // the same limit as in the kernel
)

var programName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)

// findProgram returns the file of a name, if no other user can change what that file does. Its
// errors wrap no errno, which would seem to be about an object.
func findProgram(name string) (string, error) {
	path, err := filepath.Abs(filepath.Join(cmp.Or(os.Getenv(programDirEnv), programDir), name))
	if err == nil {
		err = checkTrusted(path)
	}
	var info fs.FileInfo
	if err == nil {
		info, err = os.Stat(path)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("this host has no program %s: install it on each host that runs an agent", path)
	case err != nil:
		return "", errors.New(err.Error())
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return "", fmt.Errorf("%s is not an executable file: run `chmod +x` on it, or replace it", path)
	}
	return path, nil
}

// checkTrusted checks each directory, link and file that the kernel passes on the way to an
// absolute path.
func checkTrusted(path string) error {
	at, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		info, err := os.Lstat(next)
		if err != nil {
			return err
		}
		if info.IsDir() {
			err = hostdir.Check(next) // a sticky directory protects the entries of root
		} else {
			err = hostdir.Check(at, info.Name())
		}
		if err != nil {
			return err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			at = next
			continue
		}
		target, err := os.Readlink(next)
		if links++; err != nil {
			return err
		} else if links > maxLinks {
			return fmt.Errorf("%s has too many levels of symbolic links: replace it", path)
		}
		if rest = append(strings.Split(target, "/"), rest...); filepath.IsAbs(target) {
			at = "/"
		}
	}
	return nil
}

// programEnv is the same for an agent and for the commands of an administrator, so both reach the
// same place. It keeps the keys of other destinations from the program.
func programEnv(name string) []string {
	env := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "SCOUTFS_DESTINATION=" + name}
	if u, err := user.Current(); err == nil {
		env = append(env, "HOME="+u.HomeDir)
	}
	return env
}
