// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// workplace is a directory in which the programs run.
type workplace struct {
	dir, elsewhere string // through two mounts, if the file system has two
	daemons        []*daemon
}

// programStep does some work in a workplace.
type programStep func(context.Context, *workplace) error

// programLoad is a row of the part programs.
type programLoad struct {
	what string
	run  programStep
	// prepare precedes each run of a load that changes files. Without it, a run that does not count
	// fills the caches.
	prepare programStep
}

const (
	databaseRows = 4000 // each row has 1,000 bytes
	rereadBytes  = 4 << 20
	streamMiB    = 128
	statCalls    = 5000
)

// script returns a step that runs shell commands as the user. $0 is the directory with their
// inputs, and $1 is the workplace.
func (f *figures) script(commands string) programStep {
	return func(ctx context.Context, w *workplace) error {
		// A hook of git exports variables that would lead git to the caller's repository.
		return runCommand(ctx,
			asUser("env", "-i", "-C", "/", "PATH="+os.Getenv("PATH"), "sh", "-ec", commands, f.dir, w.dir)...)
	}
}

// calls returns a step whose system calls are those of the user.
func calls(fn func(*workplace) error) programStep {
	return func(_ context.Context, w *workplace) error { return callAsUser(func() error { return fn(w) }) }
}

// programLoads makes the inputs of the loads, and returns the loads.
func (f *figures) programLoads(ctx context.Context) ([]programLoad, error) {
	tree := f.size(3000, 1000)
	files := f.size(3000, 200)
	repeats := f.size(2000, 200)
	f.sizes("%s files are read, and %s are extracted and removed; %s selects and appends", tree, files, repeats)
	var selects strings.Builder
	for i := range repeats {
		fmt.Fprintf(&selects, "select length(b) from t where rowid = %d;\n", 1+i*7919%databaseRows)
	}
	template := f.script(fmt.Sprintf(`mkdir "$1/tree"; cd "$1/tree"; tar -xf "$0/tree.tar"
		git init -q; git add .; git -c user.name=bench -c user.email= -c gc.auto=0 commit -qm tree; git repack -adq
		sqlite3 ../db 'create table t as select randomblob(1000) b from generate_series(1, %d)'`, databaseRows))
	templates := &workplace{dir: filepath.Join(f.dir, "template")}
	err := errors.Join(
		os.Mkdir(templates.dir, 0o755), giveToUser(ctx, templates.dir),
		sourceTar(filepath.Join(f.dir, "tree.tar"), tree), sourceTar(filepath.Join(f.dir, "new.tar"), files),
		os.WriteFile(filepath.Join(f.dir, "selects"), []byte(selects.String()), 0o644),
		template(ctx, templates))
	const extract = `mkdir "$1/new"; tar -xf "$0/new.tar" -C "$1/new"`
	return []programLoad{
		{what: "`git status` again", run: f.script(`git -C "$1/tree" status`)},
		{what: "`ls -lR` again", run: f.script(`ls -lR "$1/tree" >/dev/null`)},
		{what: fmt.Sprintf("%d calls of `stat` on a cached file", statCalls), run: calls(statAgain)},
		// For /dev/null, tar would read no data.
		{what: "`tar -c` again", run: f.script(`tar -Pcf /dev/zero "$1"/tree/package1*`)},
		{what: "SQLite, selects", run: f.script(`sqlite3 -bail "$1/db" <"$0/selects" >/dev/null`)},
		{what: "SQLite, 5 scans of 4 MB",
			run: f.script(`sqlite3 "$1/db" '` + strings.Repeat("select length(max(b)) from t;", 5) + "'")},
		{what: "10 reads of 4 MiB beside a file that changes", run: rereadBesideLog()},
		{what: fmt.Sprintf("a stream of %d MiB that is not cached", streamMiB), run: calls(readStream),
			prepare: uncacheStream},
		{what: "appends of 4 KiB, open elsewhere", run: appendToLog(repeats), prepare: f.script(`: >"$1/log"`)},
		{what: "`tar -x`", run: f.script(extract),
			prepare: f.script(`cd "$1"; [ ! -d new ] || mv new "$(mktemp -u oldXXXXXX)"`)},
		{what: "`rm -rf`", run: f.script(`rm -rf "$1/new"`),
			prepare: f.script(`[ -d "$1/new" ] || { ` + extract + `; }`)},
	}, err
}

// furnish makes a workplace on a file system with its mounts at root and other.
func (f *figures) furnish(ctx context.Context, root, other string, daemons ...*daemon) (*workplace, error) {
	const home = "home/user/work" // each component of a path can cost a request
	w := &workplace{filepath.Join(root, home), filepath.Join(other, home), daemons}
	_, err := makeHome(other, home)
	return w, errors.Join(err,
		os.WriteFile(filepath.Join(w.elsewhere, "data"), noise(rereadBytes), 0o644),
		os.WriteFile(filepath.Join(w.elsewhere, "log"), nil, 0o644), giveToUser(ctx, w.elsewhere),
		f.script(`cp -r --preserve=timestamps "$0"/template/* "$1"`)(ctx, w), syncAll(other), syncAll(root))
}

// withLog runs fn while the log is open for appending on the other mount, and a file for reading on
// this one.
func (w *workplace) withLog(name string, fn func(log, file int) error) error {
	return bench.WithFile(filepath.Join(w.elsewhere, "log"), unix.O_WRONLY|unix.O_APPEND, func(log int) error {
		return bench.WithFile(filepath.Join(w.dir, name), unix.O_RDONLY, func(file int) error { return fn(log, file) })
	})
}

// uncacheStream writes the file of the stream at its first call.
func uncacheStream(_ context.Context, w *workplace) error {
	_, err := (&loads{mib: streamMiB}).dataFile(filepath.Dir(w.dir))
	return err
}

func statAgain(w *workplace) (err error) {
	path := filepath.Join(w.dir, "db")
	var st unix.Stat_t
	for i := 0; i < statCalls && err == nil; i++ {
		err = unix.Stat(path, &st)
	}
	return err
}

func readStream(w *workplace) error {
	return readThrough(filepath.Join(filepath.Dir(w.dir), dataName), make([]byte, 1<<20))
}

func appendToLog(n int) programStep {
	data := noise(4096)
	return calls(func(w *workplace) error {
		return w.withLog("log", func(log, _ int) (err error) {
			for i := 0; i < n && err == nil; i++ {
				err = writeAll(log, data)
			}
			return err
		})
	})
}

func rereadBesideLog() programStep {
	buf := noise(rereadBytes)
	return calls(func(w *workplace) error {
		return w.withLog("data", func(log, data int) (err error) {
			for i := 0; i < 10 && err == nil; i++ {
				if err = writeAll(log, buf[:1]); err == nil {
					_, err = unix.Pread(data, buf, 0)
				}
			}
			return err
		})
	})
}
