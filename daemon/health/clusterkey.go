// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"strings"
)

// Notices returns what an administrator should know of some mounts although nothing is wrong. Their
// severity is OK. A stranger can cause one, so none may raise an alert.
func Notices(mounts ...Facts) (list []Finding) {
	for _, f := range mounts {
		if f.Vitals == nil {
			continue
		}
		as := func(code string) report { return reportTo(&list, Finding{Code: code, Dir: f.Dir}) }
		bootNotices(&f, as("boot_needs_help"))
		switchNotices(&f, as("fencing_unchecked"))
		for _, notice := range f.archiveHealth().Notices {
			command := ""
			if notice.Code == "archive_paused" {
				command = f.command("archive resume")
			}
			as(notice.Code)(command, "%s", notice.Message)
		}
		if f.Vitals.ClusterKey == nil {
			continue
		}
		add := func(code, command, message string, args ...any) {
			as(code)(f.command(command+" -p"), message, args...)
		}
		k := f.Vitals.ClusterKey
		if k.Mode.IsChanging() {
			add("cluster_key_changing", "cluster-key status", "the cluster key is %s, and the leader waits for %s",
				strings.ReplaceAll(string(k.Mode), "_", " "), cmp.Or(strings.Join(k.Waiting, ", "), "no mount"))
		}
		if k.Refused != "" {
			add("mount_without_key", "cluster-key off", "the leader refuses a mount of host %s that has no cluster "+
				"key: if that mount is yours, upgrade its program, or turn the key off to admit it", k.Refused)
		}
	}
	return list
}

func clusterKeyDamaged(f *Facts, found report) {
	if k := f.Vitals.ClusterKey; k != nil && k.Damaged {
		found(f.command("cluster-key rotate -p"), "both blocks of the cluster key are damaged, so no further mount "+
			"can start: write a new key, and find out what has written to the metadata device")
	}
}
