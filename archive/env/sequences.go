// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import "iter"

// Batches divides a sequence into lists of up to n elements.
func Batches[T any](all iter.Seq[T], n int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		var batch []T
		for v := range all {
			batch = append(batch, v)
			if len(batch) < n {
				continue
			}
			if !yield(batch) {
				return
			}
			batch = nil
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

// Filter returns the elements of a sequence that keep accepts.
func Filter[T any](all iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		all(func(v T) bool { return !keep(v) || yield(v) })
	}
}

// IsEmpty reports whether a sequence has no element.
func IsEmpty[T any](all iter.Seq[T]) bool {
	for range all {
		return false
	}
	return true
}
