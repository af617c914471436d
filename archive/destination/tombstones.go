// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import "strings"

// TombstonesDir in the state directory has an empty file DESTINATION.OBJECT for each object that a
// repack is about to delete. A repack may pause between its last check and the deletion for so long
// that it is taken for dead, so an undelete must not use such an object.
const TombstonesDir = "deleting"

// Condemned returns the objects that a repack may delete at any moment. The list is complete if the
// caller keeps new repacks from starting.
func (set *Set) Condemned() (map[Place]bool, error) {
	_, list, err := set.dir.List(TombstonesDir)
	places := make(map[Place]bool)
	for _, e := range list {
		name, object, _ := strings.Cut(e.Name, ".")
		places[Place{name, object}] = true
	}
	return places, err
}
