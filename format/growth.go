// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"fmt"
	"strconv"
	"strings"
)

// GrowthName is the xattr that has the [Growth] of a file. Archivers before release 0.8 ignore it.
const GrowthName = "scoutfs.hide.archive.damaged.grown"

// Growth says that a file has only been extended by zeros between two data versions. A mount
// records it when fallocate extends a file with offline data, whose copies then stay valid. The
// zero value says nothing.
type Growth struct{ From, To uint64 }

// ParseGrowth decodes the value of the xattr.
func ParseGrowth(value string) (g Growth) {
	from, to, _ := strings.Cut(value, " ")
	g.From, _ = strconv.ParseUint(from, 10, 64)
	g.To, _ = strconv.ParseUint(to, 10, 64)
	return g
}

// String returns the value of the xattr.
func (g Growth) String() string { return fmt.Sprint(g.From, " ", g.To) }

// Covers reports whether only zeros were added from one version to a later one.
func (g Growth) Covers(from, to uint64) bool { return g.From <= from && from < to && to == g.To }

// Then returns the record after one more such extension of a file that has had a version.
func (g Growth) Then(version uint64) Growth {
	if g.To != version {
		g.From = version
	}
	g.To = version + 1
	return g
}
