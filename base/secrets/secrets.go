// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package secrets removes the secrets that this process knows from the words of servers and of
// other programs. Such a text must pass [Hide] before it is cut, quoted, logged or stored.
package secrets

import (
	"encoding/base64"
	"maps"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Hidden stands for a secret.
const Hidden = "[...]"

// minLength is the length of the shortest secret. Shorter ones would match numbers and plain words.
const minLength = 4

// afterlife is how long a temporary secret stays known after its end.
const afterlife = 24 * time.Hour

var known struct {
	mu   sync.Mutex
	ends map[string]time.Time // zero for a secret that stays; guarded by mu
}

// Add makes secrets known. Those with an end are forgotten a day after it, unless they are added
// again.
func Add(end time.Time, values ...string) {
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.ends == nil {
		known.ends = make(map[string]time.Time)
	}
	maps.DeleteFunc(known.ends, func(_ string, end time.Time) bool {
		return !end.IsZero() && time.Since(end) > afterlife
	})
	for _, value := range values {
		known.ends[value] = end
	}
}

var secretVariable = regexp.MustCompile(`(?i)(^|_)(secret|token|pass(word|wd|phrase)?|key(_id)?)$`)

// InEnvironment returns the secrets among variables of the form NAME=VALUE.
func InEnvironment(variables []string) (values []string) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if secretVariable.MatchString(name) {
			values = append(values, value)
		} else if strings.HasSuffix(strings.ToLower(name), "_proxy") {
			values = append(values, ofProxy(value)...)
		}
	}
	return values
}

// ofProxy returns the password in the address of a proxy, also as it is sent.
func ofProxy(address string) []string {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil
	}
	password, ok := u.User.Password()
	if !ok {
		return nil
	}
	return []string{password, base64.StdEncoding.EncodeToString([]byte(u.User.Username() + ":" + password))}
}

// Hide replaces the secrets of [Add] and those of the environment, also where they are escaped as
// in a URL or in quotes.
func Hide(s string) string {
	values := InEnvironment(os.Environ())
	known.mu.Lock()
	for value := range known.ends {
		values = append(values, value)
	}
	known.mu.Unlock()
	isSecret := make([]bool, len(s)) // secrets can overlap
	for _, value := range values {
		if len(value) < minLength {
			continue
		}
		quoted := strconv.Quote(value)
		for _, form := range []string{value, url.QueryEscape(value), quoted[1 : len(quoted)-1]} {
			mark(isSecret, s, form)
		}
	}
	var b strings.Builder
	for i := range len(s) {
		if !isSecret[i] {
			b.WriteByte(s[i])
		} else if i == 0 || !isSecret[i-1] {
			b.WriteString(Hidden)
		}
	}
	return b.String()
}

func mark(isSecret []bool, s, value string) {
	for at := 0; ; at++ {
		i := strings.Index(s[at:], value)
		if i < 0 {
			return
		}
		at += i
		for j := range len(value) {
			isSecret[at+j] = true
		}
	}
}

// HideIn returns an error that matches err, and has no secret in its text. That is err itself if it
// has none.
func HideIn(err error) error {
	if text := Hide(err.Error()); text != err.Error() {
		return &hiddenError{text, err}
	}
	return err
}

type hiddenError struct {
	text  string
	cause error
}

func (e *hiddenError) Error() string { return e.text }
func (e *hiddenError) Unwrap() error { return e.cause }
