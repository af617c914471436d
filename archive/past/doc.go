// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package past reads the files that an archive has for any time. It needs no volume, and cannot
// write to a destination. [Mount] shows it as a read-only file system.
//
//	"1d ago" --TimeOf--> visit --Root, Lookup, List--> tree ----> session ----> destinations
//	                                                    |                            ^
//	                                                    v                            |
//	                                                   File --> Reader --+-> extents-+  small files
//	                                                                     +-> pieces -+  large files
//
// Questions for names take the upper way, one at a time. Reads of data take the lower way, side by
// side. These are the words of the package:
//
//   - The [Library] is all that one mount knows. It has nothing to do with tape.
//   - A visit is a period in which programs use a time. During a visit, a name keeps its time, and
//     a past time keeps its tree (visits.go).
//   - A tree is the names of one time, which package catalog works out (trees.go).
//   - A session is one listing of the destinations, which several trees can share. A failure, its
//     age, or a question for a time that it may not know ends it (session.go, stores.go).
//   - A run is a part of an object with the small files of one directory (readahead.go).
//   - An extent is a part of an object that is cached in memory. Overfetch is the bytes that were
//     fetched and not read, and limits the size of new extents (extents.go).
//   - A piece is a part of a large copy that has its own checksum (reader.go). The pieces of
//     package catalog are something else.
package past
