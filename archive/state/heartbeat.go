// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/client"
	"scoutfs/format"
)

// Each renewal of a note makes all mounts commit. So an agent also shows the time of its heartbeat
// with a [client.Gauge], and leaves its note alone while all other workers can read that. See
// doc/design/archive.md#heartbeats.

// gaugeFile is the file in an agent's directory that has the gauge.
const gaugeFile = "heartbeat"

// heart is what a worker has shown of itself.
type heart struct {
	note WorkerNote // the last one that was written

	gauge    client.Gauge // nil unless it is open
	gaugeIno format.Ino
}

func (h *heart) closeGauge() {
	if h.gauge != nil {
		h.gauge.Close()
	}
	h.gauge, h.gaugeIno = nil, 0
}

// beat shows that the worker lives, and makes its directory again if it was taken for dead.
func (w *Worker) beat() (format.Ino, error) {
	defer w.beating.Acquire()()
	workers, err := w.dir.Sub(WorkersDir)
	if err != nil {
		return 0, err
	}
	home, err := MakeDir(w.env.Volume, workers, w.Name)
	if err == nil {
		err = w.beatIn(home)
	}
	return home, env.Wrap(err, "write %s", w.dir.Path(WorkersDir, w.Name))
}

func (w *Worker) beatIn(home format.Ino) error {
	note := w.note(home)
	hasGauge := w.role == AgentRole && w.setGauge(home, note.Seen) == nil // otherwise the note serves
	last := w.heart.note
	last.Seen = note.Seen
	if hasGauge && reflect.DeepEqual(note, last) && w.mayRest(home) {
		return nil
	}
	w.heart.note = WorkerNote{} // a call that fails may have written it
	if err := WriteNote(w.env.Volume, home, "member", &note); err != nil {
		return err
	}
	w.heart.note = note
	return nil
}

func (w *Worker) note(home format.Ino) WorkerNote {
	v, self := w.env.Volume, &w.env.Process
	note := WorkerNote{
		WorkerInfo: WorkerInfo{
			Name: w.Name, Role: w.role, Host: self.Host, Mount: v.Dir(), PID: self.PID, PIDs: self.Space,
			Seen: w.env.Now(), Failing: make(map[string]string),
		},
		Level: level, MountID: v.MountID(), Rid: v.Rid(), Kinds: make(map[string]FailureKind), home: home,
	}
	for name, f := range w.failing() {
		note.Failing[name] = f.Text
		note.Kinds[name] = f.Kind
	}
	return note
}

func (w *Worker) setGauge(home format.Ino, now time.Time) error {
	v, h := w.env.Volume, &w.heart
	st, err := v.Lookup(home, gaugeFile)
	if err == unix.ENOENT {
		st.Ino, err = MakeFile(v, home, gaugeFile)
	}
	if err != nil {
		return err
	}
	if st.Ino != h.gaugeIno {
		h.closeGauge()
		if h.gauge, err = v.OpenGauge(st.Ino); err != nil {
			return err
		}
		h.gaugeIno = st.Ino
	}
	return h.gauge.Set(now.UnixNano())
}

// readGauge returns the last heartbeat that the gauge of a worker shows, or the zero time.
func (q *Queue) readGauge(home format.Ino) (time.Time, error) {
	var nanos int64
	st, err := q.env.Volume.Lookup(home, gaugeFile)
	if err == nil {
		nanos, err = q.env.Volume.ReadGauge(st.Ino)
	}
	if err != nil || nanos == 0 {
		return time.Time{}, env.Ignore(env.IgnoreGone(err), unix.ENOLCK)
	}
	return time.Unix(0, nanos), nil
}

// mayRest reports whether the gauge suffices. A worker whose gauge this one can read can also read
// this one's. Any other worker may still start and take this one for dead, so it must have no work
// to lose.
func (w *Worker) mayRest(home format.Ino) bool {
	entries, err := env.List(w.env.Volume, home)
	if err != nil || len(entries) > 1 {
		return false
	}
	alive, _, err := w.Workers()
	for _, m := range alive {
		if seen, _ := w.readGauge(m.home); seen.IsZero() {
			return false
		}
	}
	return err == nil
}
