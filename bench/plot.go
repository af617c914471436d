// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

const plotWidth, plotHeight = 420.0, 180.0 // as in page.html

// plot is a chart of lines.
type plot struct {
	X, Y  axis
	Dots  bool // each point is a measurement of its own
	lines []plotLine
}

type plotLine struct {
	name   string
	points [][2]float64
}

// axis is linear from zero, or logarithmic.
type axis struct {
	Title     string
	base      float64 // the base of a logarithmic axis, otherwise 0
	label     func(float64) string
	low, high float64 // the least and the greatest value
}

// add adds a point to the line of a name, unless a logarithmic axis has no place for it.
func (p *plot) add(name string, x, y float64) {
	if p.X.base > 0 && x <= 0 || p.Y.base > 0 && y <= 0 {
		return
	}
	if len(p.lines) == 0 {
		p.X.low, p.Y.low = x, y
	}
	p.X.low, p.X.high = min(p.X.low, x), max(p.X.high, x)
	p.Y.low, p.Y.high = min(p.Y.low, y), max(p.Y.high, y)
	i := slices.IndexFunc(p.lines, func(l plotLine) bool { return l.name == name })
	if i < 0 {
		i, p.lines = len(p.lines), append(p.lines, plotLine{name: name})
	}
	p.lines[i].points = append(p.lines[i].points, [2]float64{x, y})
}

// steps are at least two round values that enclose the values of the axis.
func (a *axis) steps() (steps []float64) {
	high := cmp.Or(a.high, 1)
	unit := math.Pow(10, math.Floor(math.Log10(high/5)))
	for _, factor := range []float64{2, 2.5, 2} { // makes the unit 2, 5 or 10 times as large
		if high > 5*unit {
			unit *= factor
		}
	}
	for i := 0; i < 2 || steps[i-1] < high; i++ {
		v := float64(i) * unit
		if a.base > 0 {
			v = math.Pow(a.base, math.Floor(math.Log2(a.low)/math.Log2(a.base))+float64(i))
		}
		steps = append(steps, v)
	}
	return steps
}

// scale returns the function that places values between two coordinates.
func (a *axis) scale(from, to float64) func(float64) float64 {
	steps := a.steps()
	first, last := steps[0], steps[len(steps)-1]
	return func(v float64) float64 {
		share := v / last
		if a.base > 0 {
			share = math.Log(v/first) / math.Log(last/first)
		}
		return math.Round(10*(from+share*(to-from))) / 10
	}
}

type tick struct {
	At    float64
	Label string
}

func (a *axis) ticks(from, to float64) (ticks []tick) {
	place := a.scale(from, to)
	for _, v := range a.steps() {
		ticks = append(ticks, tick{place(v), a.label(v)})
	}
	return ticks
}

func (p *plot) XTicks() []tick { return p.X.ticks(0, plotWidth) }
func (p *plot) YTicks() []tick { return p.Y.ticks(plotHeight, 0) }

// Any reports whether there is a line to draw.
func (p *plot) Any() bool { return p.X.low < p.X.high }

// svgLine is a line in the coordinates of the drawing.
type svgLine struct {
	Name, Path string
	Hue        int
	Points     [][2]float64
}

func (p *plot) Lines() (lines []svgLine) {
	x, y := p.X.scale(0, plotWidth), p.Y.scale(plotHeight, 0)
	for n, l := range p.lines {
		out := svgLine{Name: l.name, Hue: (210 + 137*n) % 360} // the golden angle keeps any number of hues apart
		var path strings.Builder
		for i, q := range slices.SortedStableFunc(slices.Values(l.points),
			func(a, b [2]float64) int { return cmp.Compare(a[0], b[0]) }) {
			out.Points = append(out.Points, [2]float64{x(q[0]), y(q[1])})
			fmt.Fprintf(&path, "%c%g %g", "ML"[min(i, 1)], x(q[0]), y(q[1]))
		}
		out.Path = path.String()
		lines = append(lines, out)
	}
	return lines
}

// inUnits labels values in the largest unit that fits; each is factor times the one before.
func inUnits(factor float64, units ...string) func(float64) string {
	return func(v float64) string {
		i := 0
		for ; v >= factor && i < len(units)-1; i++ {
			v /= factor
		}
		return fmt.Sprintf("%.5g%s", v, units[i])
	}
}
