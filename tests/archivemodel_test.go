// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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

	"scoutfs/tests/rig/testenv"
)

// TestArchiveModel judges the archiver from outside, with only commands and ordinary calls. See
// doc/design/testing.md#the-archiver.
func TestArchiveModel(t *testing.T) {
	gatewayProgram(t)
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
	s.require(s.users[0].write(s.live[0].mnt, name, 1))
	s.require(s.judge())
	s.program = filepath.Join(s.dir, "faulty")
	script := "#!/bin/sh\n[ $2 = dump ] || exec " + bin + ` "$@"`
	s.require(os.WriteFile(s.program, []byte(script), 0o700))
	s.require(s.users[0].move(s.live[0].mnt, name, ""))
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
	live, spare  []*volume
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
	s := &modelSite{t: t, rng: rand.New(rand.NewPCG(seed, 0)), dir: openDir(t), program: bin}
	s.server = fmt.Sprint("127.0.0.1:", freePort(t))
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
	archiver{s.live[0].mount()}.do(setUp + `
		setting wait '"0"'; setting min_age '"0"'; setting keep_deleted '"0"'; setting size '"1M"'
		sed -i 's/"4m"/"0"/g; s/^# segment_size.*/segment_size = "256K"/' $policy`)
	for i := range uint64(2) {
		u := modelUser{rand.New(rand.NewPCG(seed, i+1)), fmt.Sprint("home", i), make(map[string]*modelInode)}
		s.require(u.mkdir(s.live[0].mnt, u.home))
		s.users = append(s.users, u)
	}
	s.live[0].umount()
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
		dir := openDir(s.t)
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

func newModelVolume(t *testing.T) []*volume {
	v := newVolume(t)
	peer := &volume{t: t, meta: v.meta, data: v.data, mnt: openDir(t), slot: -1, run: runDir}
	t.Cleanup(peer.end)
	return []*volume{v, peer}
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
	out, err := command(limit, s.program, slices.Concat([]string{"archive"}, args, []string{path})...)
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
				_, _ = command(limit, "sync", s.live[0].mnt, s.live[1].mnt)
			}
		}
	}()
	return func() { done <- struct{}{} }
}

// anyMount returns one of the live mount points.
func (s *modelSite) anyMount() string { return s.live[s.rng.IntN(len(s.live))].mnt }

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
	c := exec.CommandContext(s.t.Context(), bin, append(strings.Fields("archive "+args), mnt)...)
	c.Stderr = log
	s.require(c.Start())
	return c
}

func (s *modelSite) startAgents() {
	for i, v := range s.live {
		s.agents[i] = s.spawn(v.mnt, "run")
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
	mountAll(s.live)
	s.startAgents()
}

func (s *modelSite) stop() {
	signalAndWait(syscall.SIGTERM, s.agents[:]...)
	s.live[1].umount()
	s.live[0].umount()
}

func (s *modelSite) work() { s.workBeside(func() {}) }

// workBeside lets all users work on both mounts while fn runs.
func (s *modelSite) workBeside(fn func()) {
	var wg sync.WaitGroup
	errs := make([]error, len(s.users))
	for i, u := range s.users {
		wg.Go(func() {
			for n := 0; n < 30 && errs[i] == nil; n++ {
				errs[i] = u.step(s.live[u.rng.IntN(len(s.live))].mnt)
				time.Sleep(30 * time.Millisecond) // the work should overlap that of the archiver
			}
		})
	}
	fn()
	within(s.t, s.live, limit, wg.Wait)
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
	within(s.t, s.live, limit, func() { err = compareWithModel(s.anyMount(), s.users) })
	return err
}

// findings returns what health says of the archive, and all that is critical.
func (s *modelSite) findings() (text string) {
	for _, v := range s.live {
		out, err := v.scoutfs("health", v.mnt)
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
	isGreen := testenv.Until(limit, func() bool {
		ok := s.try(s.anyMount(), "run --now", "dump")
		findings = s.findings()
		if strings.Contains(findings, "--take-over") {
			if !s.mayDiverge {
				s.t.Fatalf("health asks for a take-over without a reason:\n%s", findings)
			}
			s.mayDiverge = false
			s.takeOver()
		} else if strings.Contains(findings, "archive_file_healed") && s.mayHeal {
			s.live[0].sh("rm -rf lost+found .scoutfs-archive/lost+found")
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
	v.must("mkfs", "-f", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	return s.archive(v.mount().mnt, slices.Concat([]string{"restore"}, s.key, args)...)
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
			archiver{s.spare[0]}.do(fmt.Sprintf(`sed -i 's|^\(copy%d = \)".*|\1"%s"|' $policy
				refuses 'copy%[1]d cannot be used' A check .`, 2-i, s.dir+"/absent"))
			err = s.archive(s.spare[0].mnt, "stage")
		}
		if err == nil {
			within(s.t, s.spare[:1], limit, func() { err = compareWithModel(s.spare[0].mnt, s.users) })
		}
		if err != nil {
			return fmt.Errorf("health is green, but in a restore from %s: %w", from, err)
		}
		s.spare[0].umount()
	}
	return s.judgePasts()
}
