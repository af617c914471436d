// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/host/process"
	"scoutfs/offline/check"
)

// The periodic check runs in a process of its own, the worker, so that neither its memory nor a
// crash on damaged blocks can harm the mount. The worker opens only the devices: an open file would
// keep the mount from being unmounted. It exits when its standard input is closed.

// WorkerFlag makes scoutfs check the worker.
const WorkerFlag = "periodic-worker"

const (
	memoryPoll     = 100 * time.Millisecond
	loggedFindings = 10          // how many findings the daemon logs
	exitWait       = time.Second // the time to wait for a killed worker, whose device may hang
)

// Job is the input of the worker.
type Job struct {
	Meta, Data   string
	Super        []byte // a pinned format.Super
	Rate, Memory uint64 // the same as in messages.CheckSettings
}

// Answer is the output of the worker.
type Answer struct {
	Result   messages.CheckResult
	Findings []string // the first ones
}

// Spawn has a worker do a job.
func Spawn(ctx context.Context, job Job) (a Answer, err error) {
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "check", "--"+WorkerFlag)
	cmd.Args[0], cmd.Env, cmd.Stdout, cmd.Stderr = "scoutfs", []string{}, &out, &errs
	in, err := cmd.StdinPipe()
	if err != nil {
		return a, err
	}
	if err := process.Unprotected(cmd.Start); err != nil {
		return a, err
	}
	_ = json.NewEncoder(in).Encode(job) // it fails only if the worker has exited, and Wait says why
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err = <-exited:
	case <-ctx.Done():
		select {
		case <-exited:
		case <-time.After(exitWait):
		}
		return a, context.Cause(ctx)
	}
	if err != nil {
		line, _, _ := strings.Cut(errs.String(), "\n")
		return a, fmt.Errorf("%w: %s", err, line)
	}
	return a, json.Unmarshal(out.Bytes(), &a)
}

// Work is the worker. The process must exit when it returns.
func Work(in io.Reader, out io.Writer) error {
	var job Job
	if err := json.NewDecoder(in).Decode(&job); err != nil {
		return fmt.Errorf("only a daemon can use --%s: %w", WorkerFlag, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	meta, err := block.Open(job.Meta, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	data, err := block.Open(job.Data, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	runtime.GOMAXPROCS(1)
	debug.SetMemoryLimit(int64(job.Memory / 4 * 3)) // garbage must not count against job.Memory
	a, err := job.do(ctx, meta, data, memoryInUse)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(a)
}

// memoryInUse is what the Go runtime has taken from the system and not given back, in bytes.
func memoryInUse() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64()
}

// do makes the check within the limits of the job. It does not wait for a check that it gives up.
func (job Job) do(ctx context.Context, meta, data block.Device, memory func() uint64) (a Answer, err error) {
	super, ok := format.Load[format.Super](job.Super)
	if !ok || job.Rate == 0 {
		return a, errors.New("the job lacks a super block or a rate")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var locating atomic.Bool
	var r *check.Report
	began, done := time.Now(), make(chan error, 1)
	go func() {
		var err error
		r, err = run(ctx, &paced{Device: meta, rate: job.Rate}, data, check.Options{
			Pinned: &super, BeforeLocating: func() error { locating.Store(true); return nil },
		})
		done <- err
	}()
	for poll := time.Tick(memoryPoll); memory() <= job.Memory; {
		select {
		case err := <-done:
			if err != nil {
				return a, err
			}
			return answerOf(r, time.Since(began)), nil
		case <-ctx.Done():
			return a, ctx.Err()
		case <-poll:
		}
	}
	if locating.Load() {
		return Answer{Result: messages.CheckResult{Secs: uint32(time.Since(began).Seconds()), Unlocated: true}}, nil
	}
	return a, fmt.Errorf("it needs more than %d MiB of memory: raise the option check_memory_mb", job.Memory>>20)
}

func answerOf(r *check.Report, took time.Duration) Answer {
	a := Answer{Result: Summary(r, took)}
	for _, f := range r.Findings[:min(len(r.Findings), loggedFindings)] {
		if f.Severity != check.Oddity {
			a.Findings = append(a.Findings, f.String())
		}
	}
	return a
}
