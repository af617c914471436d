// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// shellMistakes are the forms of a check that StrictBash in tests/harness/shell.go cannot make
// sound. The expression matches a mistake in one line, unless the exception matches that text too.
var shellMistakes = []struct {
	expression, exception *regexp.Regexp
	advice                string
}{
	{
		regexp.MustCompile(`(^|[;{(]|&&|\b(then|else|do) )\s*! ([^-(]|$)`), nil,
		"set -e ignores a negated command, and any error satisfies it: use refuses or lacks",
	},
	{
		regexp.MustCompile(`&& [^;]*; *\S+`),
		regexp.MustCompile(`^&& (return|exit|exec)\b|\|\||["'];|; *(}|then\b|do\b)`),
		"set -e ignores a failure before &&: use a semicolon",
	},
	{
		regexp.MustCompile(`\S* \| (head\b|grep -\w*q)`), regexp.MustCompile(`^true\)`),
		"a reader that exits early can kill the writer with SIGPIPE: use says, or read all input",
	},
}

// shellAdvice returns the advice for the first mistake in a line, or "" if it finds none.
func shellAdvice(line string) string {
	for _, m := range shellMistakes {
		for _, text := range m.expression.FindAllString(line, -1) {
			if m.exception == nil || !m.exception.MatchString(text) {
				return m.advice
			}
		}
	}
	return ""
}

// TestShellChecks reads all strings of the system tests as scripts.
func TestShellChecks(t *testing.T) {
	lines := 0
	for _, f := range files(t) {
		if !isSystemTest(f) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
				text, _ := strconv.Unquote(lit.Value) // The parser has accepted it.
				for line := range strings.Lines(text) {
					lines++
					if advice := shellAdvice(line); advice != "" {
						t.Errorf("%s:%d: %s\n%s", f.path(), f.fset.Position(lit.Pos()).Line, advice, line)
					}
				}
			}
			return !startsFenceDaemon(n)
		})
	}
	if lines == 0 {
		t.Error("the system tests were not found")
	}
}

// startsFenceDaemon reports whether n is a call whose script is a fence agent, and not a check.
func startsFenceDaemon(n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	return ok && method.Sel.Name == "Fenced"
}

func TestShellAdvice(t *testing.T) {
	for line, isMistake := range map[string]bool{
		"! grep a f":             true,
		"ls | { ! grep -v a; }":  true,
		"cd d && rm f; ls":       true,
		"ls | grep -aq f":        true,
		"ls | head -1":           true,
		"test ! -e f":            false,
		"if ! cat f; then :; fi": false,
		"f() { cd d && ls; }":    false,
		"(yes || true) | head":   false,
	} {
		if advice := shellAdvice(line); (advice != "") != isMistake {
			t.Errorf("%s gets the advice %q", line, advice)
		}
	}
}

// isSystemTest reports whether a file is of the harness or of a package that uses it.
func isSystemTest(f *file) bool {
	return f.dir == "tests/harness" || slices.ContainsFunc(parsed, func(other *file) bool {
		return other.dir == f.dir && other.name == "main_test.go" &&
			slices.Contains(other.imports(), "scoutfs/tests/harness")
	})
}
