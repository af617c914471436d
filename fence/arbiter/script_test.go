// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"scoutfs/fence/proof"
	"scoutfs/format"
)

// TestTranscripts runs the files in testdata. The command "mount votes=N" makes the machine of the
// mount with rid 1. Each line of its input has a time in seconds, an event and its arguments. The
// output repeats the lines that have a result.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var votes int
			d.ScanArgs(t, "votes", &votes)
			m := New(1, votes)
			var b strings.Builder
			for line := range strings.SplitSeq(d.Input, "\n") {
				w := words(strings.Fields(line))
				if result := step(t, m, w.secs(0), w[1], w[2:]); result != nil {
					fmt.Fprintf(&b, "%-32s -> %+v\n", line, result)
				}
			}
			return b.String()
		})
	})
}

type words []string

func (w words) has(flag string) bool     { return slices.Contains(w, flag) }
func (w words) rid(i int) format.Rid     { return format.Rid(w.number(i)) }
func (w words) secs(i int) time.Duration { return time.Duration(w.number(i)) * time.Second }

func (w words) number(i int) int {
	n, err := strconv.Atoi(w[i])
	if err != nil {
		panic(err)
	}
	return n
}

// each parses arguments such as "2,failed,fenced".
func each[T any](w words, parse func(words) T) (list []T) {
	for _, word := range w {
		list = append(list, parse(strings.Split(word, ",")))
	}
	return list
}

func parseRid(w words) format.Rid        { return w.rid(0) }
func parseRelayed(w words) proof.Request { return proof.Request{Rid: w.rid(0)} }

func parseRequest(w words) Request {
	return Request{parseRelayed(w), w.has("failed"), w.has("fenced"), w.has("answers"), w.has("stalled"), w.has("seen")}
}

func parseSlot(w words) Slot {
	return Slot{
		Nr: w.number(0), InUse: !w.has("ended"), Announced: w.has("announced"), Dead: w.has("dead"),
		Unlisted: w.has("unlisted"), Heard: w.has("heard"),
	}
}

func step(t *testing.T, m *Machine, now time.Duration, event string, w words) any {
	switch event {
	case "lease":
		return fmt.Sprintf("%v left, accepted %t", max(m.LeaseEnd()-now, 0), m.WasAccepted())
	case "inherit":
		m.Inherit()
	case "renew":
		return m.Renew(w.secs(0))
	case "expire":
		m.Expire(now)
	case "ask":
		return m.Ask(now)
	case "answered", "unanswered":
		return m.Asked(now, event == "answered")
	case "unsettled":
		return fmt.Sprintf("%d", m.Unsettled(each(w, parseRid)))
	case "proven":
		i := slices.Index(w, "awaited")
		m.Proven(each(w[:i], parseRid), each(w[i+1:], parseRid))
	case "lead":
		return describeWrite(m.Lead(now, format.Term(w.number(0)), each(w[1:], parseRequest)))
	case "wrote":
		m.Wrote()
	case "follow":
		return fmt.Sprint("read ", m.Follow(now))
	case "read":
		m.Read(now, each(w, parseRelayed))
	case "shown":
		var list []string
		for _, q := range m.Shown(now) {
			list = append(list, fmt.Sprintf("%d since %v error %t", q.Rid, q.Created, now < q.Retry))
		}
		return list
	case "agent-succeeded":
		m.AgentSucceeded(w.rid(0))
	case "agent-failed":
		m.AgentFailed(now, w.rid(0))
	case "stays":
		return Stays(now, w.has("old-member"))
	case "heard":
		m.Heard(now, Datagrams{Members: w.number(0), Serves: w.has("serves"), Timeout: 10 * time.Second})
		return m.Standing(now)
	case "probed": // each second, until the time after "until" if there is one
		m.Probed(now, w.number(0))
		for w.has("until") && now < w.secs(2) {
			now += time.Second
			m.Probed(now, w.number(0))
		}
		return m.Standing(now)
	case "holds":
		return each(w, func(w words) bool { return m.Holds(now, parseRequest(w)) })
	case "locks-out":
		return m.LocksOut()
	case "stamped":
		return fmt.Sprint("alive ", m.Stamped(w.rid(0), uint64(w.number(1))))
	case "yields":
		return m.Yields(now, Rivalry{Newcomer: w.has("newcomer"), HasMeans: w.has("means")})
	case "excused":
		return fmt.Sprintf("%05b", Excused(0, w[0] == "listed", each(w[1:], parseSlot)))
	default:
		t.Fatalf("unknown event %s", event)
	}
	return nil
}

func describeWrite(list []proof.Request, write bool) string {
	if !write {
		return "nothing"
	}
	var rids []format.Rid
	for _, q := range list {
		rids = append(rids, q.Rid)
	}
	return fmt.Sprintf("write %d", rids)
}
