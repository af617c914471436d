// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"scoutfs/archive"
	"scoutfs/base/stats"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/mount"
)

// Figures are all that one scrape exports.
type Figures struct {
	Facts              // Vitals must be set
	DeadMounts []Facts // the dead mounts of the same volume on this host
	Version    string
	Format     uint64

	Counters           map[string]uint64
	Commits, LockWaits stats.Counts
	Requests           map[string]fuseconn.Usage
	Waiting            int // requests that wait for offline data

	Archive       *archive.Status // nil if the volume has none, or ArchiveFailed
	ArchiveFailed bool
}

// Handler serves /metrics. It calls read for each scrape.
func Handler(read func() *Figures) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(collector(read), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", queueScrapes(promhttp.HandlerFor(r, promhttp.HandlerOpts{
		EnableOpenMetrics: true, ErrorHandling: promhttp.ContinueOnError})))
	return mux
}

type collector func() *Figures

// Describe describes nothing: which metrics exist depends on the volume.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (read collector) Collect(out chan<- prometheus.Metric) {
	f := read()
	s := scrape{out, f.Vitals.Cluster.Fsid}
	s.gauge("build_info", "Version of the daemon and of the volume's format.", 1, "version", f.Version,
		"format", fmt.Sprint(f.Format))
	s.health(f)
	s.cluster(f.Vitals)
	s.space(f.Vitals.Space)
	s.work(f)
	s.check(f.Vitals.Check)
	if f.Archive != nil || f.ArchiveFailed {
		s.gauge("archive_up", "Whether the state of the archive can be read.", number(!f.ArchiveFailed))
	}
	if f.Archive != nil {
		s.archive(f.Archive)
		s.archiveTasks(f.Archive.Tasks)
	}
}

// scrape sends metrics. Its methods take labels as pairs of name and value.
type scrape struct {
	out  chan<- prometheus.Metric
	fsid string
}

func (s scrape) desc(name, help string, labels []string) *prometheus.Desc {
	all := prometheus.Labels{"fsid": s.fsid}
	for pair := range slices.Chunk(labels, 2) {
		all[pair[0]] = strings.ToValidUTF8(pair[1], "?")
	}
	return prometheus.NewDesc("scoutfs_"+name, help, nil, all)
}

func (s scrape) gauge(name, help string, v float64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(s.desc(name, help, labels), prometheus.GaugeValue, v)
}

func (s scrape) counter(name, help string, v uint64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(s.desc(name, help, labels), prometheus.CounterValue, float64(v))
}

func (s scrape) histogram(name, help string, c stats.Counts, labels ...string) {
	buckets, below := make(map[float64]uint64), uint64(0)
	for i, n := range c.Buckets[:stats.Buckets-1] {
		below += n
		buckets[float64(stats.Bound(i))/1e9] = below
	}
	s.out <- prometheus.MustNewConstHistogram(s.desc(name, help, labels), c.Count(), float64(c.Micros)/1e6, buckets)
}

func (s scrape) timestamp(name, help string, t time.Time, labels ...string) {
	if !t.IsZero() {
		s.gauge(name+"_timestamp_seconds", help, float64(t.Unix()), labels...)
	}
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (s scrape) health(f *Figures) {
	worst, found := Judge(append([]Facts{f.Facts}, f.DeadMounts...)...)
	s.gauge("health_status", "Health of the mount: 0 ok, 1 warning, 2 critical.", float64(worst))
	for _, c := range Checks {
		active := slices.ContainsFunc(found, func(x Finding) bool { return x.Code == c.Code })
		s.gauge("health_detail", "Whether a code of scoutfs health is active.", number(active), "code", c.Code,
			"severity", c.Severity.String())
	}
}

func (s scrape) cluster(v *mount.Vitals) {
	c := &v.Cluster
	if c.LeaderSlot != nil {
		s.gauge("leader_info", "Slot of the leader; absent without one.", 1, "slot", fmt.Sprint(*c.LeaderSlot))
	}
	s.gauge("quorum_term", "Term of the last election.", float64(c.Term))
	s.gauge("quorum_votes_needed", "Members that an election needs.", float64(c.VotesNeeded))
	for _, slot := range c.Slots {
		s.gauge("quorum_slot_up", "Whether the member of a slot answers.", number(isSlotUp(v, &slot)),
			"slot", fmt.Sprint(slot.Slot))
	}
	if v.Mounts != nil {
		s.gauge("mounts", "Mounts of the volume.", float64(len(v.Mounts)))
	}
	if v.Lease != nil {
		s.gauge("lease_remaining_seconds", "How long the mount may write without an answer of a server.", *v.Lease)
	}
}

func (s scrape) space(space *mount.Space) {
	if space == nil {
		return
	}
	for name, d := range map[string]mount.DeviceSpace{"meta": space.Meta, "data": space.Data} {
		s.gauge("device_size_bytes", "Size of the device meta or data.", float64(d.Size), "device", name)
		s.gauge("device_free_bytes", "Free space of a device, without reserved blocks.",
			float64(d.Free), "device", name)
	}
	s.gauge("inodes", "Inodes of the volume.", float64(space.Inodes))
}

func (s scrape) work(f *Figures) {
	var all fuseconn.Usage
	for op, u := range f.Requests {
		all.Add(u)
		s.counter("fuse_requests_total", "Requests of the kernel that were answered.", u.Count(), "op", op)
		s.histogram("fuse_request_duration_seconds", "Time of requests in the daemon, from 1 µs to 67 s.",
			u.Counts, "op", op)
	}
	s.gauge("fuse_requests_waiting", "Requests that are waiting for offline data.", float64(f.Waiting))
	for _, what := range []string{"data", "space"} {
		s.gauge("longest_wait_seconds", "The longest current wait for the resource data or space, or 0.",
			f.Vitals.LongestWait[what], "resource", what)
	}
	s.counter("read_bytes_total", "File data that the kernel has read from the daemon.", all.Read)
	s.counter("written_bytes_total", "File data that the kernel has written to the daemon.", all.Written)
	s.histogram("commit_duration_seconds", "Time of the mount's commits.", f.Commits)
	s.histogram("lock_wait_seconds", "Waits for cluster locks that the mount did not have.", f.LockWaits)
	c := f.Counters
	s.counter("commit_failures_total", "Attempts to commit or to open a transaction that failed.",
		c["txn_commit_failed"])
	s.counter("bad_chunks_total", "Chunks of archived files that reads have found bad on the data device.",
		c["data_bad_chunk"])
	if bad := f.Vitals.LastBadChunk; bad != nil {
		s.gauge("last_bad_chunk_info", "The file and the place of the last bad chunk.", 1, "ino", fmt.Sprint(bad.Ino),
			"offset", fmt.Sprint(bad.Offset), "device_offset", fmt.Sprint(bad.DeviceOffset))
	}
	s.counter("cache_hits_total", "Reads of metadata blocks from memory.", c["block_cache_hits"])
	s.counter("cache_misses_total", "Reads of metadata blocks from the device.", c["block_cache_misses"])
	s.counter("server_commits_total", "Commits of the servers of this mount.", c["server_commit_worker"])
	s.counter("server_commit_waits_total", "Requests that have waited for a commit of this mount's servers.",
		c["server_commit_queue"])
	for name, v := range c {
		desc := s.desc("internal", "A value of scoutfs counters; some are levels.", []string{"name", name})
		s.out <- prometheus.MustNewConstMetric(desc, prometheus.UntypedValue, float64(v))
	}
}

// maxOwners limits the series of owners to the largest ones.
const maxOwners = 100

func (s scrape) archive(a *archive.Status) {
	s.gauge("archive_agents", "Agents that run, on all hosts.", float64(a.Agents))
	s.gauge("archive_policy_valid", "Whether the policy file is free of errors.", number(a.PolicyError == ""))
	for level, percent := range map[string]float64{"high": a.High, "low": a.Low} {
		s.gauge("archive_watermark_ratio", "Use of the data device at which releases start (high) and stop (low).",
			percent/100, "level", level)
	}
	for _, t := range a.States {
		s.gauge("archive_files", "Files by state, as an agent last saw them.", float64(t.Files), "state", t.State)
		s.gauge("archive_bytes", "Size of the files by state.", float64(t.Bytes), "state", t.State)
	}
	owners := slices.Clone(a.Owners)
	slices.SortStableFunc(owners, func(a, b archive.OwnerUse) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, o := range owners[:min(len(owners), maxOwners)] {
		s.gauge("archive_owner_bytes", "Size of the files of one of the 100 largest owners.", float64(o.Bytes),
			"kind", o.Kind, "id", fmt.Sprint(o.ID))
		s.gauge("archive_owner_online_bytes", "Online data of one of the 100 largest owners.", float64(o.OnlineBytes),
			"kind", o.Kind, "id", fmt.Sprint(o.ID))
	}
	for _, v := range a.Verified {
		s.counter("archive_copies_verified_total", "Copies that all hosts have found ok, damaged or unreadable.",
			v.Copies, "destination", v.Destination, "result", v.Result)
	}
	s.gauge("archive_queued_inodes", "Inodes that agents have to look at.", float64(a.Queued))
	s.timestamp("archive_oldest_pending", "When the first of the queued inodes is or was due.", a.OldestDue)
	var queued int64
	for _, r := range a.Requests {
		queued += r.Files
	}
	s.gauge("recalls_queued", "Files that stage requests still have to recall.", float64(queued))
	s.gauge("recalls_waiting", "Files for which programs of this mount wait.", float64(a.Waiting))
	failing := make(map[string]bool)
	for _, m := range a.Members {
		for name := range m.Failing {
			failing[name] = true
		}
	}
	for name := range failing {
		s.gauge("archive_destination_failing", "A destination that fails; absent while it works.", 1,
			"destination", name)
	}
}

func (s scrape) archiveTasks(tasks []archive.TaskStatus) {
	for _, t := range tasks {
		s.timestamp("archive_task_due", "When a task of the maintenance has to run next.", t.Due, "task", t.Name)
		s.timestamp("archive_task_last", "When a task last finished.", t.Last.Time, "task", t.Name)
		s.gauge("archive_task_failed", "Whether a task's last run failed.", number(t.Last.Error != ""), "task", t.Name)
		s.gauge("archive_task_files", "Files of a task's last run.", float64(t.Last.Files), "task", t.Name)
		s.gauge("archive_task_failures", "Files or objects that failed in a task's last run.",
			float64(t.Last.Failed), "task", t.Name)
		if t.Name == "dump" && t.Last.Error == "" {
			s.timestamp("last_metadata_dump", "When the last dump ended; absent if it failed.", t.Last.Time)
		}
	}
}
