// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package envfile reads the files that systemd's setting EnvironmentFile names.
package envfile

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"scoutfs/base/text"
	"scoutfs/host/hostdir"
)

// Read returns the variables of a file. It fails if another user can change that file.
func Read(path string) (map[string]string, error) {
	b, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return nil, err
	}
	if err := hostdir.Check(filepath.Dir(path), filepath.Base(path)); err != nil {
		return nil, err
	}
	return parse(strings.ReplaceAll(string(b), "\r\n", "\n")), nil
}

// SetMissing sets the variables that this process lacks. If it has a variable of one of the sets,
// it gets no other of that set.
func SetMissing(variables map[string]string, sets [][]string) {
	var own []string
	for _, set := range sets {
		if slices.ContainsFunc(set, isSet) {
			own = append(own, set...)
		}
	}
	for name, value := range variables {
		if !isSet(name) && !slices.Contains(own, name) {
			_ = os.Setenv(name, value) // it fails only for a value with a zero byte
		}
	}
}

func isSet(name string) bool {
	_, ok := os.LookupEnv(name)
	return ok
}

const blanks = " \t"

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// parse ignores what systemd ignores: comments, and lines without a valid name and an equals sign.
func parse(rest string) map[string]string {
	variables := make(map[string]string)
	for rest != "" {
		line, next, _ := strings.Cut(rest, "\n")
		before, _, isAssignment := strings.Cut(line, "=")
		name := strings.Trim(before, blanks)
		if !isAssignment || strings.HasPrefix(name, "#") || strings.HasPrefix(name, ";") {
			rest = next
			continue
		}
		var value string
		value, rest = cutValue(rest[len(before)+1:])
		if variableName.MatchString(name) {
			variables[name] = value
		}
	}
	return variables
}

// cutValue reads any number of quoted parts, and then the rest of the line, in which quotes are
// ordinary characters.
func cutValue(s string) (value, rest string) {
	var b []byte
	for s = strings.TrimLeft(s, blanks); s != "" && (s[0] == '"' || s[0] == '\''); s = strings.TrimLeft(s, blanks) {
		b, s = appendQuoted(b, s[0], s[1:])
	}
	end := len(b) // without the blanks at the end of the line
	for ; s != "" && s[0] != '\n'; s = s[1:] {
		isEscaped := s[0] == '\\' && len(s) > 1
		if isEscaped {
			s = s[1:]
		}
		if s[0] != '\n' {
			b = append(b, s[0])
		}
		if isEscaped || !strings.Contains(blanks, s[:1]) {
			end = len(b)
		}
	}
	return string(b[:end]), s
}

// appendQuoted reads up to the closing quote. Only double quotes have escapes.
func appendQuoted(b []byte, quote byte, s string) (_ []byte, rest string) {
	for ; s != "" && s[0] != quote; s = s[1:] {
		isEscaped := quote == '"' && s[0] == '\\' && len(s) > 1 && strings.Contains("\"\\`$\n", s[1:2])
		if isEscaped {
			s = s[1:]
		}
		if !isEscaped || s[0] != '\n' {
			b = append(b, s[0])
		}
	}
	return b, strings.TrimPrefix(s, string(quote))
}
