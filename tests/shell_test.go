// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"
)

// failureMark begins the line by which a script names its failed command.
const failureMark = "FAILED: "

// strictBash begins each script that checks something. The script fails if a command fails, also
// in a pipeline. Bash drops the exit code of $(...) in an argument, of <(...) and of a background
// job, so a failing subshell sends a signal to the script.
//
// Bash ignores failures inside a condition. A function that is passed to one of these helpers runs
// as a condition, and so must join its steps with &&. The helpers turn tracing off, because the
// trace of a command would count as its output.
//
//	has PATTERN TEXT            a line of the text matches
//	says PATTERN COMMAND...     the command succeeds, and a line of its output matches
//	lacks PATTERN COMMAND...    the command succeeds, and no line matches
//	refuses PATTERN COMMAND...  the command exists and fails, and a line matches
//	alike FILE FILE             the files have the same lines, and are not empty
const strictBash = `set -Eeuo pipefail; shopt -s inherit_errexit
trap 'exit 1' USR1
trap 'echo "` + failureMark + `$BASH_COMMAND" >&2; [ $BASHPID = $$ ] || kill -USR1 $$' ERR
has() { grep -aqE -- "$1" <<<"$2" || { echo "no '$1' in: $2"; return 1; }; }
says() {
	local - out
	set +x
	out=$("${@:2}" 2>&1) || { echo "${*:2}: $out"; return 1; }
	has "$1" "$out"
}
lacks() {
	local - out code=0
	set +x
	out=$("${@:2}" 2>&1) || { echo "${*:2}: $out"; return 1; }
	grep -aE -- "$1" <<<"$out" || code=$?
	[ $code = 1 ] || { echo "${*:2} must not print '$1'"; return 1; }
}
refuses() {
	local - out code=0
	set +x
	out=$("${@:2}" 2>&1) || code=$?
	case $code in 0 | 127) echo "${*:2} exits with $code: $out"; return 1 ;; esac
	has "$1" "$out"
}
alike() { grep -a '' "$1" | diff -a - "$2"; }
`

// bashIn runs a script in a directory, after [strictBash].
func bashIn(dir, script string) (string, error) {
	return command(limit*slowness, "bash", "-c", strictBash+"cd "+dir+"\n"+script)
}

// expectVerdicts runs each script after a prelude. The map says whether the script must pass.
func expectVerdicts(t *testing.T, prelude string, scripts map[string]bool) {
	t.Helper()
	for script, passes := range scripts {
		out, err := bashIn(t.TempDir(), prelude+script+"\necho finished")
		if (err == nil) != passes || strings.Contains(out, failureMark) == passes {
			t.Errorf("%s: %v, but passing should be %v\n%s", script, err, passes, out)
		}
	}
}

func TestShellChecksCanFail(t *testing.T) {
	expectVerdicts(t, "", map[string]bool{
		`ls missing | sort`:                  false,
		`test -z "$(ls missing)"`:            false,
		`x=$(ls missing; echo a)`:            false,
		`for x in $(ls missing); do :; done`: false,
		`diff <(ls missing) <(ls missing)`:   false,
		`(ls missing; echo a) & wait`:        false,
		`test -z "$(ls missing || true)"`:    true,
		`if [ "$(ls missing)" ]; then :; fi`: true,
		`says a echo a`:                      true,
		`says a echo b`:                      false,
		`says missing ls missing`:            false,
		`lacks a echo b`:                     true,
		`set -x; says a true a`:              false,
		`lacks a echo a`:                     false,
		`lacks a false`:                      false,
		`lacks '(' echo a`:                   false,
		`refuses missing ls missing`:         true,
		`refuses other ls missing`:           false,
		`refuses a echo a`:                   false,
		`refuses '' no-such-command`:         false,
		`alike <(echo a) <(echo a)`:          true,
		`alike <(echo a) <(echo b)`:          false,
		`alike <(true) <(true)`:              false,
	})
	if out, err := bashIn(t.TempDir(), `diff /dev/null <(ls missing)`); err == nil {
		t.Errorf("a failure inside the last command is lost: %s", out)
	}
}
