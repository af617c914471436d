// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/quorum"
	"scoutfs/txn"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// unusedCounters are counters of the original that stay 0, by prefix. They exist as files.
// doc/reference/interfaces.md#counters says why nothing adds to them.
var unusedCounters = map[string]string{
	"block_cache": "alloc_failure alloc_page_order alloc_virt count_objects free_work scan_objects",
	"btree":       "compact_values_enomem leaf_item_hash_search",
	"dentry":      "revalidate_error revalidate_invalid revalidate_rcu revalidate_root revalidate_valid",
	"item": "cache_count_objects cache_scan_objects dirty mark_dirty page_accessed page_lru_add page_lru_remove " +
		"page_rbtree_walk pcpu_add_replaced pcpu_page_hit pcpu_page_miss pcpu_page_miss_keys shrink_page_trylock",
	"lock":       "shrink_request_failed",
	"quota_info": "count_objects scan_objects",
	"wkic":       "count_objects scan_objects",
}

// unusedNames returns the full names of the unused counters, in order.
func unusedNames() (all []string) {
	for prefix, names := range unusedCounters {
		for name := range strings.FieldsSeq(names) {
			all = append(all, prefix+"_"+name)
		}
	}
	slices.Sort(all)
	return all
}

// counterValues collects values by name.
type counterValues map[string]uint64

// add takes every integer field of a snapshot: field FooBar of prefix x is counter x_foo_bar.
// Embedded structs are flattened.
func (c counterValues) add(prefix string, snapshot any) {
	v := reflect.ValueOf(snapshot)
	for i := range v.NumField() {
		f, val := v.Type().Field(i), v.Field(i)
		name := prefix + snake(f.Name)
		switch {
		case f.Anonymous && val.Kind() == reflect.Struct:
			c.add(prefix, val.Interface())
		case val.CanUint():
			c[name] += val.Uint()
		case val.CanInt() && val.Int() >= 0:
			c[name] += uint64(val.Int())
		}
	}
}

// snake turns FooBarIO into foo_bar_io and FooIOBar into foo_io_bar.
func snake(s string) string {
	var b strings.Builder
	for i, r := range s {
		if unicode.IsUpper(r) && i > 0 {
			afterLower := unicode.IsLower(rune(s[i-1]))
			beforeLower := i+1 < len(s) && unicode.IsLower(rune(s[i+1]))
			if afterLower || beforeLower {
				b.WriteByte('_')
			}
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// allCounters is [Mount.Counters].
func (t *statusTree) allCounters() counterValues {
	c := t.liveCounters()
	for _, name := range unusedNames() {
		c[name] = 0
	}
	return c
}

// counterNodes makes one file of each counter.
func (t *statusTree) counterNodes() []*Node {
	all := t.allCounters()
	nodes := make([]*Node, 0, len(all))
	for name := range all {
		nodes = append(nodes, file(name, func() string { return strconv.FormatUint(t.allCounters()[name], 10) + "\n" }))
	}
	slices.SortFunc(nodes, func(a, b *Node) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}

// liveCounters collects the counters of all parts of the mount.
func (t *statusTree) liveCounters() counterValues {
	c := counterValues(coherence.Counters())
	cache := t.m.cache.Metrics()
	c.add("block_cache_", cache)
	c["block_cache_remove_stale"] += cache.Stale
	c["block_cache_isolate_removed"] += cache.Evicted
	for name, n := range t.m.cache.Events().Values() {
		c[snake(name)] += n
	}
	c["data_pipelined"] += t.m.dev.data.pipelined.Load()
	c["cluster_key_refusals"] = t.m.keys.Refusals()
	c.add("quorum_", metricsOf(t.m.agent.Load(), (*quorum.Agent).Metrics))
	locks := metricsOf(t.m.locks.Load(), (*lock.Client).Metrics)
	c.add("lock_", locks)
	c["lock_lock_error"] += locks.Error
	engine := t.m.engine.Load()
	commits := metricsOf(engine, (*txn.Engine).Metrics)
	c.add("txn_", commits)
	c["trans_commit_written"] += uint64(commits.Commits)
	c.add("", metricsOf(engine, (*txn.Engine).Causes))
	c.add("btree_", metricsOf(engine, (*txn.Engine).Merges))
	c.add("srch_", metricsOf(engine, (*txn.Engine).Srch))
	c.add("net_", metricsOf(t.m.client.Load(), (*rpc.Client).Metrics))
	c.add("", metricsOf(t.m.vol.Load(), (*volume.Volume).Metrics))
	c.add("", t.m.runner.counts.Snapshot())
	c.add("server_", metricsOf(t.m.runner.running(), (*server.Server).Metrics))
	return c
}

// metricsOf returns the counters of a part of the mount. They are 0 while the part does not exist,
// so that a mount always has the same counters.
func metricsOf[P, M any](part *P, metrics func(*P) M) (zero M) {
	if part == nil {
		return zero
	}
	return metrics(part)
}
