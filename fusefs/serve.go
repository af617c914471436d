// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"log"
	"log/slog"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/host/callers"
)

// capabilities are what we ask of the kernel beyond go-fuse's own list:
// see doc/reference/semantics.md#fuse-flags.
const capabilities = fuse.CAP_DONT_MASK | fuse.CAP_EXPORT_SUPPORT | fuse.CAP_IOCTL_DIR | fuse.CAP_ASYNC_DIO |
	fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_SETXATTR_EXT | fuse.CAP_CACHE_SYMLINKS | fuse.CAP_DIRECT_IO_ALLOW_MMAP

// handler also tells the files when the kernel has replies, and which requests wait.
type handler struct {
	fuseconn.Handler
	*kernelcache.Files
	fs *FS
}

var (
	_ fuseconn.Follower = handler{}
	_ fuseconn.Deferrer = handler{}
)

// HandleRequest implements [fuseconn.Handler].
func (h handler) HandleRequest(in, out [][]byte) (int, fuse.Status) {
	n := h.fs.refuseAlias(in, out)
	if n > 0 {
		return n, fuse.OK
	}
	return h.fs.handleDurably(h.Handler, translateSyncfs(in), out)
}

// Handler answers the requests of one mount: pass it to [fuseconn.Conn.Serve].
func (f *FS) Handler() fuseconn.Handler {
	return handler{fs: f, Files: f.files, Handler: fuse.NewProtocolServer(f, &fuse.MountOptions{
		MaxWrite:                 fuseconn.MaxWrite,
		MaxBackground:            callers.MaxBackground,
		ExtraCapabilities:        capabilities,
		EnableLocks:              f.opts.FileLocks != nil,
		EnableAcl:                !f.opts.NoACL,
		IDMappedMount:            true, // needs Linux 6.12, see identify
		EnableSymlinkCaching:     true,
		ExplicitDataCacheControl: true,
		PanicHandler: func(r any) fuse.Status {
			panic(r) // the program is wrong: end before it does harm
		},
		Logger: quiet(f.log),
	})}
}

// MountOptions are the options that a mount of the volume gives to the
// kernel's FUSE.
func MountOptions() []string { return []string{"default_permissions", "allow_other"} }

// quiet hands go-fuse's own messages to our log.
func quiet(l *slog.Logger) *log.Logger { return slog.NewLogLogger(l.Handler(), slog.LevelDebug) }
