// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tapeservice

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"scoutfs/archive/tape"
)

// Metrics returns the handler that Prometheus scrapes.
func Metrics(s *tape.Server) http.Handler { return collector(s.Status).handler() }

type collector func() *tape.Status

func (c collector) handler() http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(out chan<- prometheus.Metric) {
	st := c()
	// labels are the names of the labels, and then their values.
	add := func(name, help string, value int64, labels ...string) {
		kind, n := prometheus.GaugeValue, len(labels)/2
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		desc := prometheus.NewDesc("scoutfs_tape_"+name, help, labels[:n], nil)
		out <- prometheus.MustNewConstMetric(desc, kind, float64(value), labels[n:]...)
	}
	add("spool_size_bytes", "The limit of the spool.", st.SpoolSize)
	add("spool_used_bytes", "Uploads and recalled objects in the spool.", st.SpoolUsed)
	add("recalls_waiting", "Objects that wait to be read.", int64(st.Recalls))
	add("written_bytes_total", "Objects written to cartridges.", st.BytesWritten)
	add("read_bytes_total", "Objects read from cartridges.", st.BytesRead)
	for _, d := range st.Devices {
		add("drive_errors_total", "Failures of a drive or the changer.", int64(d.Errors), "serial", d.Serial)
		add("drive_loads_total", "Cartridges that a drive has mounted.", int64(d.Loads), "serial", d.Serial)
		add("drive_bytes_total", "Data that a drive has read and written.", d.Bytes, "serial", d.Serial)
		add("drive_corrected_errors_total", "Errors that a drive has corrected.", d.Corrected, "serial", d.Serial)
		add("drive_uncorrected_errors_total", "Errors that a drive could not correct.", d.Uncorrected, "serial",
			d.Serial)
		for _, a := range d.Alerts {
			add("drive_alert", "A flag of TapeAlert of the last day.", 1, "serial", "flag", d.Serial,
				fmt.Sprint(a.Flag))
		}
	}
	for _, p := range st.Pools {
		add("stored_bytes", "Objects of a pool.", p.Bytes, "pool", p.Name)
		add("room_bytes", "Room on the cartridges of a pool that are at hand.", p.Room, "pool", p.Name)
		add("blank_cartridges", "Labelled cartridges without objects.", int64(p.Blank), "pool", p.Name)
		add("commits_waiting", "Objects that wait to be written.", int64(p.Commits), "pool", p.Name)
	}
	for _, c := range st.Cartridges {
		if c.Pool != "" {
			add("cartridge_errors_total", "Failures of a cartridge.", int64(c.Errors), "cartridge", c.Name)
			add("cartridge_corrected_errors_total", "Errors that drives have corrected on a cartridge.", c.Corrected,
				"cartridge", c.Name)
		}
		if c.Room != nil {
			add("cartridge_room_bytes", "Room on a cartridge, without compression.", *c.Room, "cartridge", c.Name)
		}
		for _, a := range c.Alerts {
			add("cartridge_alert", "A flag of TapeAlert since the last verification.", 1, "cartridge", "flag",
				c.Name, fmt.Sprint(a.Flag))
		}
	}
	found := make(map[string]int64)
	for _, f := range Judge(st) {
		found[f.Code]++
	}
	for _, c := range Checks {
		add("health_findings", "Findings of scoutfs health.", found[c.Code], "code", "severity", c.Code,
			c.Severity.String())
	}
}
