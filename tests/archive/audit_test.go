// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// The sums are compared with those of find(1) and tar(1), and the verdict with a restore.
func TestAuditAgreesWithTheDestinations(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir physics biology; scoutfs project set physics --limit 1G
		for i in $(seq 20); do random $((i * 1001)) physics/$i; done; ln physics/1 physics/link; touch physics/empty
		random 70000 biology/cells; A run --now .; A release physics/2`)
	a.Do(`refuses 'shared +copy1,copy2' A audit physics; refuses '1 independent copy +20 ' A audit physics`)

	// The second destination moves to a medium of its own.
	t.Setenv("SCOUTFS_ALLOW_TMPFS", "1")
	a.Do(`mv ../two ../old; mkdir ../two; mount -t tmpfs tmpfs ../two; cp -a ../old/. ../two; rm -r ../old`)
	t.Cleanup(func() { a.Do(`umount ../two`) })
	var got struct {
		Files, Bytes int64
		OK           bool
		Destinations []struct {
			Files, Bytes int64
			Oldest       time.Time `json:"oldest_verification"`
		}
	}
	NoError(t, "the JSON", json.Unmarshal([]byte(a.Do(`A audit --json physics`)), &got))
	const sum = `awk '{ s += $NF } END { printf "%d %d", NR, s }'`
	inTree := a.Do(`find physics -type f -printf '%i %s\n' | sort -u | ` + sum)
	inObjects := a.Do(`for o in ../two/objects/*/*.tar; do tar -tvf $o; done |
		awk '/^-/ && $3 > 0 && $6 ~ /^physics/ { print $3 }' | ` + sum)
	two := got.Destinations[1]
	if fmt.Sprint(got.Files, got.Bytes) != inTree || fmt.Sprint(two.Files, two.Bytes) != inObjects || !got.OK ||
		time.Since(two.Oldest).Abs() > time.Hour {
		t.Errorf("the audit gives %+v, find %s, and tar %s", got, inTree, inObjects)
	}
	a.Do(fmt.Sprintf(`says '^\{"bytes":%d,"copies":20,"destination":"copy2","name":"/.*/physics"' \
		A audit --json --by project .`, two.Bytes))
	a.Do(`A verify --destination copy2 physics; says 'copy2, 20 files of /.*/physics$' A log --kind verify physics
		lacks copy1 A log --kind verify physics; refuses 'one of copy1, copy2' A drill --destination two .
		A drill --destination copy2 .; says '^drill +not yet' A status .`)

	a.Do(`echo > $'biology/new\n\e[0m'; A audit physics; rm ../two/objects/*/$(copy copy2 physics/2 | cut -d' ' -f1).tar
		refuses '^lost +copy2 +/.*/physics/2$' A audit physics`)
	for line := range strings.Lines(a.Do(`A audit . || [ $? = 1 ]`)) {
		if len(strings.Replace(line, a.Mnt, "/mnt/archive", 1)) > 81 || strings.Contains(line, "\x1b") {
			t.Errorf("the audit prints %q", line)
		}
	}
	a.Do(`A dump . || true; A run --now .; says '^OK' A audit .; sha256sum biology/cells physics/[13-9]* > ../sums`)
	a.ReplaceVolume()
	a.Do(`A restore --read-only --from ../two .; A stage .; sha256sum -c ../sums`)
}
