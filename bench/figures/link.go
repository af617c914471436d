// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/bench/shaper"
)

// This file has the rows of the part mover whose bucket has a link or limits.

const gigabit = 125e6 // bytes a second

// watchedBucket is a server with TLS that counts the bytes on its connections, and notes when it
// has served objects with data.
type watchedBucket struct {
	*httptest.Server
	received, sent atomic.Int64

	mu          sync.Mutex
	first, last time.Time // guarded by mu
}

func startBucket(store http.Handler) *watchedBucket {
	b := new(watchedBucket)
	b.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/objects/") {
			b.noteData()
			defer b.noteData()
		}
		store.ServeHTTP(w, r)
	}))
	b.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // clients cut connections
	b.Listener = countingListener{b.Listener, b}
	b.StartTLS()
	return b
}

func (b *watchedBucket) noteData() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = time.Now()
	if b.first.IsZero() {
		b.first = b.last
	}
}

// dataTime returns the time from the first request with data to the end of the last one.
func (b *watchedBucket) dataTime() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last.Sub(b.first)
}

type countingListener struct {
	net.Listener
	bucket *watchedBucket
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return countingConn{c, l.bucket}, err
}

type countingConn struct {
	net.Conn
	bucket *watchedBucket
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bucket.received.Add(int64(n))
	return n, err
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.bucket.sent.Add(int64(n))
	return n, err
}

// linkRow is one figure. Each round has a new bucket and a new volume.
type linkRow struct {
	what, unit string
	files      fileSet
	slowdown   int
	goal       float64
	isAtLeast  bool
	measure    func(ctx context.Context, m *moving, home string) (float64, error)
}

func equalFiles(n, mib int, objectSize string) fileSet {
	return fileSet{sizes: slices.Repeat([]int{mib}, n), objectSize: objectSize}
}

func linkRows() []linkRow {
	const ofLink, ofFile = "times the rate of the link", "times the bytes of the file"
	large := equalFiles(1, 150, "256M")
	return []linkRow{
		{"an agent with read-back, 1 Gb/s", ofLink, equalFiles(128, 16, "64M"), 1, 0.87, true, shareOf(gigabit)},
		{"an agent with read-back, 5 Gb/s", ofLink, equalFiles(16, 256, "256M"), 10, 0.8, true, shareOf(5 * gigabit)},
		{"bytes moved beside a limit on connections", ofFile, large, 1, 1.1, false,
			bytesBeside(shaper.Limits{Connections: 2})},
		{"bytes moved beside a limit on requests", ofFile, large, 1, 1.1, false,
			bytesBeside(shaper.Limits{Requests: 20, Period: 2 * time.Second})},
		{"bytes moved beside a limit on bytes", ofFile, large, 1, 1.1, false,
			bytesBeside(shaper.Limits{Bytes: 80 << 20, Period: 4 * time.Second})},
		{"a stage of scattered files of 4 KiB", "KiB for each file", equalFiles(20, 6, "256M"), 1, 68, false,
			scatteredStage},
		{"a reader's first MiB beside a stage", "times its time alone", equalFiles(3, 100, "64M"), 1, 2, false,
			readerBesideStage},
	}
}

func (f *figures) moverOnLink(ctx context.Context) error {
	for _, row := range linkRows() {
		f.Progress("  mover, " + row.what)
		var values []float64
		for range f.Rounds {
			value, err := f.measureOnLink(ctx, row)
			if err != nil {
				return fmt.Errorf("%s: %w", row.what, err)
			}
			values = append(values, value)
		}
		add := f.most
		if row.isAtLeast {
			add = f.least
		}
		add(f.part.Name+", "+row.what, "", "", middle(values), row.goal, "").plain(row.what, row.unit, values...)
	}
	return nil
}

func (f *figures) measureOnLink(ctx context.Context, row linkRow) (value float64, _ error) {
	m, err := f.newMoving(row.files, row.slowdown)
	if err != nil {
		return 0, err
	}
	defer m.bucket.Close()
	err = m.withArchive(ctx, m.address(), func(home string) (err error) {
		value, err = row.measure(ctx, m, home)
		return err
	})
	return value, err
}

func (s fileSet) bytes() (n float64) {
	for _, mib := range s.sizes {
		n += float64(mib << 20)
	}
	return n
}

// withAgent starts a script that needs a running agent.
const withAgent = `"$SCOUTFS" archive run mnt 2>/dev/null & agent=$!; trap 'kill $agent; wait' EXIT
`

// shareOf measures how much of a link an agent uses for new copies.
func shareOf(link float64) func(context.Context, *moving, string) (float64, error) {
	return func(ctx context.Context, m *moving, home string) (float64, error) {
		rate := link / float64(m.slowdown)
		m.store.Shaper.Set(shaper.Limits{Link: int64(rate)})
		err := m.shell(ctx, home, `sed -i -E 's/^wait = .*/wait = "0"/; s/age = "4m"/age = "0"/' \
			mnt/.scoutfs-archive/policy.toml
			`+withAgent+`until [ "$("$SCOUTFS" archive ls mnt/d | grep -c releasable)" = "$(ls mnt/d | wc -l)" ]; do
				kill -0 $agent; sleep 2
			done`)
		return m.bytes() / m.bucket.dataTime().Seconds() / rate, err
	}
}

// bytesBeside measures a copy, its read-back and a stage, each of which needs the file once.
func bytesBeside(l shaper.Limits) func(context.Context, *moving, string) (float64, error) {
	return func(ctx context.Context, m *moving, home string) (float64, error) {
		m.store.Shaper.Set(l)
		err := m.shell(ctx, home, `"$SCOUTFS" archive run --now mnt; "$SCOUTFS" archive release mnt/d
			"$SCOUTFS" archive stage mnt/d; cat mnt/d/* | cksum | cmp - sum`)
		if err == nil && m.store.Shaper.Counts().Refused == 0 {
			err = errors.New("the bucket has refused no request")
		}
		return max(float64(m.bucket.received.Load()), float64(m.bucket.sent.Load())/2) / m.bytes(), err
	}
}

func scatteredStage(ctx context.Context, m *moving, home string) (float64, error) {
	err := m.shell(ctx, home, `for f in mnt/d/*; do head -c 4K /dev/urandom >$f.xml; done
		cat mnt/d/*.xml | cksum >sum; "$SCOUTFS" archive run --now mnt; "$SCOUTFS" archive release mnt/d`)
	if err != nil {
		return 0, err
	}
	before := m.bucket.sent.Load()
	err = m.shell(ctx, home, `"$SCOUTFS" archive stage mnt/d/*.xml; cat mnt/d/*.xml | cksum | cmp - sum`)
	return float64(m.bucket.sent.Load()-before) / 1024 / float64(len(m.fileSet.sizes)), err
}

// readerBesideStage has a link of 4 MB/s.
func readerBesideStage(ctx context.Context, m *moving, home string) (float64, error) {
	if err := m.shell(ctx, home, `"$SCOUTFS" archive run --now mnt; "$SCOUTFS" archive release mnt/d`); err != nil {
		return 0, err
	}
	m.store.Shaper.Set(shaper.Limits{Link: 4e6})
	err := m.shell(ctx, home, withAgent+`first() {
			start=$(date +%s%N); dd if=$1 of=/dev/null bs=1M count=1 iflag=direct; echo $(($(date +%s%N) - start))
		}
		sleep 2; first mnt/d/00 >times
		timeout 30 "$SCOUTFS" archive stage mnt/d/01 & stage=$!
		sleep 4; first mnt/d/02 >>times; kill $stage`)
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(filepath.Join(home, "times"))
	if err != nil {
		return 0, err
	}
	var alone, beside float64
	_, err = fmt.Sscan(string(text), &alone, &beside)
	return beside / alone, err
}
