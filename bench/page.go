// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"time"
)

// pageText is one page without anything that would have to be fetched.
//
//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// Page writes results as one HTML page, with the distribution of latencies, the rate over time,
// and, if jobs differ in their block size or number of files, the cost against that.
func Page(w io.Writer, results []*Result) error {
	type row struct {
		Name, What, Rate, BW, Mean, P50, P99, Max, CPU string
		Latency, Rates                                 *plot
	}
	var data struct {
		Machine string
		Time    string
		Rows    []row
		Costs   []*plot
	}
	data.Machine, data.Time = ThisMachine().String(), time.Now().Format(time.DateTime)
	data.Costs = costPlots(results)
	for _, r := range results {
		h := r.both()
		data.Rows = append(data.Rows, row{
			Name: r.Job.Name, What: fmt.Sprintf("%s %s, %d bytes, depth %d, %d jobs", r.Job.Engine, r.Job.operation(),
				r.Job.BlockSize, r.Job.Depth, r.Job.NumJobs),
			Rate: Number(r.Rate()),
			BW:   Number(float64(r.Dirs[Read].Bytes+r.Dirs[Write].Bytes) / 1e6 / r.Elapsed.Seconds()),
			Mean: time.Duration(h.Mean()).String(), P50: h.Percentile(50).String(), P99: h.Percentile(99).String(),
			Max: time.Duration(h.max).String(), CPU: Number(r.cpuNanos() / 1e3), Latency: latencyPlot(r),
			Rates: ratePlot(r.Rates),
		})
	}
	return pageTemplate.Execute(w, data)
}

// both are the latencies of reads and writes.
func (r *Result) both() *Histogram {
	h := r.Dirs[Read].Lat
	h.merge(&r.Dirs[Write].Lat)
	return &h
}

// cpuNanos is the CPU time of an operation.
func (r *Result) cpuNanos() float64 { return float64(r.User+r.System) / float64(max(r.Ops(), 1)) }

var (
	countLabel = inUnits(1000, "", "k", "M", "G")
	nanosLabel = inUnits(1000, " ns", " µs", " ms", " s")
	bytesLabel = inUnits(1024, " B", " KiB", " MiB", " GiB")
)

// latencyPlot is logarithmic in the share too, which keeps the tail visible.
func latencyPlot(r *Result) *plot {
	p := &plot{
		X: axis{Title: "latency", base: 10, label: nanosLabel},
		Y: axis{Title: "% of operations at least this slow", base: 10, label: countLabel},
	}
	for d, name := range []string{"read", "write"} {
		h := &r.Dirs[d].Lat
		left := h.n
		for ns, count := range h.bins {
			p.add(name, float64(ns), 100*float64(left)/float64(h.n))
			left -= count
		}
	}
	return p
}

func ratePlot(rates []float64) *plot {
	p := &plot{X: axis{Title: "seconds", label: countLabel}, Y: axis{Title: "operations a second", label: countLabel}}
	for i, r := range rates {
		p.add("all workers", float64(i+1)*RateStep.Seconds(), r)
	}
	return p
}

// costPlots have a line for each kind of job: against the block size if it moves data, otherwise
// against the number of files.
func costPlots(results []*Result) []*plot {
	cost := axis{Title: "CPU time of an operation", base: 10, label: nanosLabel}
	blocks := &plot{X: axis{Title: "block size", base: 4, label: bytesLabel}, Y: cost, Dots: true}
	files := &plot{X: axis{Title: "files or items", base: 10, label: countLabel}, Y: cost, Dots: true}
	for _, r := range results {
		kind := r.Job.Engine + " " + r.Job.operation()
		if r.Dirs[Read].Bytes+r.Dirs[Write].Bytes > 0 {
			blocks.add(fmt.Sprintf("%s, depth %d", kind, r.Job.Depth), float64(r.Job.BlockSize), r.cpuNanos())
		} else {
			files.add(kind, float64(r.Job.Files), r.cpuNanos())
		}
	}
	return slices.DeleteFunc([]*plot{blocks, files}, func(p *plot) bool { return !p.Any() })
}
