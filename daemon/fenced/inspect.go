// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"scoutfs/host/procfs"
)

// This file recognizes fence agents that were written for the kernel module.
//
// Such an agent looks for the rid in /sys/fs/scoutfs/*/rid, here and through ssh, and reports
// success if no file has it. No mount of this implementation is there, so the agent reports success
// for a mount that can still write. Its exit code looks like that of an agent that has cut a living
// host off from the devices, so only the agent itself can show the difference: [search] reads its
// files.
//
// See doc/reference/compatibility.md#fence-agents-of-the-kernel-module.

const (
	maxFile  = 256 << 20 // bytes of the largest file that is read
	maxFiles = 256       // the most files that one inspection reads
)

// ownProgram is in each release of the program scoutfs, whose help names the directory. A constant
// would also be in other programs that link this package.
var ownProgram = []byte(strings.Join([]string{"run a program that looks for", "/sys/fs/scoutfs"}, " "))

var (
	comment = regexp.MustCompile(`(?m)(^|[ \t])#[^\n'"]*$|^[ \t]*#.*$`)
	// named matches the directory, and otherDir the directory of any other file system.
	named    = regexp.MustCompile(`(^|[^\w.-]|sys/+)fs/+scoutfs|/sys/+fs/+scout|["']fs["'][\s,/+]+["']scoutfs["']`)
	otherDir = regexp.MustCompile(`^/+[a-z]`)
	// absolute and sourced match the names of files that a script may run.
	absolute = regexp.MustCompile(`(?:^|[\s"'=(;&|` + "`" + `]|:[-=])(/[\w./+@-]+)`)
	sourced  = regexp.MustCompile(`(?m)(?:^|[;&|{]|\bthen|\bdo)[ \t]*(?:\.|source)[ \t]+([^\n;&|]+)`)
)

// search looks at an agent without running it: at its arguments, the variables of its
// environment, its file, and the files that it names.
func search(argv, env []string) *scan {
	s := &scan{files: make(map[string]fileVersion)}
	s.where = s.agent(argv, env)
	return s
}

func (s *scan) agent(argv, env []string) (where string) {
	for _, v := range env {
		if name, value, _ := strings.Cut(v, "="); strings.Contains(value, "/sys/fs/scoutfs") {
			return "the variable " + name
		}
	}
	args := []byte(strings.Join(argv[1:], " "))
	if looks(withoutComments(args)) {
		return "its arguments"
	}
	if where = s.file(argv[0]); where != "" {
		return where
	}
	return s.follow(args, filepath.Dir(argv[0]))
}

// looks reports whether a program's text has the directory. It may be put together from /sys/fs
// and a variable, a pattern or another constant.
func looks(text []byte) bool {
	for rest := text; ; {
		var found bool
		if _, rest, found = bytes.Cut(rest, []byte("/sys/fs")); !found {
			break
		}
		if bytes.HasPrefix(rest, []byte("/scoutfs")) {
			return true
		}
		if !otherDir.Match(rest[:min(len(rest), 8)]) && mentionsRid(text) {
			return true
		}
	}
	return !isBinary(text) && named.Match(text)
}

func mentionsRid(text []byte) bool {
	return bytes.Contains(text, []byte("SCOUTFS_FENCED_REQ_RID")) || bytes.Contains(text, []byte("*/rid"))
}

func isBinary(text []byte) bool { return bytes.IndexByte(text[:min(len(text), 512)], 0) >= 0 }

func withoutComments(text []byte) []byte { return comment.ReplaceAll(text, nil) }

// scan is one search of an agent's files.
type scan struct {
	files  map[string]fileVersion // the files that were read, keyed by path
	where  string                 // the place that names the directory of the kernel module, or ""
	missed error                  // why it has not read all files
}

// fileVersion changes when a file is written or replaced.
type fileVersion struct {
	dev, ino uint64
	size     int64
	changed  syscall.Timespec
}

// versionOf returns the zero value unless the path leads to a regular file.
func versionOf(path string) fileVersion {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil || st.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return fileVersion{}
	}
	return fileVersion{uint64(st.Dev), st.Ino, st.Size, st.Ctim}
}

// isCurrent reports whether the files that the search has read are unchanged.
func (s *scan) isCurrent() bool {
	for path, version := range s.files {
		if versionOf(path) != version {
			return false
		}
	}
	return true
}

// file returns the name of a file with the directory: this one, or one that it names.
func (s *scan) file(path string) (where string) {
	text := s.read(path)
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	if isBinary(text) {
		if looks(text) && !bytes.Contains(text, ownProgram) {
			return path
		}
		return ""
	}
	if text = withoutComments(text); looks(text) {
		return path
	}
	return s.follow(text, filepath.Dir(path))
}

// follow reads the files that a script in dir names. Other files than programs are left out: a log
// may have the message about a refused agent.
func (s *scan) follow(text []byte, dir string) (where string) {
	var paths []string
	for _, m := range sourced.FindAllSubmatch(text, -1) {
		name := strings.Trim(string(m[1]), `"' `+"\t")
		paths = append(paths, name, filepath.Join(dir, filepath.Base(name))) // such as "$(dirname "$0")/NAME"
	}
	for _, m := range absolute.FindAllSubmatch(text, -1) {
		if path, err := exec.LookPath(string(m[1])); err == nil {
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		if where = s.file(path); where != "" {
			break
		}
	}
	return where
}

// read returns the contents of a regular file that was not read before, otherwise nil.
func (s *scan) read(path string) []byte {
	version := versionOf(path)
	if version == (fileVersion{}) || s.files[path] == version {
		return nil
	}
	if len(s.files) >= maxFiles || version.size > maxFile {
		s.missed = fmt.Errorf("%s is beyond the limit of %d files of %d MiB", path, maxFiles, maxFile>>20)
		return nil
	}
	s.files[path] = version
	if version.size == 0 { // a read of such a file in /proc may never finish
		return nil
	}
	// The installed agents name this program, which a busy host needs seconds to read.
	if filepath.Base(path) == "scoutfs" && version == versionOf(procfs.Current.Path("exe")) {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		s.missed = err
	}
	return text
}
