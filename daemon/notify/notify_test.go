// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

// site has a host whose findings a test sets, and a mailbox.
type site struct {
	*Notifier
	t       *testing.T
	reports []Report // of the next checks; the last one stays
	failure error
	sent    []Message
}

func newSite(t *testing.T) *site {
	s := &site{t: t, reports: []Report{{}}}
	s.Notifier = &Notifier{Host: "node1", StateFile: filepath.Join(t.TempDir(), "sub", "state")}
	s.Check = func(context.Context) Report {
		r := s.reports[0]
		if len(s.reports) > 1 {
			s.reports = s.reports[1:]
		}
		return r
	}
	s.Send = func(_ context.Context, m Message) error {
		if s.failure == nil {
			s.sent = append(s.sent, m)
		}
		return s.failure
	}
	return s
}

func report(codes ...string) (r Report) {
	for _, code := range codes {
		f := Finding{Code: code, Severity: "critical", Dir: "/mnt", Message: time.Now().String(), Command: "help"}
		if code == "space_low" || code == "archive_unchecked" {
			f.Severity = "warning"
		}
		r.Findings = append(r.Findings, f)
	}
	return r
}

// expect runs the notifier once, and compares the subjects of its messages.
func (s *site) expect(reports []Report, subjects ...string) {
	s.t.Helper()
	s.reports = reports
	s.sent = nil
	if err := s.Run(s.t.Context()); !errors.Is(err, s.failure) {
		s.t.Fatalf("the run returns %v", err)
	}
	var got []string
	for _, m := range s.sent {
		got = append(got, strings.TrimPrefix(m.Subject, "ScoutFS "))
	}
	if !slices.Equal(got, subjects) {
		s.t.Fatalf("the messages are %q, want %q", got, subjects)
	}
}

func steady(codes ...string) []Report { return []Report{report(codes...)} }

func TestChangesAndReminders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.expect(steady())
		s.expect([]Report{report("no_leader"), report()}) // an election
		s.expect(steady("space_low"), "WARNING on node1: new space_low")
		time.Sleep(48 * time.Hour)
		s.expect(steady("space_low"))
		s.expect([]Report{report(), report("space_low", "no_leader")})
		s.expect(steady("no_leader", "space_low"), "CRITICAL on node1: new no_leader; still space_low")
		time.Sleep(23 * time.Hour)
		s.expect(steady("no_leader", "space_low"))
		time.Sleep(time.Hour)
		s.expect(steady("no_leader", "space_low"), "CRITICAL on node1: still no_leader, space_low")
		s.expect(steady("no_leader", "space_low"))
		s.expect(steady(), "OK on node1: gone no_leader, space_low")
	})
}

func TestHiddenFindingHasNotGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.expect(steady("archive_damaged"), "CRITICAL on node1: new archive_damaged")
		s.expect(steady("archive_unchecked"), "CRITICAL on node1: new archive_unchecked; still archive_damaged")
		s.expect(steady("archive_damaged"), "CRITICAL on node1: gone archive_unchecked; still archive_damaged")
		s.expect(steady("dead_mount"), "CRITICAL on node1: new dead_mount; still archive_damaged")
		s.expect([]Report{{Error: "no answer"}},
			"CRITICAL on node1: new health_unknown; still dead_mount, archive_damaged")
		s.expect(steady(), "OK on node1: gone health_unknown, dead_mount, archive_damaged")
	})
}

func TestFailedMessagesAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.failure = errors.New("no route to the mail server")
		s.expect(steady("no_leader"))
		s.expect(steady())
		s.failure = nil
		s.expect(steady(), "CRITICAL on node1: new no_leader", "OK on node1: gone no_leader")
		s.expect(steady())
	})
}

func TestBadStateLosesNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.expect(steady("no_leader"), "CRITICAL on node1: new no_leader")
		if err := os.WriteFile(s.StateFile, []byte(`{"known":[`), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.Run(t.Context()); err == nil || len(s.sent) != 2 {
			t.Fatalf("with a torn file: %v, and %d messages", err, len(s.sent))
		}
		s.expect(steady("no_leader"))
		s.StateFile = filepath.Join(s.StateFile, "below a file")
		if err := s.Run(t.Context()); err == nil || len(s.sent) != 1 {
			t.Fatalf("without a directory: %v, and %d messages", err, len(s.sent))
		}
	})
}

func TestProgramGetsText(t *testing.T) {
	dir := t.TempDir()
	p := Program(filepath.Join(dir, "notify"))
	if err := p.Check(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing program: %v", err)
	}
	const script = `#!/bin/sh
{ echo "$SCOUTFS_STATUS $1"; cat; } >"$0.out"
[ ! -e "$0.down" ] || { echo refused; exit 7; }
`
	if err := os.WriteFile(string(p), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	hostile := Finding{Code: "archive_damaged", Severity: "critical", Dir: "/mnt/\n~!id", Message: "$(id)\n.\n\x1b[2J"}
	m := compose("node1", nil, []Finding{hostile})
	if err := p.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	got, _ := os.ReadFile(string(p) + ".out")
	if string(got) != "critical "+m.Subject+"\n"+m.Body {
		t.Errorf("the program got %q", got)
	}
	for _, escape := range []string{"\n~", "\n.\n", "\x1b"} {
		if strings.Contains(m.Body, escape) {
			t.Errorf("the body has %q: %s", escape, m.Body)
		}
	}
	if err := os.WriteFile(string(p)+".down", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.Send(t.Context(), m); err == nil || !strings.Contains(err.Error(), `"refused": exit status 7`) {
		t.Errorf("a program that fails: %v", err)
	}
}

func about(code string, subjects ...string) []Report {
	var r Report
	for _, subject := range subjects {
		f := report(code).Findings[0]
		f.Subject, f.Message = subject, subject+" fails"
		r.Findings = append(r.Findings, f)
	}
	return []Report{r}
}

func TestEachSubjectGivesMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.expect(about("space_low", "data"), "WARNING on node1: new space_low")
		s.expect(about("space_low", "data", "metadata"), "WARNING on node1: new space_low; still space_low")
		if !strings.Contains(s.sent[0].Body, "new: warning space_low /mnt\n  metadata fails") {
			t.Errorf("the body is %s", s.sent[0].Body)
		}
		s.expect(about("space_low", "metadata", "data"))
	})
}

func TestMessagesAreShort(t *testing.T) {
	var all []Finding
	for i := range 300 {
		all = append(all, Finding{Code: fmt.Sprint("code_", i/12), Subject: fmt.Sprint(i), Message: "größer"})
	}
	m := compose("node1", nil, all)
	whole := "Delayed: " + m.Subject + "\n" + m.Body
	if len(whole) > 2000 || !utf8.ValidString(whole) || !strings.Contains(whole, "more of code_0") {
		t.Errorf("the message has %d bytes: %s", len(whole), whole)
	}
}

func TestNoMessageHoldsUpAnother(t *testing.T) {
	for _, delay := range []time.Duration{0, programLimit} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.failure = errors.New("refused")
			isRefused := func(m Message) bool { return strings.Contains(m.Subject, "new no_leader") }
			var arrived time.Time
			s.Send = func(_ context.Context, m Message) error {
				if s.failure != nil && isRefused(m) {
					time.Sleep(delay)
					return s.failure
				}
				s.sent, arrived = append(s.sent, m), time.Now()
				return nil
			}
			s.expect(steady("no_leader"))
			start := time.Now()
			s.expect(steady(), "OK on node1: gone no_leader")
			if waited := arrived.Sub(start); waited > confirmAfter+patience {
				t.Errorf("the second message has waited for %v", waited)
			}
			if delay == 0 {
				time.Sleep(remindAfter)
				s.expect(steady())
				s.failure = nil
				s.expect(steady())
				return
			}
			s.failure = nil
			s.expect(steady(), "Delayed: ScoutFS CRITICAL on node1: new no_leader")
		})
	}
}

func writeProgram(t *testing.T, script string) Program {
	p := Program(filepath.Join(t.TempDir(), "notify"))
	if err := os.WriteFile(string(p), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestHangingProgramLeavesNoChild(t *testing.T) {
	p := writeProgram(t, "#!/bin/sh\nsleep 600 >\"$0.pipe\"\nexit\n")
	if err := syscall.Mkfifo(string(p)+".pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- p.Send(ctx, Message{}) }()
	pipe, err := os.Open(string(p) + ".pipe") // returns when the child has opened it too
	cancel()
	if err != nil || <-result == nil {
		t.Fatalf("the pipe gives %v, or the program has succeeded", err)
	}
	defer pipe.Close()
	_ = pipe.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(pipe); err != nil {
		t.Errorf("the child is still there: %v", err)
	}
}

func TestBadFilesAreNamed(t *testing.T) {
	err := writeProgram(t, "#!/bin/sh\r\ntrue\r\n").Send(t.Context(), Message{})
	if err == nil || !strings.Contains(err.Error(), "CRLF") {
		t.Errorf("a script with CRLF gives %v", err)
	}
	s := newSite(t)
	s.StateFile = filepath.Join(t.TempDir(), "endless")
	if err := os.Symlink("/dev/zero", s.StateFile); err != nil {
		t.Fatal(err)
	}
	if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "no regular file") {
		t.Errorf("an endless state gives %v", err)
	}
}
