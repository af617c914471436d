// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"scoutfs/bench"
)

// restic compares the archiver with restic, for the source tree of Go.
func (f *figures) restic(ctx context.Context) (err error) {
	version, err := exec.CommandContext(ctx, "restic", "version").Output()
	if err != nil {
		return fmt.Errorf("this part compares with restic, so install it: %w", err)
	}
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	ext4, err := f.mountExt4(ctx, &undo, sparseData)
	if err != nil {
		return err
	}
	c := &backups{figures: f, ext4: ext4, tree: filepath.Join(ext4, "src")}
	files, err := copyGoTree(ctx, c.tree, f.size(12_000, 500))
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(strings.TrimSpace(string(version)), " compiled")
	f.sizes("%s files of the source tree of Go, and "+name, files)
	if _, err := f.interleave(ctx, "store and restore", 1, c.byArchiver, c.byRestic); err != nil {
		return err
	}
	c.compare("store the tree", 1, func(b backup) time.Duration { return b.store })
	c.compare("restore the tree and read it", 1.75, func(b backup) time.Duration { return b.restore })
	return c.compareBytes(ctx)
}

// backups has the results of both sides, one for each round.
type backups struct {
	*figures
	ext4, tree   string
	ours, theirs []backup
}

// backup is what one side has needed.
type backup struct {
	store, restore time.Duration // CPU times
	bytes          int64         // the total size of the files in the destination
}

func (c *backups) compare(what string, limit float64, of func(backup) time.Duration) {
	var ours, theirs []float64
	for i := range c.ours {
		ours, theirs = append(ours, of(c.ours[i]).Seconds()), append(theirs, of(c.theirs[i]).Seconds())
	}
	x, y := middle(ours), middle(theirs)
	c.most("CPU time to "+what+", against restic", bench.Number(x)+" s", bench.Number(y)+" s", x/y, limit, "").
		ratio(what, "the CPU time of restic", " s", ours, theirs)
}

// compareBytes stores the tree once more, with compression.
func (c *backups) compareBytes(ctx context.Context) error {
	b, _, err := c.store(ctx, "--compress")
	if err != nil {
		return err
	}
	ours, theirs := float64(b.bytes)/(1<<20), float64(c.theirs[0].bytes)/(1<<20)
	c.most("bytes stored with compression, against restic", bench.Number(ours)+" MiB", bench.Number(theirs)+" MiB",
		ours/theirs, 1.1, "").
		ratio("size of the tree with compression", "the size of restic's repository", " MiB",
			[]float64{ours}, []float64{theirs})
	return nil
}

// bytesIn adds up the sizes of the files below a directory.
func bytesIn(dir string) (sum int64, _ error) {
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			sum += info.Size()
		}
		return err
	})
	return sum, err
}

// copyGoTree copies the first files of the source tree of Go, and returns their number.
func copyGoTree(ctx context.Context, to string, limit int) (files int, _ error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return 0, fmt.Errorf("find the source tree of Go: %w", err)
	}
	tree := os.DirFS(filepath.Join(strings.TrimSpace(string(root)), "src"))
	err = fs.WalkDir(tree, ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || ctx.Err() != nil:
			return errors.Join(err, ctx.Err())
		case files == limit:
			return fs.SkipAll
		case e.IsDir():
			return os.Mkdir(filepath.Join(to, path), 0o755)
		}
		data, err := fs.ReadFile(tree, path)
		if err != nil {
			return err
		}
		files++
		return os.WriteFile(filepath.Join(to, path), data, 0o644)
	})
	if err != nil {
		return 0, err
	}
	// Most files do not belong to root, and a restore has to set their owner.
	return files, runCommand(ctx, "chown", "-R", "1000:1000", to)
}

// cpuOfCommands runs commands in turn. It returns their CPU time, that of their children, and that
// of a daemon until it is quiet again. d may be nil.
func cpuOfCommands(ctx context.Context, d *daemon, commands ...[]string) (sum time.Duration, _ error) {
	daemonTime := func() (time.Duration, error) {
		if d == nil {
			return 0, nil
		}
		if err := d.waitQuiet(ctx); err != nil {
			return 0, err
		}
		return d.cpuTime()
	}
	before, err := daemonTime()
	if err != nil {
		return 0, err
	}
	for _, argv := range commands {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("%v: %w: %s", cmd, err, strings.TrimSpace(string(out)))
		}
		sum += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	after, err := daemonTime()
	return sum + after - before, err
}

// readAll is a command that reads each file of a tree.
func readAll(tree string) []string {
	return []string{"sh", "-c", `find "$0" -type f -exec cat {} + >/dev/null`, tree}
}

// withMount calls fn for the mount of a new volume.
func (c *backups) withMount(ctx context.Context, fn func(d *daemon) error) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	d, err := c.loopVolume(ctx, &undo, sparseData, 0, 0)
	if err == nil {
		err = d.mount(ctx, 0)
	}
	if err != nil {
		return err
	}
	undo.add(d.umount)
	return fn(d)
}

func (c *backups) archive(args ...string) []string {
	return append([]string{c.Scoutfs, "archive"}, args...)
}

// store archives the tree from a new volume in a new directory. The flags are those of init.
func (c *backups) store(ctx context.Context, flags ...string) (b backup, target string, err error) {
	if target, err = os.MkdirTemp(c.ext4, "archive-"); err != nil {
		return b, "", err
	}
	err = c.withMount(ctx, func(d *daemon) error {
		_, err := cpuOfCommands(ctx, nil, append(c.archive("init", "--to", target, d.dir), flags...),
			[]string{"cp", "-a", c.tree, d.dir}, []string{"sync", "-f", d.dir})
		if err == nil {
			b.store, err = cpuOfCommands(ctx, d, c.archive("run", "--now", d.dir), c.archive("dump", d.dir))
		}
		return err
	})
	if err == nil {
		b.bytes, err = bytesIn(target)
	}
	return b, target, err
}

// byArchiver stores the tree from one volume, and restores it into another one.
func (c *backups) byArchiver(ctx context.Context) (sample, error) {
	b, target, err := c.store(ctx)
	if err != nil {
		return sample{}, err
	}
	err = c.withMount(ctx, func(d *daemon) (err error) {
		tree := filepath.Join(d.dir, "src")
		b.restore, err = cpuOfCommands(ctx, d, c.archive("restore", "--from", target, d.dir),
			c.archive("stage", tree), []string{"sync", "-f", tree}, readAll(tree))
		if err != nil {
			return err
		}
		return runCommand(ctx, "diff", "-r", c.tree, tree)
	})
	c.ours = append(c.ours, b)
	return sample{}, errors.Join(err, os.RemoveAll(target))
}

// byRestic stores the tree from ext4, and restores it to ext4.
func (c *backups) byRestic(ctx context.Context) (_ sample, err error) {
	dir, err := os.MkdirTemp(c.ext4, "restic-")
	if err != nil {
		return sample{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	restic := func(args ...string) []string {
		return append([]string{
			"env", "RESTIC_PASSWORD=figures", "restic", "--quiet", "--repo", dir + "/repo",
			"--cache-dir", dir + "/cache",
		}, args...)
	}
	if err := runCommand(ctx, restic("init")...); err != nil {
		return sample{}, err
	}
	var b backup
	if b.store, err = cpuOfCommands(ctx, nil, restic("backup", c.tree)); err != nil {
		return sample{}, err
	}
	if b.bytes, err = bytesIn(dir + "/repo"); err != nil {
		return sample{}, err
	}
	tree := filepath.Join(dir, "restored")
	b.restore, err = cpuOfCommands(ctx, nil, restic("restore", "latest", "--target", tree),
		[]string{"sync", "-f", tree}, readAll(tree))
	if err != nil {
		return sample{}, err
	}
	c.theirs = append(c.theirs, b)
	return sample{}, runCommand(ctx, "diff", "-r", c.tree, filepath.Join(tree, c.tree))
}
