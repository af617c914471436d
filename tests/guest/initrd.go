// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// kernel is a kernel that scripts/guest/fetch-kernel has fetched.
type kernel struct {
	release string // as in uname
	image   string
	modules string // directory
}

func findKernel(version string) (*kernel, error) {
	dir := version
	if !strings.Contains(version, "/") {
		top, err := projectDir()
		if err != nil {
			return nil, err
		}
		if dir, err = output(filepath.Join(top, "scripts/guest/fetch-kernel"), version); err != nil {
			return nil, err
		}
	}
	modules, err := filepath.Glob(filepath.Join(dir, "modules/*"))
	if err != nil || len(modules) != 1 {
		return nil, fmt.Errorf("%s/modules is not of one kernel: remove %[1]s, so that it is made anew", dir)
	}
	return &kernel{release: filepath.Base(modules[0]), image: filepath.Join(dir, "vmlinuz"), modules: modules[0]}, nil
}

func projectDir() (string, error) { return output("go", "list", "-m", "-f", "{{.Dir}}") }

func output(name string, args ...string) (string, error) {
	c := exec.Command(name, args...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

// makeDisk makes a large ext4 file system that takes little space.
func makeDisk(path string) error {
	err := os.WriteFile(path, nil, 0o600)
	if err == nil {
		err = os.Truncate(path, 256<<30)
	}
	if err == nil {
		_, err = output("mkfs.ext4", "-q", "-O", "^has_journal", "-E", "lazy_itable_init=1,nodiscard", "-m", "0", path)
	}
	return err
}

// makeInitrd writes the initial file system of the guest.
func makeInitrd(path, tmp string, k *kernel, o *options) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	scoutfs := filepath.Join(tmp, "scoutfs")
	build := exec.Command("go", "build", "-o", scoutfs, "scoutfs/cmd/scoutfs")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build scoutfs: %w\n%s", err, out)
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	a := &archive{w: bufio.NewWriterSize(f, 1<<20), made: map[string]bool{}}
	for from, to := range map[string]string{self: "init", scoutfs: "bin/scoutfs", o.command[0]: "test"} {
		if !isStatic(from) {
			return fmt.Errorf("%s needs libraries, which the guest does not have: build it with CGO_ENABLED=0", from)
		}
		a.copy(to, from)
	}
	for _, name := range strings.FieldsFunc(o.with, isComma) {
		a.program(name)
	}
	top, err := projectDir()
	if err != nil {
		return err
	}
	for _, name := range strings.FieldsFunc(o.files, isComma) {
		a.copy(name, filepath.Join(top, name)) // the test runs in /tmp, and so finds it as ../name
	}
	a.add("arguments", 0o600, []byte(strings.Join(o.command[1:], "\x00")))
	if o.root != "" {
		a.add(newRoot[1:], syscall.S_IFDIR|0o755, nil)
	}
	names := append([]string{"virtio_pci", "virtio_blk"}, strings.FieldsFunc(o.modules, isComma)...)
	if err := a.kernelModules(k, names); err != nil {
		return err
	}
	return a.close()
}

func isComma(r rune) bool { return r == ',' }

func isStatic(path string) bool {
	f, err := elf.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	return !slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// archive is a cpio archive in the format "newc", as the kernel unpacks it.
type archive struct {
	w    *bufio.Writer
	made map[string]bool // paths that it has
	err  error           // the first one
}

// add adds a file of the given type and permissions, after the directories above it.
func (a *archive) add(name string, mode uint32, data []byte) {
	const dir, regular, symlink = 0o40000, 0o100000, 0o120000
	if a.made[name] {
		return
	}
	if up := filepath.Dir(name); up != "." {
		a.add(up, dir|0o755, nil)
	}
	if mode&(dir|regular|symlink) == 0 {
		mode |= regular
	}
	a.made[name] = true
	a.entry(name, mode, data)
}

func (a *archive) entry(name string, mode uint32, data []byte) {
	pad := func(n int) []byte { return make([]byte, -n&3) }
	head := fmt.Sprintf("070701%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%s\x00",
		len(a.made), mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name)+1, 0, name)
	for _, b := range [][]byte{[]byte(head), pad(len(head)), data, pad(len(data))} {
		if _, err := a.w.Write(b); err != nil && a.err == nil {
			a.err = err
		}
	}
}

// copy adds a program or library of the host.
func (a *archive) copy(name, from string) {
	b, err := os.ReadFile(from)
	if err != nil && a.err == nil {
		a.err = err
	}
	a.add(name, 0o755, b)
}

var libraryPath = regexp.MustCompile(`/\S+`)

// program adds a program of the host, with its libraries.
func (a *archive) program(name string) {
	path, err := exec.LookPath(name)
	if err != nil && a.err == nil {
		a.err = err
	}
	a.copy("bin/"+filepath.Base(name), path)
	libraries, _ := exec.Command("ldd", path).Output() // fails for a static one
	for _, l := range libraryPath.FindAllString(string(libraries), -1) {
		a.copy(l[1:], l)
	}
}

func (a *archive) close() error {
	a.entry("TRAILER!!!", 0, nil)
	if err := a.w.Flush(); err != nil {
		return err
	}
	return a.err
}

// kernelModules adds modules and their dependencies as modules/0, 1, ...
func (a *archive) kernelModules(k *kernel, names []string) error {
	files := map[string]string{}
	err := filepath.WalkDir(k.modules, func(path string, _ fs.DirEntry, err error) error {
		if name, _, ok := strings.Cut(filepath.Base(path), ".ko"); ok {
			files[strings.ReplaceAll(name, "-", "_")] = path
		}
		return err
	})
	if err != nil {
		return err
	}
	builtIn, err := os.ReadFile(filepath.Join(k.modules, "modules.builtin"))
	unlisted := errors.Is(err, fs.ErrNotExist) // newer kernels have the list in another package
	if err != nil && !unlisted {
		return err
	}
	n := 0
	done := map[string]bool{}
	var add func(name string) error
	add = func(name string) error {
		if done[name] || unlisted && files[name] == "" || bytes.Contains(builtIn, []byte("/"+name+".ko\n")) {
			return nil
		}
		done[name] = true
		b, needs, err := readModule(files[name])
		if err != nil {
			return fmt.Errorf("module %s of kernel %s: %w", name, k.release, err)
		}
		for _, other := range needs {
			if err := add(other); err != nil {
				return err
			}
		}
		a.add(fmt.Sprint("modules/", n), 0o600, b)
		n++
		return nil
	}
	for _, name := range names {
		if err := add(name); err != nil {
			return err
		}
	}
	return nil
}

// readModule returns a kernel module and the names of its dependencies.
func readModule(path string) (module []byte, needs []string, err error) {
	if module, err = os.ReadFile(path); err != nil {
		return nil, nil, err
	}
	if strings.HasSuffix(path, ".xz") {
		if module, err = exec.Command("xz", "-dc", path).Output(); err != nil {
			return nil, nil, err
		}
	}
	f, err := elf.NewFile(bytes.NewReader(module))
	if err != nil {
		return nil, nil, err
	}
	s := f.Section(".modinfo")
	if s == nil {
		return nil, nil, fmt.Errorf("no section .modinfo: %w", io.ErrUnexpectedEOF)
	}
	info, err := s.Data()
	for _, field := range strings.Split(string(info), "\x00") {
		if list, ok := strings.CutPrefix(field, "depends="); ok {
			needs = strings.FieldsFunc(strings.ReplaceAll(list, "-", "_"), isComma)
		}
	}
	return module, needs, err
}
