// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"scoutfs/base/secrets"
	"scoutfs/base/text"
	"scoutfs/host/procfs"
)

const (
	secretWord = `(?:pass(?:word|wd|phrase)?|pwd|secret|token|credentials?|signature|community|_kg|` +
		`\w[_-]?key(?:_?id)?)`
	secretValue = `(\\?"[^"]*"|'[^']*'|[^\s"]+)`
)

var (
	secretField = regexp.MustCompile(`(?i)` + secretWord + `$`)

	// The second group of each of these patterns is a secret.
	secretPlaces = []*regexp.Regexp{
		regexp.MustCompile(`(?i)(` + secretWord + `(?: *= *|\\?["']: *))` + secretValue),
		regexp.MustCompile(`((?:^|\s)(?:-P|--?[\w-]*` + secretWord + `) +)` + secretValue),
		regexp.MustCompile(`(://[^\s/:@]*:)(\S*@)`),
	}
	// These places may have a secret among other things, so their values are not learned.
	doubtfulPlaces = []*regexp.Regexp{
		regexp.MustCompile(`(://)[^\s/]*@`),
		regexp.MustCompile(`(://[^\s?"]*\?)[^\s"]*[^\s":]`),
		regexp.MustCompile(`(?i)(authorization: |bearer |password: ).*`),
		regexp.MustCompile(`(?s)(AGE-SECRET-KEY-|PRIVATE KEY-----).*`),
		regexp.MustCompile(`\b(A[KS]IA)[A-Z0-9]{16}`),
		// A key may have been pasted into any place of the policy.
		regexp.MustCompile(`(the policy has a mistake: |there is no setting ).*`),
	}
)

// secretFiles are the files whose secrets another program may repeat in its output.
func secretFiles() []string {
	paths, _ := filepath.Glob("/etc/scoutfs/*.conf") // the pattern is valid
	return append(paths, "/etc/scoutfs/archive.env", "/root/.aws/credentials", "/root/.aws/config",
		"/root/.config/rclone/rclone.conf", os.Getenv("SCOUTFS_FENCE_HOSTS"), os.Getenv("AWS_SHARED_CREDENTIALS_FILE"))
}

// hostSecrets returns the lines of secretFiles that this user can read.
func hostSecrets() (lines string, _ error) {
	for _, path := range secretFiles() {
		b, _ := text.ReadFile(path, text.MaxConfig) // most hosts lack some of them
		b, _ = text.Decode(b)                       // also a file that no program accepts has secrets
		for line := range strings.Lines(strings.ReplaceAll(string(b), "\r", "\n") + "\n") {
			if !strings.HasPrefix(line, "#") {
				lines += line
			}
		}
	}
	return lines, nil
}

// processSecrets returns the secrets in the environments of this process and of our daemons, with
// zero bytes between them. Stored logs of agents before release 0.7 may have them, if a server has
// repeated them.
func processSecrets() (string, error) {
	values := secrets.InEnvironment(os.Environ())
	all, _ := procfs.All()
	for _, p := range all {
		if isOurs(p) {
			b, _ := os.ReadFile(p.Path("environ")) // only root can read those of other users
			values = append(values, secrets.InEnvironment(strings.Split(string(b), "\x00"))...)
		}
	}
	return strings.Join(values, "\x00"), nil
}

func (f *filter) learnSecrets(line string) {
	for _, place := range secretPlaces {
		for _, m := range place.FindAllStringSubmatch(line, -1) {
			// Advice has placeholders such as FILE.
			if value := strings.Trim(m[2], `\"':@],`); value != "FILE" {
				f.secrets.add(value)
			}
		}
	}
}

func (f *filter) hideSecrets(s string) string {
	s = f.secrets.hide(s)
	for _, place := range slices.Concat(doubtfulPlaces, secretPlaces) {
		s = place.ReplaceAllString(s, "${1}"+hidden)
	}
	return s
}
