// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

// releasedOptions are the commands of the release with their long options.
const releasedOptions = `mkfs allow-small-size data-alloc-zone-blocks force format-version json max-data-size max-meta-size quorum-slot
change-format-version format-version json offline
change-quorum-config dead-slot json offline quorum-slot
prepare-empty-data-device check force json
resize-devices data-size meta-size path
mount cache-size foreground options registry-dir run-dir transport verbose
umount force lazy run-dir
df human-readable json path
quota-add path rule
quota-del path rule
quota-list json path unsorted
quota-wipe path
quota-restore path
check data-super dead json no-progress quiet repair verbose yes
quorum-status json path run-dir
fenced run-dir
fence confirm registry-dir
stat json single-field
statfs json path single-field
counters json table
list-hidden-xattrs json
search-xattrs json path
read-xattr-totals json path
read-xattr-index json path
walk-inodes json path
ino-path json path
get-referring-entries json path
print json skip-likely-huge
get-fiemap byte json logical physical
get-allocated-inos ino json path single
cp archive dereference follow-sources force interactive keep-links no-clobber no-dereference no-preserve no-progress no-target-directory one-file-system preserve recursive remove-destination target-directory update verbose
rm dir force interactive no-progress one-file-system recursive verbose
tar acls create directory extract file no-progress no-same-owner no-same-permissions no-xattrs numeric-owner one-file-system preserve-permissions skip-old-files touch update verbose xattrs`

// A new long option must not make an abbreviation ambiguous that works in the release.
func TestReleasedAbbreviations(t *testing.T) {
	root := newRootCommand()
	for line := range strings.Lines(releasedOptions) {
		f := strings.Fields(line + " help usage")
		c, _, err := root.Find(f[:1])
		if err != nil {
			t.Fatal(err)
		}
		all := " " + strings.Join(f[1:], " ")
		for _, name := range f[1:] {
			for n := 1; n <= len(name); n++ {
				if got := c.Flags().Lookup(name[:n]); strings.Count(all, " "+name[:n]) == 1 &&
					(got == nil || got.Name != name) {
					t.Errorf("%s --%s is no longer --%s", f[0], name[:n], name)
				}
			}
		}
	}
}
