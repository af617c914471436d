// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"strings"
	"testing"
)

// failureMark begins the line by which a script names its failed command.
const failureMark = "FAILED: "

// StrictBash begins each script that checks something. The script fails if a command fails, also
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
const StrictBash = `set -Eeuo pipefail; shopt -s inherit_errexit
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

// BashIn runs a script in a directory, after [StrictBash].
func BashIn(dir, script string) (string, error) {
	return Command(Limit*Slowness, "bash", "-c", StrictBash+"cd "+dir+"\n"+script)
}

// ExpectVerdicts runs each script after a prelude. The map says whether the script must pass.
func ExpectVerdicts(t *testing.T, prelude string, scripts map[string]bool) {
	t.Helper()
	for script, passes := range scripts {
		out, err := BashIn(t.TempDir(), prelude+script+"\necho finished")
		if (err == nil) != passes || strings.Contains(out, failureMark) == passes {
			t.Errorf("%s: %v, but passing should be %v\n%s", script, err, passes, out)
		}
	}
}
