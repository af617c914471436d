// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"regexp"
	"slices"
	"strings"

	"scoutfs/archive/container"
)

// Errors name a file in quotes, after the name of a system call, or as a path. A path can have
// spaces, so it reaches to the end of its phrase.

var (
	quotedText = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\B'.*?'\B`)
	systemCall = regexp.MustCompile(`^((?:open|[lf]?stat|readlink|readdir|mkdir|unlink|rename)(?:at2?)? )(.*)`)
	ourObject  = regexp.MustCompile(`^(the |an? |inode \d|port |th(at|ese) port)`)
	phrase     = regexp.MustCompile(`(?s)(.*?)(: |$)`)
	slashed    = regexp.MustCompile(`[^\s"'(=]*/[^\s"'),;]*`)
	server     = regexp.MustCompile(`^[a-z0-9]+://[^/]*/?`)
	// harmless matches the paths of the system, and words with a slash that are no paths.
	harmless = regexp.MustCompile(`^(/(dev|proc|sys|etc|usr|s?bin|(run|var/lib|var/log)/scoutfs[\w.-]*)(/|$)|` +
		`(?i:i/o|input/output|net/http|HTTP/[\d.]+|[\d.]*[KMG]?i?B/s|[\d.:a-f]+/\d+|/)$)`)
	// predicate is where the sentence continues after the directory of a destination.
	predicate = regexp.MustCompile(`^ (is|has|does|was|cannot|lacks|belongs) [^/.]*$`)
)

// inVolume reports whether a path is in a volume.
func (f *filter) inVolume(path string) bool {
	return slices.ContainsFunc(f.mounts, func(dir string) bool { return strings.HasPrefix(path, dir+"/") })
}

// isUsers reports whether a path may name a user's file, in a volume or in the source of an import.
func (f *filter) isUsers(path string) bool {
	isOurs := func(dir string) bool { return path == dir || strings.HasPrefix(path+"/", dir+"/"+container.Dir+"/") }
	if slices.ContainsFunc(f.mounts, isOurs) || slices.Contains(f.devices, path) {
		return false
	}
	return f.inVolume(path) || !harmless.MatchString(path) && server.FindString(path) != path
}

func (f *filter) hideNames(s string) string {
	s = quotedText.ReplaceAllStringFunc(s, func(quoted string) string {
		inner := quoted[1 : len(quoted)-1]
		if strings.HasPrefix(quoted, "'scoutfs ") || !f.isUsers(inner) || f.keepsNames && strings.Contains(inner, "/") {
			return quoted
		}
		return quoted[:1] + server.FindString(inner) + hidden + quoted[:1] // it may also be a value of the policy
	})
	if f.keepsNames {
		return s
	}
	var b strings.Builder
	for _, m := range phrase.FindAllStringSubmatch(s, -1) {
		b.WriteString(f.hidePath(m[1]) + m[2])
	}
	return b.String()
}

// hidePath filters one phrase.
func (f *filter) hidePath(s string) string {
	if m := systemCall.FindStringSubmatch(s); m != nil && !ourObject.MatchString(m[2]) && f.isUsers(m[2]) {
		return m[1] + hidden
	}
	for _, at := range slashed.FindAllStringIndex(s, -1) {
		before, path, rest := s[:at[0]], s[at[0]:at[1]], s[at[1]:]
		host := server.FindString(path)
		switch {
		case !f.isUsers(path), path == host+hidden:
			continue
		case host == "" && path[0] != '/': // it may have begun at any space
			return hidden
		case f.inVolume(path) || !predicate.MatchString(rest):
			rest = ""
		}
		return before + host + hidden + rest
	}
	return s
}
