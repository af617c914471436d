// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

	"scoutfs/archive"
	"scoutfs/base/text"
)

// reportDownloads prints what the policy reads from each bucket, since a cloud bills these bytes.
func (a *archiveCall) reportDownloads() ([]archive.Downloads, error) {
	list, err := a.YearlyDownloads()
	for _, d := range list {
		readBack := ""
		if d.ReadsBack {
			readBack = ", and each new copy once"
		}
		fmt.Fprintf(a.c.ErrOrStderr(), "note: by the last dump, the policy reads about %s a year from bucket %s "+
			"(verify %s, drill %s, dump %s)%s\n", text.Size(d.Verify+d.Drill+d.Dump), d.Destination,
			text.Size(d.Verify), text.Size(d.Drill), text.Size(d.Dump), readBack)
	}
	return list, err
}
