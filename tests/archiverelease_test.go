// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"testing"
)

// TestArchiverBesideRelease mixes our commands with the agents, commands and daemons of the last release.
func TestArchiverBesideRelease(t *testing.T) {
	old := os.Getenv("SCOUTFS_RELEASE")
	if old == "" {
		t.Skip("scripts/beside-release runs this test")
	}
	prelude := "O() { " + old + ` archive "$@"; }
		agent() { "$@" archive run . 2>> ../agent.log & agent=$!; trap 'kill $agent' EXIT; soon says '^agent .*process' A status; }
		stop() { kill $agent; wait $agent; trap - EXIT; }
	`
	t.Run("agent", func(t *testing.T) {
		a := newArchiver(newVolume(t).mount())
		a.do(prelude + "agent " + old + sampleTree + `
			A run --now .; A release t; diff -r ../want t
			echo later > t/later; soon all releasable t/later; A release t/later; A stage t/later; cp -a t/later ../want
			O run --now .; O verify .; O release t; O repack .; A repack .; A verify .; A dump .; diff -r ../want t; stop

			truncate -s 1G t/image; echo end >> t/image; A run --now .; A release t/image; mv t/image image
			setting keep_deleted '"0"'; O run --now . || true; O repack . || true; O repack . || true
			A stage image; says end tail -c 4 image; rm image; A run --now .; A dump .`)
		a.replaceVolume()
		a.do(prelude + `O restore --from ../one --from ../two .; A stage t; diff -r ../want t`)
	})
	t.Run("daemon", func(t *testing.T) {
		v := newVolume(t)
		if out, err := command(limit, old, v.mountArgs()...); err != nil {
			t.Fatalf("mount: %v\n%s", err, out)
		}
		newArchiver(v).do(prelude + sampleTree + `
			A run --now .; A release t; agent scoutfs; diff -r ../want t
			A run --now .; A release t; rm $(object copy1 t/big); echo more >> t/big; A verify . || true; A run --now .
			rm -r t/d t/hard; A undelete t/d; diff -r ../want/d t/d; A scrub .; A repack .; A drill .
			A release t/big; rm $(object copy1 t/big) $(object copy2 t/big); refuses 'Input/output' bash -c 'echo more >> t/big'
			soon all damaged t/big; stop`)
	})
}
