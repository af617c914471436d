// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build duckdb

package export

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestDuckDB needs the program duckdb. See doc/design/testing.md#duckdb.
func TestDuckDB(t *testing.T) {
	asJSON, asParquet := tables(t)
	for name, table := range map[string][]byte{"files.jsonl": asJSON, "files.parquet": asParquet} {
		path := filepath.Join(t.TempDir(), name)
		must(t, os.WriteFile(path, table, 0o600))
		out, err := exec.Command("duckdb", "-csv", "-noheader", "-c", fmt.Sprintf(`
			SET autoinstall_known_extensions = false;
			CREATE TABLE files AS FROM '%s';
			SELECT count(*), sum(size) FILTER (first_link AND type = 'file'), count(target) FROM files;
			SELECT hex(from_base64(path_base64)), project, state, array_to_string(destinations, '+'),
				epoch(mtime::TIMESTAMP)::BIGINT FROM files WHERE path_base64 IS NOT NULL`, path)).CombinedOutput()
		want := fmt.Sprintf("%d,4,1\n%X,18446744073709551615,releasable,nas+tape,%d\n",
			plainRows+5, "./"+oddName, lastSecond)
		if err != nil || string(out) != want {
			t.Errorf("%s: %v\ngot  %s\nwant %s", name, err, out, want)
		}
	}
}
