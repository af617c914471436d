// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/quorum/slotchange"
)

// The original closes the connection on a command that it does not know, but answers OPEN_INO_MAP
// with zeros for a group without inodes. So our own questions to a mount travel in that command,
// with groups that no inode can have. This file tells them apart and answers them.

// question is one of the messages that arrive as OPEN_INO_MAP.
type question struct {
	name string
	// matches reports whether a request to the mount rid is this question.
	matches func(a format.NetOpenInoMapArgs, rid format.Rid) bool
	// needsVolume makes the answer wait until an upgrade has restored the volume. A mount that has
	// no volume yet answers with zeros.
	needsVolume bool
	answer      func(m *Mount, r *format.NetOpenInoMap)
}

// ownQuestions are tried in this order, because three of them share a [format.InfoGroup].
var ownQuestions = []question{
	{
		name:    "health of the devices",
		matches: func(a format.NetOpenInoMapArgs, _ format.Rid) bool { return a.Group == format.HealthGroup },
		answer:  func(m *Mount, r *format.NetOpenInoMap) { r.SetHealth(format.Health{Stalled: m.dev.stalled()}) },
	}, {
		name:    "sizes of the devices",
		matches: func(a format.NetOpenInoMapArgs, rid format.Rid) bool { return a == messages.SizesRequest(rid) },
		answer:  func(m *Mount, r *format.NetOpenInoMap) { r.Bits = messages.SizesAnswer(m.dev.sizes()) },
	}, {
		name:    "quorum slots",
		matches: func(a format.NetOpenInoMapArgs, rid format.Rid) bool { return a == slotchange.Question(rid) },
		answer:  func(m *Mount, r *format.NetOpenInoMap) { r.Bits = m.slotsAnswer() },
	}, {
		name:    "facts of this mount",
		matches: func(a format.NetOpenInoMapArgs, rid format.Rid) bool { return a.Group == format.InfoGroup(rid) },
		answer:  func(m *Mount, r *format.NetOpenInoMap) { r.SetInfo(m.status.info()) },
	}, {
		// The original's server passes such a request to all mounts, and combines their answers.
		name:    "question to another mount",
		matches: func(a format.NetOpenInoMapArgs, _ format.Rid) bool { return format.IsInfoGroup(a.Group) },
		answer:  func(*Mount, *format.NetOpenInoMap) {},
	}, {
		name:    "new cluster key",
		matches: func(a format.NetOpenInoMapArgs, _ format.Rid) bool { return a.Group == clusterkey.ReloadGroup },
		answer:  func(m *Mount, r *format.NetOpenInoMap) { r.Bits = m.reloadKeys() },
	}, {
		name: "new size of a file",
		matches: func(a format.NetOpenInoMapArgs, _ format.Rid) bool {
			_, ok := format.ParseSizeNews(a)
			return ok
		},
		needsVolume: true,
		answer: func(m *Mount, r *format.NetOpenInoMap) {
			news, _ := format.ParseSizeNews(r.Args)
			r.Bits = m.vol.Load().Grown(news.Ino, news.Size)
		},
	},
}

// openInodes is the command's own meaning, which every other request has.
var openInodes = question{
	name:        "open inodes",
	needsVolume: true,
	answer:      func(m *Mount, r *format.NetOpenInoMap) { r.Bits = m.vol.Load().OpenMap(r.Args.Group) },
}

func questionOf(args format.NetOpenInoMapArgs, rid format.Rid) question {
	for _, q := range ownQuestions {
		if q.matches(args, rid) {
			return q
		}
	}
	return openInodes
}

// handleOpenMap answers an OPEN_INO_MAP request of the server.
func (m *Mount) handleOpenMap(_ uint64, args format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
	q := questionOf(args, m.rid)
	if q.needsVolume && !m.awaitContinued() {
		m.log.Debug("the mount is stopping, and leaves a request unanswered", "question", q.name)
		return
	}
	resp := format.NetOpenInoMap{Args: args}
	if !q.needsVolume || m.vol.Load() != nil {
		q.answer(m, &resp)
	}
	reply(resp, nil)
}
