// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"scoutfs/bench/measure"
)

// The storage of the part mover: a RAID without a cache, and a bucket as AWS describes it.
const (
	raidDelay   = 5 * time.Millisecond
	bucketDelay = 30 * time.Millisecond
	bucketRate  = 90e6 // bytes a second for each connection
)

// fileSet is the files of some rows, and the size of objects that divides them as the default
// divides files that are 8 to 32 times as large.
type fileSet struct {
	name       string
	sizes      []int // MiB
	objectSize string
	stageGoal  float64
}

var fileSets = []fileSet{
	{"one large file", []int{256}, "256M", 1.5},
	{"files of 1 to 20 MiB", []int{5, 19, 3, 9, 4, 16, 15, 16, 13, 7, 4, 16, 1}, "32M", 1},
	{"four large files", []int{32, 32, 32, 32}, "8M", 1},
}

// moverRow is a step of the archiver, and the step of a peer with which it is compared.
type moverRow struct {
	what, peer string
	goal       float64
}

const (
	putByPeer  = "`s5cmd cp` to the bucket"
	getByPeer  = "`s5cmd cp` from the bucket"
	readByPeer = "`cat` on ext4"
	copyByPeer = "`cp` and `sync`"
)

// moving measures one set of files.
type moving struct {
	*figures
	fileSet
	store    *measure.SlowStore
	bucket   *watchedBucket
	slowdown int
	environ  []string
	rates    map[string][]sample // MiB/s in each round, by step
}

// mover compares the archiver with s5cmd, on storage with latency.
func (f *figures) mover(ctx context.Context) error {
	if _, err := exec.LookPath("s5cmd"); err != nil {
		f.Progress("  skipped: this part compares with s5cmd, which conda-forge has")
		f.part.Partial = true
		return nil
	}
	f.sizes("128 MiB to 4 GiB of files")
	if err := f.moverCommands(ctx); err != nil {
		return err
	}
	return f.moverOnLink(ctx)
}

// newMoving starts a bucket, and slows it and the data device down by a factor. The caller must
// close the bucket.
func (f *figures) newMoving(set fileSet, slowdown int) (*moving, error) {
	store := &measure.SlowStore{Delay: bucketDelay * time.Duration(slowdown), Rate: bucketRate / int64(slowdown)}
	m := &moving{
		figures: f, fileSet: set, store: store, bucket: startBucket(store), slowdown: slowdown,
		rates: make(map[string][]sample),
	}
	authority := filepath.Join(f.dir, "store.pem")
	m.environ = []string{
		"PATH=" + os.Getenv("PATH"), "SCOUTFS_LOG_FILE=/dev/null", "SCOUTFS=" + f.Scoutfs,
		"AWS_ACCESS_KEY_ID=figures", "AWS_SECRET_ACCESS_KEY=figures", "AWS_REGION=us-east-1",
		"AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CA_BUNDLE=" + authority, "S3_ENDPOINT_URL=" + m.bucket.URL,
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.bucket.Certificate().Raw})
	if err := os.WriteFile(authority, text, 0o600); err != nil {
		m.bucket.Close()
		return nil, err
	}
	return m, nil
}

func (m *moving) address() string { return "s3://bucket/a?endpoint=" + m.bucket.URL }

// moverCommands times single commands, with a link that has no limit.
func (f *figures) moverCommands(ctx context.Context) error {
	for _, set := range fileSets {
		m, err := f.newMoving(set, 1)
		if err != nil {
			return err
		}
		defer m.bucket.Close()
		if _, err := f.interleave(ctx, "mover, "+set.name, 1, m.byArchiver, m.byPeers); err != nil {
			return err
		}
		for _, r := range m.rowsOfSet() {
			f.rates(r.what+", "+set.name, r.peer, " MiB/s", r.goal, m.rates[r.what], m.rates[r.peer])
		}
	}
	return nil
}

func (m *moving) rowsOfSet() []moverRow {
	return []moverRow{
		// These two mostly time the start of a command, so they have no goal. See moverOnLink.
		{"archive and read back", putByPeer, 0},
		{"archive with `verify=upload`", putByPeer, 0},
		{"stage", getByPeer, m.stageGoal},
		{"verify", getByPeer, 1},
		{"read the mounted archive", getByPeer, 0.3},
		{"scrub", readByPeer, 0.5},
		{"archive to a directory and read back", copyByPeer, 0.5},
	}
}

// shell runs a script in a directory.
func (m *moving) shell(ctx context.Context, dir, script string) error {
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.Env = m.environ
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// scriptStep is a script. Its rate is noted if it has a name.
type scriptStep struct{ name, script string }

func (m *moving) runSteps(ctx context.Context, dir string, steps ...scriptStep) error {
	mib := 0
	for _, size := range m.fileSet.sizes {
		mib += size
	}
	for _, s := range steps {
		start := time.Now()
		if err := m.shell(ctx, dir, s.script); err != nil {
			return err
		}
		if s.name != "" {
			m.rates[s.name] = append(m.rates[s.name], sample{rate: float64(mib) / time.Since(start).Seconds()})
		}
	}
	return nil
}

// writeFiles fills a new directory with files of random bytes.
func (m *moving) writeFiles(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for i, size := range m.fileSet.sizes {
		b := make([]byte, size<<20)
		_, _ = rand.Read(b) // it cannot fail
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%02d", i)), b, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// slowed returns an image as a file with the latency of a RAID.
func (m *moving) slowed(undo *cleanups, image string) (string, error) {
	delay := raidDelay * time.Duration(m.slowdown)
	disks, err := m.serve(image+".slow", "slowdisk", "--delay="+delay.String(), image)
	if err != nil {
		return "", err
	}
	undo.add(disks.close)
	return filepath.Join(disks.dir, filepath.Base(image)), nil
}

// inArchive runs steps beside mnt, a new volume with the files in d and an archive at an address.
func (m *moving) inArchive(ctx context.Context, address string, steps ...scriptStep) error {
	return m.withArchive(ctx, address, func(home string) error { return m.runSteps(ctx, home, steps...) })
}

// withArchive is [moving.inArchive] for a function that gets the directory of mnt.
func (m *moving) withArchive(ctx context.Context, address string, use func(home string) error) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	defer m.store.Clear()
	d, err := m.newVolume()
	if err != nil {
		return err
	}
	home := filepath.Dir(d.meta)
	undo.add(func() error { return os.RemoveAll(home) })
	if d.data, err = m.slowed(&undo, d.data); err != nil {
		return err
	}
	if d, err = m.onLoops(ctx, &undo, *d); err != nil {
		return err
	}
	if err := d.mount(ctx, 0); err != nil {
		return err
	}
	undo.add(d.umount)
	if err := m.writeFiles(filepath.Join(d.dir, "d")); err != nil {
		return err
	}
	prepare := scriptStep{script: `mkdir copies past; "$SCOUTFS" archive init --to "` + address + `" mnt
		sed -i -E 's/^size = .*/size = "` + m.objectSize + `"/; s/^(# )?(\w+_every) = .*/\2 = "0"/' \
			mnt/.scoutfs-archive/policy.toml
		cat mnt/d/* | cksum >sum; sync -f mnt`}
	if err := m.runSteps(ctx, home, prepare); err != nil {
		return err
	}
	return use(home)
}

func (m *moving) byArchiver(ctx context.Context) (sample, error) {
	const archive = `"$SCOUTFS" archive `
	const run = archive + "run --now mnt"
	bucket := m.address()
	err := m.inArchive(ctx, bucket,
		scriptStep{"archive and read back", run},
		scriptStep{"scrub", archive + "scrub --rate 100G mnt"},
		scriptStep{"verify", archive + "verify --rate 100G mnt"},
		scriptStep{script: archive + "release mnt/d; sync -f mnt"},
		scriptStep{"stage", archive + "stage mnt/d; sync -f mnt"},
		scriptStep{script: "cat mnt/d/* | cksum | cmp - sum; " + archive + "dump mnt"},
		scriptStep{script: archive + `mount --from "` + bucket + `" past; ls -l past/latest/d || umount past`},
		scriptStep{"read the mounted archive", "cat past/latest/d/* >/dev/null || { umount past; false; }"},
		scriptStep{script: "trap 'umount past' EXIT; cat past/latest/d/* | cksum | cmp - sum"})
	if err == nil {
		err = m.inArchive(ctx, bucket+"&verify=upload", scriptStep{"archive with `verify=upload`", run})
	}
	if err == nil {
		err = m.inArchive(ctx, "$PWD/copies", scriptStep{"archive to a directory and read back", run})
	}
	return sample{}, err
}

// byPeers has the files on ext4, on the same kind of device.
func (m *moving) byPeers(ctx context.Context) (_ sample, err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	defer m.store.Clear()
	home, err := os.MkdirTemp(m.dir, "peers-")
	if err != nil {
		return sample{}, err
	}
	undo.add(func() error { return os.RemoveAll(home) })
	const format = "truncate -s 4G image; mkfs.ext4 -q -E lazy_itable_init=0 image; mkdir mnt"
	if err := m.shell(ctx, home, format); err != nil {
		return sample{}, err
	}
	image, err := m.slowed(&undo, filepath.Join(home, "image"))
	if err != nil {
		return sample{}, err
	}
	device, detach, err := attachLoop(image)
	if err != nil {
		return sample{}, err
	}
	undo.add(detach)
	if err := m.shell(ctx, home, "mount "+device+" mnt"); err != nil {
		return sample{}, err
	}
	undo.add(func() error { return exec.Command("umount", filepath.Join(home, "mnt")).Run() })
	if err := m.writeFiles(filepath.Join(home, "mnt", "d")); err != nil {
		return sample{}, err
	}
	forget := scriptStep{script: "umount mnt; mount " + device + " mnt"}
	return sample{}, m.runSteps(ctx, home,
		forget, scriptStep{putByPeer, "s5cmd cp mnt/d/ s3://bucket/d/"},
		forget, scriptStep{readByPeer, "cat mnt/d/* >/dev/null"},
		forget, scriptStep{copyByPeer, "cp -r mnt/d copies; sync copies/*"},
		scriptStep{getByPeer, "s5cmd cp 's3://bucket/d/*' mnt/back/; sync -f mnt"},
		scriptStep{script: "diff -r copies mnt/back"})
}
