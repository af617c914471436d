// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// An unmount does not wait until a file with many xattrs is deleted. The scan of the next mount
// deletes the rest, from wherever the unmount has stopped.
func TestCloseLeavesDeletions(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.DeleteWait = time.Nanosecond }})
	v := m.v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	const xattrs = 2000 // each is a transaction of its own
	for i := range xattrs {
		ok(t, v.Setxattr(root, f, fmt.Sprintf("user.%d", i), []byte("x"), 0))
	}
	ok(t, v.Unlink(root, rootIno, "f"))
	m.close()
	w.check()
	next := w.mount(mountOptions{})
	ok(t, next.v().ScanOrphans(context.Background()))
	testenv.Await(t, "the deletion", func() bool {
		return v.Metrics().InodeDeleted+next.v().Metrics().InodeDeleted == 1
	})
	next.close()
	w.check()
}
