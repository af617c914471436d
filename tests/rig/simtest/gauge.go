// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"sync/atomic"

	"scoutfs/client"
	"scoutfs/format"
)

// gaugeKey names the file of a gauge. scope is the disk, or a host whose file locks are local.
type gaugeKey struct {
	scope any
	ino   format.Ino
}

// gauge is a [client.Gauge], which the site keeps in place of the leader.
type gauge struct {
	v mount
	n atomic.Int64
}

func (v mount) gaugeKey(ino format.Ino) gaugeKey {
	h := v.p.Host
	if h.HasLocalLocks {
		return gaugeKey{h, ino}
	}
	return gaugeKey{h.meta, ino}
}

func (v mount) OpenGauge(ino format.Ino) (client.Gauge, error) {
	g := &gauge{v: v}
	if err := v.opened("OpenGauge", ino, "", func(*request) error { return nil }); err != nil {
		return nil, err
	}
	v.p.Host.site.gauges.Store(v.gaugeKey(ino), g)
	return g, nil
}

func (v mount) ReadGauge(ino format.Ino) (int64, error) {
	return get(v, "ReadGauge", ino, "", func(r *request) (int64, error) {
		found, _ := v.p.Host.site.gauges.Load(v.gaugeKey(ino))
		if g, ok := found.(*gauge); ok && !g.v.p.Dead() {
			return g.n.Load(), r.open(ino)
		}
		return 0, r.open(ino)
	})
}

func (g *gauge) Set(n int64) error {
	return g.v.call("SetGauge", 0, "", func(*request) error {
		g.n.Store(n)
		return nil
	})
}

func (g *gauge) Close() { g.n.Store(0) }
