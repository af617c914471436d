// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const atimeFlags = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME

// mountFlags are the options of mount(8) that do not depend on the type of the file
// system. Those without flags are for mount(8) itself and for systemd, or have no effect:
// no kernel has mandatory locks any more, and iversion would make the kernel count
// changes by itself, of which it sees only those of this host.
var mountFlags = map[string]struct {
	set, clear uintptr
}{
	"ro": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"noatime": {set: unix.MS_NOATIME, clear: atimeFlags}, "atime": {clear: unix.MS_NOATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"relatime": {set: unix.MS_RELATIME, clear: atimeFlags}, "norelatime": {clear: unix.MS_RELATIME},
	"strictatime": {set: unix.MS_STRICTATIME, clear: atimeFlags}, "nostrictatime": {clear: unix.MS_STRICTATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
	"nosymfollow": {set: unix.MS_NOSYMFOLLOW}, "symfollow": {clear: unix.MS_NOSYMFOLLOW},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS},
	"dirsync": {set: unix.MS_DIRSYNC}, "silent": {set: unix.MS_SILENT}, "loud": {clear: unix.MS_SILENT},
	"iversion": {}, "noiversion": {}, "mand": {}, "nomand": {},
	"defaults": {}, "auto": {}, "noauto": {}, "_netdev": {}, "nofail": {},
	"user": {}, "nouser": {}, "users": {}, "nousers": {}, "owner": {}, "noowner": {}, "group": {}, "nogroup": {},
}

// IsFlag reports whether opt is a generic option of mount(8).
func IsFlag(opt string) bool {
	_, ok := mountFlags[opt]
	return ok
}

// FlagNames are all options for which [IsFlag] is true, in order.
func FlagNames() []string { return slices.Sorted(maps.Keys(mountFlags)) }

// IsSecurityOption reports whether opt is for SELinux or Smack, which take it out of
// the options of any file system.
func IsSecurityOption(opt string) bool {
	name, _, hasValue := strings.Cut(opt, "=")
	return hasValue && slices.Contains([]string{
		"context", "fscontext", "defcontext", "rootcontext",
		"smackfsdef", "smackfsfloor", "smackfshat", "smackfsroot", "smackfstransmute",
	}, name) || opt == "seclabel"
}

// LabelsRoot reports whether such an option concerns only the root of the file system.
func LabelsRoot(opt string) bool {
	name, _, _ := strings.Cut(opt, "=")
	return name == "rootcontext" || name == "smackfsroot" || name == "smackfstransmute"
}

// Explain adds what the kernel does not say: FUSE refuses options that no security
// module has taken.
func Explain(err error, options []string) error {
	i := slices.IndexFunc(options, IsSecurityOption)
	if i < 0 || !errors.Is(err, unix.EINVAL) {
		return err
	}
	if _, missing := os.Stat("/sys/fs/selinux/enforce"); missing != nil {
		return fmt.Errorf("%w (%s: SELinux is not active on this host)", err, options[i])
	}
	return fmt.Errorf("%w (the kernel's log says whether %s is the reason)", err, options[i])
}

// FlagBits converts generic options to flags of mount(2). The last one of several contradicting
// options counts.
func FlagBits(options []string) (flags uintptr, err error) {
	for _, o := range options {
		m, ok := mountFlags[o]
		if !ok {
			return 0, fmt.Errorf("unknown option %q: %w", o, unix.EINVAL)
		}
		flags = flags&^m.clear | m.set
	}
	return flags, nil
}

// Remount gives what is mounted on dir other generic options; see [IsFlag].
// It loses those that are not given again; see [CurrentFlags].
func Remount(dir string, options []string) error {
	flags, err := FlagBits(options)
	if err == nil {
		err = unix.Mount("", dir, "", unix.MS_REMOUNT|flags, "")
	}
	if errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("remount %s: %w (a file is open for writing)", dir, err)
	}
	if err != nil {
		return fmt.Errorf("remount %s: %w", dir, err)
	}
	return nil
}

// CurrentFlags are the generic options of what is mounted on dir, a path without
// symbolic links.
func CurrentFlags(dir string) (options []string) {
	m, _ := Top(dir)
	for o := range strings.SplitSeq(m.Options+","+m.SuperOptions, ",") {
		if IsFlag(o) && o != "rw" { // the mount may be read-only and the file system not, or the reverse
			options = append(options, o)
		}
	}
	return options
}
