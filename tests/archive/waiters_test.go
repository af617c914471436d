// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"testing"

	. "scoutfs/tests/harness"
)

// waiterProgram uses a file in the way that its name says, and prints the name with the outcome.
const waiterProgram = `
import errno, fcntl, mmap, os, signal, sys
name = sys.argv[1]
kind = name.split(".")[0]
fd = os.open(name, os.O_RDWR | {"directwrite": os.O_DIRECT, "directread": os.O_DIRECT, "append": os.O_APPEND}.get(kind, 0))
signal.signal(signal.SIGIO, signal.SIG_IGN)
try:
    if kind.startswith("lease"): fcntl.fcntl(fd, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    if kind in ("read", "directread", "leaseread"): os.preadv(fd, [mmap.mmap(-1, 4096)], 8192)
    if kind in ("write", "directwrite", "append", "leasewrite"): os.pwrite(fd, mmap.mmap(-1, 4096), 8192)
    if kind == "truncate": os.ftruncate(fd, 10000)
    if kind == "map": os.write(os.open("/dev/shm", os.O_TMPFILE | os.O_WRONLY), mmap.mmap(fd, 4096))
    print(name, "ok")
except OSError as e: print(name, "failed" if e.errno in (errno.EIO, errno.EFAULT) else e)
`

// TestEachWaiterIsServed has programs that hold the kernel's lock of the inode or a lease while
// they wait. The first copy of their files is good or lost, or both copies are lost.
func TestEachWaiterIsServed(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	NoError(t, "write the program", os.WriteFile(a.On("../waiter.py"), []byte(waiterProgram), 0o600))
	a.Do(`
		for outcome in good second lost; do
			for kind in read write append truncate map directread directwrite leaseread leasewrite; do random 20000 $kind.$outcome; done
			A run --once .
		done
		A release .; rm $(object copy1 read.second) $(object copy1 read.lost) $(object copy2 read.lost)`)
	a.Agent()
	a.Do(`
		for f in *; do timeout -s KILL 90 python3 -IS ../waiter.py $f >> ../outcomes & done; wait
		alike <(sort ../outcomes) <(ls | sed -E 's/\.lost$/& failed/; s/\.(good|second)$/& ok/' | sort)
		all damaged *.lost; says 'last recall: .*no good copy' A ls append.lost`)
}
