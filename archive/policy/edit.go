// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"scoutfs/base/text"
)

// WithAddresses returns a policy in which destinations have other addresses, or are added. Comments
// stay, and credentials are removed as by [Redacted]. Errors match EINVAL.
func WithAddresses(content string, addresses map[string]string) (string, error) {
	decoded, err := text.Decode([]byte(content))
	if err != nil {
		return "", invalid{err}
	}
	content = Redacted(string(decoded))
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		if !destinationName.MatchString(name) {
			return "", invalid{fmt.Errorf("%q is not the name of a destination", hideAddress(name))}
		}
		content = withAddress(content, "destinations", name, quote(addresses[name]))
		p, err := Parse([]byte(content))
		if err != nil {
			return "", fmt.Errorf("the policy is not valid with the new address of %s: %w", name, err)
		}
		if p.Destinations[name] != addresses[name] {
			return "", invalid{fmt.Errorf("the address of %s cannot be set: list it under [destinations]", name)}
		}
	}
	return content, nil
}

// withAddress replaces or adds one address, in whichever way the text writes the section.
func withAddress(text, section, name, quoted string) string {
	var table, old *element
	walk([]byte(text), func(e element) error {
		switch {
		case strings.ToLower(e.key[0]) != section:
		case len(e.key) == 2 && e.key[1] == name && e.kind == unstable.String:
			old = &e
		case table == nil:
			table = &e
		}
		return nil
	})
	setting := name + " = " + quoted
	switch {
	case old != nil:
		return text[:old.start] + quoted + text[old.end:]
	case table == nil:
		return text
	case table.kind == unstable.InlineTable:
		return text[:table.end] + " " + setting + "," + text[table.end:]
	case table.kind == unstable.Table:
		header, rest, _ := strings.Cut(text[table.end:], "\n")
		return text[:table.end] + header + "\n" + setting + "\n" + rest
	}
	return text[:table.keyOffset] + table.key[0] + "." + setting + "\n" + text[table.keyOffset:]
}
