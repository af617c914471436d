// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"scoutfs/base/text"
	"scoutfs/host/envfile"
)

// archiveEnv is the environment of scoutfs-archive@.service.
const archiveEnv = "/etc/scoutfs/archive.env"

// variableSets are variables that only make sense together. For example, the token of the agent
// would spoil the keys of the caller, and its keys would override the caller's profile.
var variableSets = [][]string{
	{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"},
	{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"},
	{"AWS_REGION", "AWS_DEFAULT_REGION"},
	{"HTTP_PROXY", "http_proxy"},
	{"HTTPS_PROXY", "https_proxy"},
	{"NO_PROXY", "no_proxy"},
}

var readsArchiveEnv sync.Once

// useArchiveEnv lets a command of root reach the destinations as the agent does.
func useArchiveEnv(say io.Writer) {
	if !isProgram || os.Geteuid() != 0 {
		return
	}
	readsArchiveEnv.Do(func() {
		variables, err := envfile.Read(archiveEnv)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			fmt.Fprintf(say, "warning: the agent's environment is not used: %s\n", text.SafeLine(err.Error()))
		}
		envfile.SetMissing(variables, variableSets)
	})
}
