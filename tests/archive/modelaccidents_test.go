// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// modelAccidents begin with a complete backup, and leave the site running.
var modelAccidents = map[string]func(*modelSite){
	"maintenance":     (*modelSite).maintain,
	"kills":           (*modelSite).killProcesses,
	"crash":           (*modelSite).crash,
	"lost-objects":    (*modelSite).loseObjects,
	"absent-server":   (*modelSite).loseServer,
	"refusing-bucket": (*modelSite).readBesideRefusals,
	"rollback":        (*modelSite).rollBack,
	"stale-clone":     (*modelSite).runStaleClone,
	"fresh-clone":     (*modelSite).runFreshClone,
	"lost-volume":     (*modelSite).loseVolume,
	"stale-take-over": (*modelSite).takeOverLate,
	"rot":             (*modelSite).rotAndWrite,
	"restless":        (*modelSite).rotWithoutRest,
	"zeroed-device":   (*modelSite).zeroDataDevice,
	"busy-file":       (*modelSite).copyBusyFiles,
	"rot-and-change":  (*modelSite).rotCopyOfChangedFile,
	"other-release":   (*modelSite).releaseByScript,
	"emptied-state":   (*modelSite).emptyStateDirectory,
	"rehearsal":       (*modelSite).rehearseWithRot,
	"sole-copy":       (*modelSite).rotSoleCopy,
	"bare-policy":     (*modelSite).useBarePolicy,
	"open-undelete":   (*modelSite).undeleteIntoOpenDirectory,
}

func (s *modelSite) maintain() {
	s.workBeside(func() { s.try(s.anyMount(), "run --now", "release", "repack", "verify", "drill") })
}

// anyMoment chooses when a process is killed.
func (s *modelSite) anyMoment() {
	time.Sleep(time.Duration(s.rng.IntN(16<<s.rng.IntN(7))) * time.Millisecond)
}

func (s *modelSite) killProcesses() {
	s.workBeside(func() {
		for _, args := range []string{"run --now", "dump", "repack", "release", "stage", "run --now", "repack"} {
			c := s.spawn(s.anyMount(), args)
			s.anyMoment()
			signalAndWait(syscall.SIGKILL, c)
			s.killAgents()
			s.startAgents()
		}
	})
}

// crash kills both daemons during a backup and a repack. The users have synced their files.
func (s *modelSite) crash() {
	s.work()
	for _, v := range s.live {
		v.Sh("sync .")
	}
	backup, repack := s.spawn(s.anyMount(), "run --now"), s.spawn(s.anyMount(), "repack")
	s.anyMoment()
	for _, v := range s.live {
		pid := v.PID()
		if pid == 0 {
			s.t.Fatalf("the daemon of %s has died", v.Mnt)
		}
		s.require(syscall.Kill(pid, syscall.SIGKILL))
	}
	signalAndWait(syscall.SIGKILL, backup, repack)
	s.killAgents()
	for _, v := range s.live {
		testenv.Await(s.t, "the daemon exits", func() bool { return v.PID() == 0 })
		s.require(syscall.Unmount(v.Mnt, syscall.MNT_DETACH))
	}
	s.start()
}

// loseObjects removes or cuts about a third of what one destination has.
func (s *modelSite) loseObjects() {
	top := s.dir + []string{"/nas/", "/s3/bucket/"}[s.rng.IntN(2)]
	for _, pattern := range []string{"objects/*/*", "segments/*", "meta/dumps/*"} {
		paths, err := filepath.Glob(top + pattern)
		if err != nil || paths == nil && pattern != "segments/*" {
			s.t.Fatalf("there is no %s%s: %v", top, pattern, err)
		}
		for i, path := range paths {
			switch choice := s.rng.IntN(6); {
			case i == 0 || choice == 0:
				s.require(os.Remove(path))
			case choice == 1:
				s.require(os.Truncate(path, 100))
			}
		}
	}
	s.work()
}

func (s *modelSite) loseServer() {
	s.workBeside(func() {
		backup := s.spawn(s.anyMount(), "run --now")
		s.anyMoment()
		s.stopServer()
		if s.try(s.anyMount(), "dump") || s.findings() == "" {
			s.t.Error("a dump succeeds or health is green, although the server is absent")
		}
		s.try(s.anyMount(), "repack")
		s.stopServer = startGateway(s.t, s.dir+"/s3", s.server)
		_ = backup.Wait()
	})
}

func (s *modelSite) cloneUsers() (users []modelUser) {
	for _, u := range s.users {
		users = append(users, u.clone())
	}
	return users
}

// snapshot copies both devices of the stopped site. It returns a function that stops the site,
// and starts it with the other pair of devices and with the model of that pair.
func (s *modelSite) snapshot() (exchange func()) {
	onDevices := func(script string) {
		s.stop()
		if out, err := BashIn(filepath.Dir(s.live[0].Meta), "for d in meta data; do "+script+"; done"); err != nil {
			s.t.Fatal(err, out)
		}
		s.start()
	}
	onDevices("cp --sparse=always $d $d.other")
	other := s.cloneUsers()
	return func() {
		onDevices("mv $d $d.tmp; mv $d.other $d; mv $d.tmp $d.other")
		s.users, other = other, s.users
	}
}

// abandon archives some work, and calls goBack, which returns to an earlier state of the volume.
// A file of that work must then be within the reach of undelete.
func (s *modelSite) abandon(goBack func()) {
	for range 2 {
		s.work()
		s.live[0].Sh("echo later > abandoned")
		s.backUp()
	}
	goBack()
	s.work()
	s.require(s.judge())
	Archiver{Volume: s.live[0]}.Do("A undelete abandoned; says later cat abandoned; rm abandoned")
}

func (s *modelSite) rollBack() {
	exchange := s.snapshot()
	s.abandon(func() {
		exchange()
		s.mayDiverge = true
	})
}

// runStaleClone empties and repacks an old copy of the devices, while all real files are released.
func (s *modelSite) runStaleClone() {
	exchange := s.snapshot()
	s.work()
	s.backUp()
	s.require(s.archive(s.anyMount(), "release"))
	exchange()
	s.live[0].Sh("rm -r home*; echo clone > clone")
	s.try(s.anyMount(), "run --now", "dump", "repack", "repack")
	exchange()
}

// runFreshClone lets a copy of the devices write first. Nothing tells it from the real volume.
func (s *modelSite) runFreshClone() {
	exchange := s.snapshot()
	exchange()
	s.work()
	s.try(s.anyMount(), "run --now")
	exchange()
	s.mayDiverge = true
	s.work()
}

// useSpare moves the site to the spare volume, which is mounted.
func (s *modelSite) useSpare() {
	s.stop()
	s.spare[0].Umount()
	s.live, s.spare = s.spare, s.live
	s.start()
}

// loseVolume restores into a new volume, while the old one still runs and tries to repack.
func (s *modelSite) loseVolume() {
	s.require(s.restore("--from", s.destinations[0], "--from", s.destinations[1]))
	s.live[0].Sh("rm -r home*")
	s.try(s.anyMount(), "dump", "repack")
	s.useSpare()
	s.work()
}

// takeOverLate gives the destinations to an old trial restore.
func (s *modelSite) takeOverLate() {
	s.require(s.restore("--read-only", "--from", s.destinations[0], "--from", s.destinations[1]))
	then := s.cloneUsers()
	s.abandon(func() {
		s.useSpare()
		s.users = then
		if s.try(s.anyMount(), "init --take-over") {
			s.t.Fatal("a take-over gives up newer files without --abandon")
		}
		s.takeOver()
	})
}
