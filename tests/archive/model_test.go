// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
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

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestArchiveModel judges the archiver from outside, with only commands and ordinary calls. See
// doc/design/testing.md#the-archiver.
func TestArchiveModel(t *testing.T) {
	GatewayProgram(t)
	for _, seed := range testenv.Seeds(t, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newModelSite(t, seed)
			names := slices.Sorted(maps.Keys(modelAccidents))
			s.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
			if chosen := os.Getenv("ACCIDENTS"); chosen != "" {
				names = strings.Fields(chosen)
			}
			for _, name := range names {
				if modelAccidents[name] == nil {
					t.Fatalf("ACCIDENTS has %q: choose among %q", name, slices.Sorted(maps.Keys(modelAccidents)))
				}
				t.Log("accident:", name)
				s.require(s.round(modelAccidents[name]))
			}
		})
	}
}

// TestArchiveModelFindsPlantedFault uses a program whose dump only claims to succeed.
func TestArchiveModelFindsPlantedFault(t *testing.T) {
	s := newModelSite(t, testenv.Seed(t))
	name := s.users[0].freshName() // only a dump records that a file has lost its last name
	s.require(s.users[0].write(s.live[0].Mnt, name, 1))
	s.require(s.judge())
	s.program = filepath.Join(s.dir, "faulty")
	script := "#!/bin/sh\n[ $2 = dump ] || exec " + Bin + ` "$@"`
	s.require(os.WriteFile(s.program, []byte(script), 0o700))
	s.require(s.users[0].move(s.live[0].Mnt, name, ""))
	if err := s.judge(); !errors.Is(err, errNotModel) {
		t.Errorf("the fault is not found: %v", err)
	}
}

// modelSite is a volume with two mounts and their agents, two destinations, and a spare volume.
type modelSite struct {
	t            *testing.T
	rng          *rand.Rand
	dir          string
	program      string // runs the administrator's commands
	live, spare  []*Volume
	agents       [2]*exec.Cmd
	server       string
	stopServer   func()
	destinations []string
	pasts        []string // a mounted archive for each destination, which stays up
	key          []string // the options that name the saved key
	users        []modelUser
	// mayDiverge is set while a destination may have what the live volume has not written.
	mayDiverge bool
	mayHeal    bool // the data device was damaged in this round
}

func newModelSite(t *testing.T, seed uint64) *modelSite {
	s := &modelSite{t: t, rng: rand.New(rand.NewPCG(seed, 0)), dir: OpenDir(t), program: Bin}
	s.server = fmt.Sprint("127.0.0.1:", FreePort(t))
	s.stopServer = startGateway(t, s.dir+"/s3", s.server)
	s.destinations = []string{s.dir + "/nas", "s3://bucket?endpoint=http://" + s.server}
	s.require(os.Mkdir(s.destinations[0], 0o700))
	s.live = newModelVolume(t)
	s.spare = newModelVolume(t)
	setUp := "A init --to " + s.destinations[0] + " --to '" + s.destinations[1] + "' ."
	if seed%2 == 1 {
		s.key = []string{"--key", s.dir + "/key"}
		setUp += " --compress --encrypt --save-key " + s.key[1]
	}
	Archiver{Volume: s.live[0].Mount()}.Do(setUp + `
		setting wait '"0"'; setting min_age '"0"'; setting keep_deleted '"0"'; setting size '"1M"'
		sed -i 's/"4m"/"0"/g; s/^# segment_size.*/segment_size = "256K"/' $policy`)
	for i := range uint64(2) {
		u := modelUser{rand.New(rand.NewPCG(seed, i+1)), fmt.Sprint("home", i), make(map[string]*modelInode)}
		s.require(u.mkdir(s.live[0].Mnt, u.home))
		s.users = append(s.users, u)
	}
	s.live[0].Umount()
	t.Cleanup(func() {
		s.killAgents()
		if log, _ := os.ReadFile(s.dir + "/log"); t.Failed() {
			t.Logf("the log of the agents:\n%s", log[max(len(log)-4096, 0):])
		}
	})
	s.start()
	s.work()
	s.backUp()
	s.mountPasts()
	return s
}

func (s *modelSite) mountPasts() {
	for _, from := range s.destinations {
		dir := OpenDir(s.t)
		server := s.spawn(dir, "mount --foreground --from "+from+" "+strings.Join(s.key, " "))
		s.t.Cleanup(func() {
			_ = syscall.Unmount(dir, syscall.MNT_DETACH)
			signalAndWait(syscall.SIGKILL, server)
		})
		testenv.Await(s.t, "the archive is mounted", func() bool {
			_, err := os.Stat(dir + "/latest")
			return err == nil
		})
		s.pasts = append(s.pasts, dir)
	}
}

// judgePasts demands that each mounted archive shows the model for the present time.
func (s *modelSite) judgePasts() error {
	now := time.Now().Format(time.RFC3339Nano)
	for i, dir := range s.pasts {
		if err := compareWithModel(filepath.Join(dir, now), s.users); err != nil {
			return fmt.Errorf("health is green, but in the mounted archive of %s: %w", s.destinations[i], err)
		}
		s.t.Log("  the mounted archive equals the model:", s.destinations[i])
	}
	return nil
}

func newModelVolume(t *testing.T) []*Volume {
	v := NewVolume(t)
	peer := &Volume{T: t, Meta: v.Meta, Data: v.Data, Mnt: OpenDir(t), Slot: -1, Run: RunDir}
	t.Cleanup(peer.End)
	return []*Volume{v, peer}
}

func (s *modelSite) require(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// archive runs a command on a path.
func (s *modelSite) archive(path string, args ...string) error {
	defer s.keepCommitting()()
	out, err := Command(Limit, s.program, slices.Concat([]string{"archive"}, args, []string{path})...)
	if err != nil {
		return fmt.Errorf("archive %s: %w\n%s", strings.Join(args, " "), err, out[max(len(out)-1500, 0):])
	}
	return nil
}

// keepCommitting spares a command its waits of up to 10 s for the commits of the other mount.
func (s *modelSite) keepCommitting() (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second / 2):
				_, _ = Command(Limit, "sync", s.live[0].Mnt, s.live[1].Mnt)
			}
		}
	}()
	return func() { done <- struct{}{} }
}

// anyMount returns one of the live mount points.
func (s *modelSite) anyMount() string { return s.live[s.rng.IntN(len(s.live))].Mnt }

// try runs commands that may fail, and reports whether all have succeeded.
func (s *modelSite) try(mnt string, commands ...string) bool {
	ok := true
	for _, c := range commands {
		if err := s.archive(mnt, strings.Fields(c)...); err != nil {
			lines := strings.Split(strings.TrimSpace(err.Error()), "\n")
			s.t.Logf("  %s: %.400s", c, lines[len(lines)-1])
			ok = false
		}
	}
	return ok
}

// spawn starts a command in the background.
func (s *modelSite) spawn(mnt, args string) *exec.Cmd {
	log, err := os.OpenFile(s.dir+"/log", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	s.require(err)
	defer log.Close()
	c := exec.CommandContext(s.t.Context(), Bin, append(strings.Fields("archive "+args), mnt)...)
	c.Stderr = log
	s.require(c.Start())
	return c
}

func (s *modelSite) startAgents() {
	for i, v := range s.live {
		s.agents[i] = s.spawn(v.Mnt, "run")
	}
}

func (s *modelSite) killAgents() { signalAndWait(syscall.SIGKILL, s.agents[:]...) }

func signalAndWait(signal syscall.Signal, list ...*exec.Cmd) {
	for _, c := range list {
		if c != nil && c.Process.Signal(signal) == nil {
			_ = c.Wait()
		}
	}
}

func (s *modelSite) start() {
	MountAll(s.live)
	s.startAgents()
}

func (s *modelSite) stop() {
	signalAndWait(syscall.SIGTERM, s.agents[:]...)
	s.live[1].Umount()
	s.live[0].Umount()
}

func (s *modelSite) work() { s.workBeside(func() {}) }

// workBeside lets all users work on both mounts while fn runs.
func (s *modelSite) workBeside(fn func()) {
	var wg sync.WaitGroup
	errs := make([]error, len(s.users))
	for i, u := range s.users {
		wg.Go(func() {
			for n := 0; n < 30 && errs[i] == nil; n++ {
				errs[i] = u.step(s.live[u.rng.IntN(len(s.live))].Mnt)
				time.Sleep(30 * time.Millisecond) // the work should overlap that of the archiver
			}
		})
	}
	fn()
	Within(s.t, s.live, Limit, wg.Wait)
	s.require(errors.Join(errs...))
}

// round lets an accident happen to a volume with released files, and judges the archive.
func (s *modelSite) round(accident func(*modelSite)) error {
	s.require(s.archive(filepath.Join(s.anyMount(), s.users[s.rng.IntN(len(s.users))].home), "release"))
	s.mayHeal = false
	accident(s)
	if err := s.judge(); err != nil {
		return err
	}
	s.require(s.archive(s.anyMount(), "repack"))
	var err error
	Within(s.t, s.live, Limit, func() { err = compareWithModel(s.anyMount(), s.users) })
	return err
}

// findings returns what health says of the archive, and all that is critical.
func (s *modelSite) findings() (text string) {
	for _, v := range s.live {
		out, err := v.Scoutfs("health", v.Mnt)
		exit, _ := errors.AsType[*exec.ExitError](err)
		if err != nil && (exit == nil || exit.ExitCode() != 1 || strings.Contains(out, "warning archive_")) {
			text += fmt.Sprintln(err, out)
		}
	}
	return text
}

// takeOver also waits until the agents have noticed it. They look each five seconds.
func (s *modelSite) takeOver() {
	s.require(s.archive(s.anyMount(), "init", "--take-over", "--abandon"))
	if !testenv.Until(30*time.Second, func() bool { return !strings.Contains(s.findings(), "--take-over") }) {
		s.t.Fatalf("health still asks for a take-over:\n%s", s.findings())
	}
}

var failedTask = regexp.MustCompile(`the task (\w+) has failed`)

// backUp makes a backup, and does what health advises until that is green.
func (s *modelSite) backUp() {
	var findings string
	isGreen := testenv.Until(Limit, func() bool {
		ok := s.try(s.anyMount(), "run --now", "dump")
		findings = s.findings()
		if strings.Contains(findings, "--take-over") {
			if !s.mayDiverge {
				s.t.Fatalf("health asks for a take-over without a reason:\n%s", findings)
			}
			s.mayDiverge = false
			s.takeOver()
		} else if strings.Contains(findings, "archive_file_healed") && s.mayHeal {
			s.live[0].Sh("rm -rf lost+found .scoutfs-archive/lost+found")
		} else if m := failedTask.FindStringSubmatch(findings); m != nil {
			s.try(s.anyMount(), m[1])
		}
		return ok && findings == ""
	})
	if !isGreen {
		s.t.Fatalf("no backup succeeds with green health:\n%s", findings)
	}
	s.mayDiverge = false
}

// restore formats and mounts the spare volume, and restores into it.
func (s *modelSite) restore(args ...string) error {
	v := s.spare[0]
	v.Must("mkfs", "-f", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	return s.archive(v.Mount().Mnt, slices.Concat([]string{"restore"}, s.key, args)...)
}

// judge demands that each destination alone gives the model, once health is green.
func (s *modelSite) judge() error {
	s.backUp()
	if err := s.judgePasts(); err != nil { // the second comparison must not use these listings
		return err
	}
	mnt := s.anyMount()
	for _, u := range s.users { // only the objects will know these files
		s.require(u.write(mnt, u.freshName(), 0))
	}
	s.require(s.archive(mnt, "run", "--now"))
	for i, from := range s.destinations {
		err := s.restore("--read-only", "--from", from)
		if err == nil { // the judge does not rely on the rule that a rehearsal reads no other destination
			Archiver{Volume: s.spare[0]}.Do(fmt.Sprintf(`sed -i 's|^\(copy%d = \)".*|\1"%s"|' $policy
				refuses 'copy%[1]d cannot be used' A check .`, 2-i, s.dir+"/absent"))
			err = s.archive(s.spare[0].Mnt, "stage")
		}
		if err == nil {
			Within(s.t, s.spare[:1], Limit, func() { err = compareWithModel(s.spare[0].Mnt, s.users) })
		}
		if err != nil {
			return fmt.Errorf("health is green, but in a restore from %s: %w", from, err)
		}
		s.spare[0].Umount()
	}
	return s.judgePasts()
}
