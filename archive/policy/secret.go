// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"encoding/hex"
	"regexp"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// Addresses with credentials are taken apart by hand: people paste secrets with slashes and other
// reserved characters, so that these addresses are often no valid URLs.
var (
	anyURL      = regexp.MustCompile(`(?i)(s3|https?)://\S*[^\s"',}]`)
	scheme      = regexp.MustCompile(`(?i)^[a-z0-9]+://`)
	knownOption = regexp.MustCompile(
		`(?i)[?&](endpoint|region|profile|class|path-style|checksum|tier|verify|indexes|` +
			`versions|lock|lock-mode|identity|sse|kms)=`)
	secretOption = regexp.MustCompile(
		`(?i)[?&;#][\w.-]*(key|secret|token|pass|pwd|cred|auth|sig|user|login)[\w.-]*[=:]`)
	hostAndPort = regexp.MustCompile(`^(\[[^@]*\]|[^:@]*)(:\d*)?$`)
	escape      = regexp.MustCompile(`%(25)*[[:xdigit:]]{2}`)
	plain       = regexp.MustCompile(`^[\w@:/?&=-]$`)
)

// Redacted returns the text of a policy without the users, passwords and keys in its addresses,
// also in those of comments. [Parse] refuses such addresses, but release 0.2 stored them.
func Redacted(text string) string {
	var b strings.Builder
	done := 0
	// If the walk ends early, the rest of the text is treated like a comment.
	walk([]byte(text), func(e element) error {
		if e.kind != unstable.String {
			return nil
		}
		b.WriteString(redactProse(text[done:e.start]))
		if clean := redactAddress(e.value); clean != e.value {
			b.WriteString(quote(clean))
		} else {
			b.WriteString(text[e.start:e.end])
		}
		done = e.end
		return nil
	})
	return b.String() + redactProse(text[done:])
}

// redactProse removes the credentials from all URLs in a text. Most texts have none, and the
// pattern is slow to find that out.
func redactProse(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return anyURL.ReplaceAllStringFunc(text, redactAddress)
}

// redactAddress removes the credentials from a URL. Everything else comes back unchanged.
func redactAddress(address string) string {
	if !scheme.MatchString(address) {
		return address
	}
	for { // removing one secret can uncover another
		decoded := unescape(address)
		clean := redactParts(decoded)
		if clean == decoded {
			return address
		}
		address = clean
	}
}

// redactParts cuts an address before each known option, since a secret may contain ? and &.
func redactParts(address string) string {
	var b strings.Builder
	name, start := "", 0
	for _, m := range knownOption.FindAllStringSubmatchIndex(address, -1) {
		part, separator := redactPart(name, address[start:m[0]]), address[m[0]:m[0]+1]
		if start == 0 && part != address[:m[0]] && !strings.Contains(part, "?") {
			separator = "?" // the first option may have been removed
		}
		name, start = address[m[2]:m[3]], m[1]
		b.WriteString(part + separator + name + "=")
	}
	return b.String() + redactPart(name, address[start:])
}

// redactPart cleans the value of an option, or the start of the address if option is empty.
func redactPart(option, part string) string {
	if at := secretOption.FindStringIndex(part); at != nil {
		part = part[:at[0]]
	}
	if option == "" || strings.EqualFold(option, "endpoint") {
		return withoutUser(part)
	}
	return part
}

// unescape decodes the letters and separators of an address, also if they were encoded twice.
func unescape(address string) string {
	return escape.ReplaceAllStringFunc(address, func(s string) string {
		if c, _ := hex.DecodeString(s[len(s)-2:]); plain.Match(c) {
			return string(c)
		}
		return s
	})
}

// withoutUser removes what stands before the host. An @ in the path is no sign of a user, unless a
// colon in the host shows that the path may be the rest of a password.
func withoutUser(url string) string {
	prefix := scheme.FindString(url)
	rest := url[len(prefix):]
	host := rest
	if i := strings.IndexAny(rest, "/?#&"); i >= 0 {
		host = rest[:i]
	}
	switch at := strings.LastIndex(rest, "@"); {
	case at >= 0 && strings.ContainsAny(host, ":@"):
		return prefix + rest[at+1:]
	case !hostAndPort.MatchString(host):
		name, _, _ := strings.Cut(host, ":")
		return prefix + name
	}
	return url
}

// hideAddress shortens a value or a message of the decoder that has an address in the wrong place.
// The result has one line.
func hideAddress(s string) string {
	s = strings.ReplaceAll(s, "\n", " ")
	before, after, found := strings.Cut(s, "://")
	if !found {
		return s
	}
	if i := strings.LastIndex(after, "' is not a "); i >= 0 {
		return before + "://..." + after[i:]
	}
	return before + "://..."
}
