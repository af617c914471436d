// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// job is a shell in a session of its own, which reaches the volume as $V.
type job struct {
	t     *testing.T
	pid   int
	input io.Writer
	lines *bufio.Reader
}

func startJob(v *Volume) *job {
	c := exec.Command("bash")
	c.Env = append(os.Environ(), "V="+v.Mnt, "S="+Bin, "LC_ALL=C")
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := c.StdinPipe()
	NoError(v.T, "pipe", err)
	output, err := c.StdoutPipe()
	NoError(v.T, "pipe", err)
	NoError(v.T, "start", c.Start())
	v.T.Cleanup(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		_ = c.Wait()
	})
	return &job{t: v.T, pid: c.Process.Pid, input: input, lines: bufio.NewReader(output)}
}

// try runs a line, and returns its output and whether it has succeeded.
func (j *job) try(line string) (string, bool) {
	fmt.Fprintf(j.input, "{ %s; } </dev/null 2>&1; printf '\\0%%d' $(($? != 0))\n", line)
	out, err := j.lines.ReadString(0)
	NoError(j.t, line, err)
	status, err := j.lines.ReadByte()
	NoError(j.t, line, err)
	return out, status == '0'
}

func (j *job) runs(line string) {
	j.t.Helper()
	if out, ok := j.try(line); !ok {
		j.t.Errorf("%s: %s", line, out)
	}
}

func (j *job) getsEIO(line string) {
	j.t.Helper()
	if out, ok := j.try(line); ok || !strings.Contains(strings.ToLower(out), "input/output error") {
		j.t.Errorf("%s has not failed with EIO: %s", line, out)
	}
}

// crashWithout runs changes, and kills the daemon before it commits them.
func crashWithout(v *Volume, changes func()) {
	for {
		v.Sh("touch fresh; sync .")
		before := v.Counter("txn_commits")
		changes()
		if v.Counter("txn_commits") == before {
			break
		}
	}
	v.Kill()
}

// TestLostJobs: exactly the jobs that a crash has harmed get EIO, until root lets them go on.
func TestLostJobs(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		v.MountWith(program)
		v.Sh("seq 9999 | tee old attributes lock mapped >gone; mkdir -p tree/d")
		reader, synced, unlocked := startJob(v), startJob(v), startJob(v)
		locker, mapper, writer := startJob(v), startJob(v), startJob(v)
		chmodder, remover := startJob(v), startJob(v)
		synced.runs("echo text >$V/synced; sync $V/synced; exec 3>>$V/synced")
		unlocked.runs("exec 3<$V/old; flock 3; flock -u 3")
		locker.runs("exec 3<$V/lock; flock 3")
		mapper.runs("exec 3<>$V/mapped")
		if out, err := v.Upgrade(); err != nil {
			t.Fatalf("upgrade: %v %s", err, out)
		}
		crashWithout(v, func() {
			writer.runs("timeout 60 cp $V/old $V/new") // in a process group of its own
			chmodder.runs("chmod 600 $V/attributes")
			remover.runs("touch $V/gone; rm $V/gone")
			reader.runs("cat $V/old >/dev/null; ls -lR $V")
		})
		out, err := v.ScoutfsOf(program, v.MountArgs()...)
		if err != nil || !strings.Contains(out, "scoutfs lost-jobs") {
			t.Fatalf("mount: %v %s", err, out)
		}

		for _, j := range []*job{reader, synced, unlocked} {
			j.runs("echo $$ >>$V/more; sync $V/more; sync -f $V")
		}
		health, _ := v.Scoutfs("health", "-p", v.Mnt)
		list := v.Must("lost-jobs", "-p", v.Mnt)
		for _, j := range []*job{locker, mapper, writer, chmodder, remover} {
			j.runs("cmp $V/old <(seq 9999)")
			for _, call := range []string{
				"mkdir $V/d", "echo >>$V/old", "rm $V/old", "sync $V/old", "sync $V", "sync -f $V", "$S rm -r $V/tree",
			} {
				j.getsEIO(call)
			}
			name := fmt.Sprintf("session %d (bash %[1]d)", j.pid)
			if !strings.Contains(list, name) || !strings.Contains(health, name) || !strings.Contains(v.Log(), name) {
				t.Errorf("%s is missing in the log, or in\n%s%s", name, list, health)
			}
		}
		v.Sh("test -d tree/d; cmp old <(seq 9999); sync -f .")

		v.Must("lost-jobs", "-p", v.Mnt, "--resume", fmt.Sprint(writer.pid))
		writer.runs("touch $V/resumed; sync $V")
		v.Refuses(fmt.Sprintf("%s lost-jobs --resume %d", Bin, writer.pid), "is no lost job")
		for _, j := range []*job{synced, unlocked} {
			j.runs("exec 3<&-")
		}
		v.Umount()
		v.Mount()
		locker.getsEIO("mkdir $V/d")
		writer.runs("mkdir $V/d")
		v.Must("lost-jobs", "-p", v.Mnt, "--resume", "all")
		locker.runs("rmdir $V/d")
		v.Prints("no job has lost anything", Bin+" lost-jobs")
	})
}

// TestJobsBesideKills kills the daemon at random moments. Each job fails, or has all its files.
func TestJobsBesideKills(t *testing.T) {
	const files = 40
	// The job repeats a call to the dead mount, so that only EIO can end it.
	script := fmt.Sprintf(`
		again() { until out=$("$@" 2>&1); do [[ $out != *Input/output* ]] || exit 1; sleep 0.02; done; }
		for i in $(seq %d); do again sh -c "echo $i | tee $1/$i"; done
		again sync $1`, files)
	v := NewVolume(t).Mount()
	rounds, failed := testenv.Size(100, 5), 0
	for round := range rounds {
		dir := v.On(fmt.Sprint(round))
		v.Sh("mkdir " + dir + "; sync .")
		c := exec.Command("bash", "-c", script, "job", dir)
		c.Env = append(os.Environ(), "LC_ALL=C")
		c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		NoError(t, "start", c.Start())
		reached := fmt.Sprint(dir, "/", 1+rand.IntN(files))
		NoError(t, "progress", Until(func() bool { _, err := os.Stat(reached); return err == nil }))
		time.Sleep(rand.N(5 * time.Millisecond))
		v.Kill()
		v.Mount()
		if c.Wait() != nil {
			failed++
			continue
		}
		for i := 1; i <= files; i++ {
			if got, _ := os.ReadFile(fmt.Sprint(dir, "/", i)); !bytes.Equal(got, fmt.Appendln(nil, i)) {
				t.Fatalf("round %d: the job has succeeded, and its file %d has %q", round, i, got)
			}
		}
	}
	t.Logf("campaign: %d of %d jobs have failed, and the others have all their files", failed, rounds)
}
