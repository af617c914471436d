// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

// Script runs commands of doc/guide/repair.md and space.md in the directory of the volume's files.
// up mounts the volume, and down unmounts it.
func (v *Volume) Script(text string) {
	v.T.Helper()
	out, err := BashIn(filepath.Dir(v.Mnt), fmt.Sprintf(`PATH=%s:$PATH; port=%d
up() { scoutfs %s; }
down() { scoutfs umount mnt; }
%s`, filepath.Dir(Bin), v.Port, strings.Join(v.MountArgs(), " "), text))
	NoError(v.T, out, err)
}

// Commits reports whether the mount can still commit changes.
func (v *Volume) Commits(dir string) bool {
	return os.WriteFile(v.On(dir+"/lives"), nil, 0o644) == nil && Fsync(v.On(dir)) == nil
}

// Found returns the sorted records that a command prints in the root of the mount.
func (v *Volume) Found(locale string, argv ...string) []string {
	v.T.Helper()
	c := exec.Command(argv[0], argv[1:]...)
	var stderr bytes.Buffer
	c.Dir, c.Env, c.Stderr = v.Mnt, append(os.Environ(), "LC_ALL="+locale, "TZ=UTC"), &stderr
	out, err := c.Output()
	if err != nil {
		v.T.Fatalf("%q: %v: %s", argv, err, &stderr)
	}
	return slices.Sorted(strings.SplitSeq(string(out), "\x00"))
}

// Volume is a formatted pair of devices and one place to mount it.
type Volume struct {
	T          *testing.T
	Meta, Data string
	Mnt        string
	Port       int
	Slot       int       // quorum slot, < 0: none
	Options    string    // more mount options
	Flags      []string  // more flags of the mount command
	Run        string    // run directory of its host
	Enter      []string  // command that runs other commands on its host; none: this host
	Damaged    bool      // intentionally: not checked at the end
	Peers      []*Volume // other mounts of the same devices, which end with this one
}

// RunDir is the run directory of this machine.
const RunDir = "/run/scoutfs"

// NewVolume makes two sparse files, 32 and 16 GiB unless sizes are given, and
// formats them. At the test's end the mount is ended and the volume checked.
func NewVolume(t *testing.T, sizes ...int64) *Volume {
	t.Helper()
	v := Unformatted(t, sizes...)
	v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	return v
}

// Unformatted is [NewVolume] without mkfs.
func Unformatted(t *testing.T, sizes ...int64) *Volume {
	t.Helper()
	dir := OpenDir(t)
	v := &Volume{
		T: t, Meta: filepath.Join(dir, "meta"), Data: filepath.Join(dir, "data"), Mnt: filepath.Join(dir, "mnt"),
		Port: FreePort(t), Run: RunDir,
	}
	size := []int64{32 << 30, 16 << 30}
	copy(size, sizes)
	for i, p := range []string{v.Meta, v.Data} {
		if err := os.WriteFile(p, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(p, size[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(v.Mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Cleanup)
	return v
}

// OpenDir is a temporary directory that every user can enter.
func OpenDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "scoutfs-test")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// FreePort returns a port that is free on all addresses, since each test has its own network.
func FreePort(t *testing.T) int { return int(testenv.FreePort(t).Port()) }

// Command runs the program with a time limit, so that a hang fails the test.
func Command(limit time.Duration, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	c.WaitDelay = 10 * time.Second // a busy test may need seconds to read the output
	err := c.Run()
	if ctx.Err() != nil {
		err = fmt.Errorf("no end within %v: %w", limit, err)
	}
	return out.String(), err
}

const Limit = 2 * time.Minute

// Scoutfs runs the program under test on the host of the mount.
func (v *Volume) Scoutfs(args ...string) (string, error) { return v.ScoutfsOf(Bin, args...) }

// ScoutfsOf runs a program, which may be that of a release, on the host of the mount.
func (v *Volume) ScoutfsOf(program string, args ...string) (string, error) {
	args = slices.Concat(v.Enter, []string{program}, args)
	return Command(Limit, args[0], args[1:]...)
}

// Must is [Volume.Scoutfs] for a command that must succeed.
func (v *Volume) Must(args ...string) string {
	v.T.Helper()
	out, err := v.Scoutfs(args...)
	if err != nil {
		v.T.Fatalf("scoutfs %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// MountArgs returns the arguments of the mount command.
func (v *Volume) MountArgs() []string {
	o := "metadev_path=" + v.Meta
	if v.Slot >= 0 {
		o += fmt.Sprintf(",quorum_slot_nr=%d", v.Slot)
	}
	if v.Options != "" {
		o += "," + v.Options
	}
	return append(append([]string{"mount", "--run-dir=" + v.Run}, v.Flags...), "-o", o, v.Data, v.Mnt)
}

// Mount mounts the volume by the program under test.
func (v *Volume) Mount() *Volume {
	v.T.Helper()
	v.MountWith(Bin)
	return v
}

// MountWith mounts the volume by another program.
func (v *Volume) MountWith(program string) {
	v.T.Helper()
	if out, err := v.ScoutfsOf(program, v.MountArgs()...); err != nil {
		v.T.Fatalf("%s %s: %v\n%s", program, strings.Join(v.MountArgs(), " "), err, out)
	}
}

// Umount unmounts the volume, and waits for its daemon.
func (v *Volume) Umount() {
	v.T.Helper()
	v.Must("umount", "--run-dir="+v.Run, v.Mnt)
}

// Log is the log of all daemons of this mount point.
func (v *Volume) Log() string {
	b, _ := os.ReadFile(v.Run + "/log/" + v.Escaped() + ".log")
	return string(b)
}

// Escaped is the mount point as part of a file name.
func (v *Volume) Escaped() string {
	return strings.ReplaceAll(strings.ReplaceAll(v.Mnt[1:], "_", "__"), "/", "_")
}

// PID is the daemon's process, 0 if there is none.
func (v *Volume) PID() int {
	b, err := os.ReadFile(v.Run + "/mounts/" + v.Escaped() + ".json")
	if err != nil {
		return 0
	}
	var r struct{ PID int }
	if json.Unmarshal(b, &r) != nil || syscall.Kill(r.PID, 0) != nil {
		return 0
	}
	return r.PID
}

// Check fails the test unless the unmounted volume is sound.
func (v *Volume) Check() {
	v.T.Helper()
	out, err := v.Scoutfs("check", "-v", "--no-progress", v.Meta, v.Data)
	if err != nil || foreignOddity.MatchString(out) {
		v.T.Errorf("check: %v\n%s", err, out)
	}
}

// Cleanup ends all mounts of the volume, and checks it.
func (v *Volume) Cleanup() {
	EndAll(append(v.Peers, v))
	if b := make([]byte, 4); formatted(v.Meta, b) && !v.Damaged {
		v.Check()
		v.checkForOriginal()
	}
}

// EndOf waits in the background for a command that was started, and sends its error.
func EndOf(c *exec.Cmd) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	return ended
}

// EndAll unmounts in parallel: the last majority can only leave together.
func EndAll(nodes []*Volume) {
	var wg sync.WaitGroup
	for _, v := range nodes {
		wg.Go(v.End)
	}
	wg.Wait()
}

// End ends the mount by any method that works.
func (v *Volume) End() {
	if pid := v.PID(); pid != 0 {
		if out, err := v.Scoutfs("umount", "--run-dir="+v.Run, v.Mnt); err != nil {
			v.T.Logf("umount at the end: %v %s", err, out)
			_ = syscall.Kill(pid, syscall.SIGKILL)
			// a daemon that waits for its own mount cannot be cut off once that is detached
			_ = syscall.Unmount(v.Mnt, syscall.MNT_FORCE)
		}
	}
	_ = syscall.Unmount(v.Mnt, syscall.MNT_DETACH)
	log := v.Log()
	for line := range strings.Lines(log) {
		if strings.Contains(line, "report this as a bug") {
			v.T.Errorf("the daemon of %s has found a bug: %s", v.Mnt, line)
		}
	}
	if v.T.Failed() {
		v.T.Logf("the log of the daemon of %s:\n%s", v.Mnt, log[max(len(log)-8192, 0):])
	}
}

// formatted reports whether the file has a super block.
func formatted(path string, magic []byte) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.ReadAt(magic, 64<<10+4)
	return err == nil && bytes.Equal(magic, []byte{0x8b, 0x42, 0x3c, 0x10})
}

// Sh runs a script in the mount, after [StrictBash].
func (v *Volume) Sh(script string) string {
	v.T.Helper()
	out, err := v.TrySh(script)
	if err != nil {
		v.T.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// TrySh is [Volume.Sh] for a script that may fail.
func (v *Volume) TrySh(script string) (string, error) {
	return Command(5*time.Minute, "bash", "-c", StrictBash+"cd "+v.Mnt+"; "+script)
}

// PrepareScript starts the shell for a script that has to run while a write of the test waits. A
// new process closes the files that it has inherited, and on old kernels that waits for the write.
func PrepareScript(t *testing.T, script string, args ...string) (run func()) {
	script = "echo; exec >&2; read -r; " + script
	c := exec.CommandContext(t.Context(), "bash", append([]string{"-c", StrictBash + script, "bash"}, args...)...)
	var out bytes.Buffer
	c.Stderr = &out
	proceed, err := c.StdinPipe()
	NoError(t, "pipe", err)
	started, err := c.StdoutPipe()
	if !NoError(t, "pipe", err) || !NoError(t, "start", c.Start()) {
		t.FailNow()
	}
	_, err = started.Read(make([]byte, 1))
	NoError(t, "wait for the shell", err)
	return func() {
		fmt.Fprintln(proceed)
		if err := c.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", script, err, &out)
		}
	}
}

// Prints runs a script on the host of v, which must succeed and print want.
func (v *Volume) Prints(want, script string) {
	v.T.Helper()
	out, err := RunIn(v.Enter, script)
	if err != nil || strings.TrimSpace(out) != want {
		v.T.Errorf("%s: %v\n%s\nwant %q", script, err, out, want)
	}
}

// Refuses runs a script on the host of v, which must fail with the words in its output.
func (v *Volume) Refuses(script string, words ...string) {
	v.T.Helper()
	out, err := RunIn(v.Enter, script)
	out, _, _ = strings.Cut(out, failureMark) // The failed command itself may contain the words.
	if err == nil || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
		v.T.Errorf("%s: %v\n%s\nwant a failure with %q", script, err, out, words)
	}
}

// CreateEmpty makes an empty file.
func CreateEmpty(path string) error { return os.WriteFile(path, nil, 0o644) }

// foreignOddity matches what the checker tolerates only because the original writes it.
var foreignOddity = regexp.MustCompile(`oddity: rule (8|29|33|40): `)

// checkForOriginal checks what the original assumes of the files of an unmounted volume.
func (v *Volume) checkForOriginal() {
	var devices [2]block.Device
	for i, path := range []string{v.Meta, v.Data} {
		dev, err := block.Open(path, block.OpenOptions{ReadOnly: true, NoRing: true})
		if !NoError(v.T, "open", err) {
			return
		}
		defer dev.Close()
		devices[i] = dev
	}
	if v.mayHaveLostWrites(devices[0]) {
		devices[1] = nil
	}
	NoError(v.T, "the original would misread the volume", testvolume.FitsOriginal(devices[0], devices[1]))
}

var lostWrites = regexp.MustCompile(`mount is reclaimed|forced unmount|request failed with EIO`)

// mayHaveLostWrites reports whether a mount has died, or a call has failed on a device.
func (v *Volume) mayHaveLostWrites(meta block.Device) bool {
	log := v.Log()
	for _, peer := range v.Peers {
		log += peer.Log()
	}
	super, err := block.ReadSuper(meta)
	mounts := strings.Count(log, "msg=mounted ")
	return err != nil || super.MountedClients.Height != 0 || lostWrites.MatchString(log) ||
		mounts == 0 || mounts != strings.Count(log, "msg=unmounted ")
}

const ComeAndGo = `head -c 1M /dev/zero | tr '\0' x > kept
	dd if=/dev/zero of=gone bs=1M count=8 conv=fsync status=none; truncate -s 0 gone; sync gone`

const KeptIsIntact = `test "$(dd if=kept bs=1M iflag=direct status=none | tr -dc x | wc -c)" = 1048576`
