// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

func newArchiveManifest() *cobra.Command {
	return &cobra.Command{
		Use: "manifest [PATH...]", Short: "print the SHA-256 of files without a recall",
		Example: "  scoutfs archive manifest /mnt/archive/projects >projects.sha256",
		Long: `Print a line in the format of sha256sum for each file at and below each PATH. The digests
are those that agents have recorded for rules with fixity = "sha256", so no data is read.

Files without a digest of their present contents are named on standard error, and the
command then exits with 1. Users other than root get the files that they may read.`,
		RunE: onFiles(func(a *archiveCall) error {
			if out := a.c.OutOrStdout(); !wantsJSON(a.c) && !isTerminal(out) {
				a.c.SetOut(text.Unwrap(out)) // sha256sum needs the bytes of the names
			}
			return failures(a.files.Manifest(a.ctx, a.args, func(e archive.ManifestEntry) error {
				a.print(e, "%s", e)
				return nil
			}))
		}),
	}
}
