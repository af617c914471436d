// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"net/http/httptest"
	"testing"

	"scoutfs/bench/measure"
	"scoutfs/bench/shaper"
	. "scoutfs/tests/harness"
)

// The bucket serves one request at a time, and answers "slow down" to the others.
func TestArchiverLimitedBucket(t *testing.T) {
	const size = 20 << 20
	store := &measure.SlowStore{Rate: 1 << 30}
	server := httptest.NewServer(store)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`A init --to 's3://bucket/a?endpoint=` + server.URL + `' .; random 20M f; cp f ../want`)

	store.Shaper.Set(shaper.Limits{Connections: 1})
	a.Do(`A run --now .; A release f; A stage f; cmp f ../want`)
	if c := store.Shaper.Counts(); c.Bytes[shaper.Up] > size*11/10 || c.Bytes[shaper.Down] > 2*size*11/10 {
		t.Errorf("%+v for a copy, its read-back and a stage of %d bytes", c, size)
	}

	store.Shaper.Set(shaper.Limits{})
	a.Do(`says '^note: .* from bucket copy1 \(verify 40.*each new copy once' A check .
		printf '[limits]\ncopy1 = { verify_every = "0" }\n' >>.scoutfs-archive/policy.toml
		says '"yearly_downloads":.*"verify_bytes":0,' A check --json f`)
}
