// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// project is a repository with the scripts of this one, and a committed file of tests.
type project struct {
	t   *testing.T
	dir string
}

const committedTests = `package p

import ("runtime"; "testing"; "time")

var _, _ = runtime.GOOS, time.Second

func TestKept(t *testing.T) {
	t.Log("kept")
}

func TestShort(t *testing.T) { t.Log("short") }

func TestEdited(t *testing.T) {
	t.Log("before")
}
`

func newProject(t *testing.T) project {
	p := project{t, t.TempDir()}
	if err := os.CopyFS(filepath.Join(p.dir, "scripts"), os.DirFS(filepath.Join(root, "scripts"))); err != nil {
		t.Fatal(err)
	}
	p.write("go.mod", "module m\n\ngo 1.27\n")
	p.write("p/a_test.go", committedTests)
	p.must("git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm first")
	return p
}

func (p project) write(name, text string) {
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

func (p project) run(script string) (string, error) {
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), "BASE=HEAD", "GIT_CONFIG_GLOBAL=/dev/null")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p project) must(script string) string {
	out, err := p.run(script)
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

func TestChangedTests(t *testing.T) {
	p := newProject(t)
	const list = "scripts/ci/changed-files | scripts/ci/changed-tests"
	if got := p.must("git mv p/a_test.go p/b_test.go; " + list); got != "" {
		t.Errorf("after a move, the changed tests are %q", got)
	}
	p.write("p/b_test.go", strings.Replace(committedTests, "before", "after", 1))
	p.write("q/r/new_test.go", "package r\n\nfunc TestNew(t *testing.T) {}\n\nfunc TestMain(m *testing.M) {}\n")
	if got := p.must(list); got != "p TestEdited\nq/r TestNew\n" {
		t.Errorf("the changed tests are %q", got)
	}
	if got := p.must("rm -r p; " + list); got != "q/r TestNew\n" {
		t.Errorf("after the removal of a package, the changed tests are %q", got)
	}
}

// The repetition finds a test that needs one thread, and one that needs its timers to be on time.
func TestRepetitionFindsFlakyTests(t *testing.T) {
	testenv.Slow(t)
	p := newProject(t)
	p.write("p/a_test.go", committedTests+`
func TestThreads(t *testing.T) { if runtime.GOMAXPROCS(0) == 4 { t.Fail() } }

func TestTimer(t *testing.T) {
	for range 100 {
		began := time.Now()
		time.Sleep(10 * time.Millisecond)
		if time.Since(began) > 250*time.Millisecond { t.FailNow() }
	}
}
`)
	if out := p.must("REPEAT_SECONDS=0 scripts/ci/repeat-tests p TestKept TestShort"); !strings.HasPrefix(out, "ok") {
		t.Errorf("sound tests give %q", out)
	}
	const partly = "NOT REPEATED, because a build without tags lacks them: TestTagged in p\n" +
		"ok, 1 times with stalls: TestKept in p\n"
	if out := p.must("REPEAT_SECONDS=0 scripts/ci/repeat-tests p TestKept TestTagged"); out != partly {
		t.Errorf("beside a test that is not built, the script says %q", out)
	}
	for _, name := range []string{"TestThreads", "TestTimer"} {
		out, err := p.run("scripts/ci/repeat-tests p TestKept " + name)
		if err == nil || !strings.Contains(out, "--- FAIL: "+name) {
			t.Errorf("%s gives %q: %v", name, out, err)
		}
	}
}
