// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scoutfs_test

import (
	"fmt"
	"log"
	"math"
	"os"

	client "github.com/versity/scoutfs-go"
)

// This program lists the files of a volume in the order in which their contents have changed, as
// archive software does to find its work. It must run as root on a host that has the volume
// mounted.
func Example() {
	mount, err := os.Open("/mnt/archive")
	if err != nil {
		log.Fatal(err)
	}
	defer mount.Close()

	// A real archiver stores the last entry that it has processed, and continues behind it.
	first := client.InodesEntry{}
	last := client.InodesEntry{Major: math.MaxUint64, Ino: math.MaxUint64}
	changes := client.NewQuery(mount, client.ByDSeq(first, last))
	for {
		entries, err := changes.Next()
		if err != nil {
			log.Fatal(err)
		}
		if len(entries) == 0 {
			return
		}
		for _, entry := range entries {
			path, err := client.InoToPath(mount, entry.Ino)
			if err != nil { // the file may have been deleted meanwhile
				log.Printf("inode %d: %v", entry.Ino, err)
				continue
			}
			fmt.Println(entry.Major, path)
		}
	}
}
