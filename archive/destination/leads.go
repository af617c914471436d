// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import "iter"

// leadsPart is the part of a register that has its leads.
const leadsPart = "leads"

// Lead is the kind of a place where a search for deleted files has to look. The leads of a
// destination are its guides, and the objects that none of these knows. With them, a search need
// not list the destination. Each new object becomes a lead, and each guide replaces some.
type Lead string

// The kinds of leads.
const (
	NoLead     Lead = ""
	ObjectLead Lead = "object"
	GuideLead  Lead = "guide"
)

// EachLead calls fn for all leads, in no order.
func (r *Register) EachLead(fn func(id string, kind Lead)) error {
	return r.each(leadsPart, func(id, value string) { fn(id, Lead(value)) })
}

// SetLeads adds leads of a kind, or removes them with [NoLead].
func (r *Register) SetLeads(kind Lead, ids iter.Seq[string]) error {
	return r.change(func(yield func(change) bool) {
		ids(func(id string) bool { return yield(change{leadsPart, id, string(kind)}) })
	})
}
