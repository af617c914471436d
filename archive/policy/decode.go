// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/pelletier/go-toml/v2"

	"scoutfs/base/text"
)

// document is the layout of the file.
type document struct {
	Policy
	Sources map[string]string
	Log     *logLimits
	Limits  map[string]limitsText
	Rules   []ruleText `toml:"rule"`
	Objects struct {
		Size        Size
		Files       int
		Wait        Duration
		SegmentSize Size `toml:"segment_size"`
	}
	Release struct {
		High, Low      float64
		MinAge         Duration `toml:"min_age"`
		Small          Size
		BeforeReadBack bool `toml:"before_read_back"`
		RequireCopy    bool `toml:"require_copy"` // older files have it; every release needs a copy
	}
	Recall struct {
		OnAccess   bool `toml:"on_access"`
		CheckReads bool `toml:"check_reads"`
	}
	Maintenance struct {
		KeepDeleted keepTime   `toml:"keep_deleted"`
		DumpEvery   Duration   `toml:"dump_every"`
		RepackEvery Duration   `toml:"repack_every"`
		DrillEvery  Duration   `toml:"drill_every"`
		VerifyEvery Duration   `toml:"verify_every"`
		VerifyRate  *fixedRate `toml:"verify_rate"`
		ScrubEvery  Duration   `toml:"scrub_every"`
		ScrubRate   *fixedRate `toml:"scrub_rate"`
	}
}

// logLimits is [log]. Each is nil unless it is set.
type logLimits struct {
	Keep *logTime
	Size *Size
}

// limitsText is the entry of a destination in [limits].
type limitsText struct {
	rates
	Streams *int
	downloadLimits
}

// downloadLimits bound what the maintenance reads from a destination. Each is nil unless it is set.
type downloadLimits struct {
	VerifyEvery *Duration `toml:"verify_every"`
	DrillBytes  *Size     `toml:"drill_bytes"`
}

// copyLimits divides [limits] between several fields, since the type of Policy.Limits must stay.
func (d *document) copyLimits(p *Policy) {
	for name, l := range d.Limits {
		if p.Limits == nil {
			p.Limits = make(map[string]struct{ Read, Write Size })
			p.streams = make(map[string]int)
			p.rates = make(map[string]rates)
			p.downloads = make(map[string]downloadLimits)
		}
		p.Limits[name] = struct{ Read, Write Size }{l.Read.mean(), l.Write.mean()}
		p.rates[name] = l.rates
		p.downloads[name] = l.downloadLimits
		if l.Streams != nil {
			p.streams[name] = *l.Streams
		}
	}
}

func (d *document) policy() *Policy {
	p, m := &d.Policy, &d.Maintenance
	p.Release.High = d.Release.High
	p.Release.Low = d.Release.Low
	p.Release.MinAge = d.Release.MinAge
	p.Release.Small = d.Release.Small
	p.releasesBeforeReadBack = d.Release.BeforeReadBack
	p.Recall.OnAccess = d.Recall.OnAccess
	to := &p.Maintenance
	to.KeepDeleted = Duration(m.KeepDeleted)
	to.DumpEvery, to.RepackEvery, to.DrillEvery = m.DumpEvery, m.RepackEvery, m.DrillEvery
	to.VerifyEvery, to.VerifyRate = m.VerifyEvery, (*Size)(m.VerifyRate)
	to.ScrubEvery, to.ScrubRate = m.ScrubEvery, (*Size)(m.ScrubRate)
	p.sources = d.Sources
	p.log = d.Log
	d.copyLimits(p)
	o := &d.Objects
	p.Objects.Size, p.Objects.Files, p.Objects.Wait, p.SegmentSize = o.Size, o.Files, o.Wait, o.SegmentSize
	for i := range d.Rules {
		p.Rules = append(p.Rules, d.Rules[i].rule(d.Recall.CheckReads))
	}
	p.defaultRule = Rule{Copies: p.defaultCopies(), checksReads: d.Recall.CheckReads}
	return p
}

// forever is the longest keep_deleted. It leaves room to add it to the time of day, or to add other
// durations to it, without an overflow.
const forever = 200 * 365 * 24 * time.Hour

// keepTime is a Duration that may also be "forever".
type keepTime struct{ time.Duration }

func (k *keepTime) UnmarshalText(b []byte) error {
	if strings.EqualFold(strings.TrimSpace(string(b)), "forever") {
		k.Duration = forever
		return nil
	}
	d, err := text.ParseDuration(string(b))
	k.Duration = min(d, forever)
	return err
}

// logTime is keep of [log]. If 6m is in force there, it counts as months, because the archive has
// no copy of the log, and its size has a limit anyway.
type logTime struct{ keepTime }

func (l *logTime) UnmarshalText(b []byte) error {
	if d, err := text.ParseLongDuration(string(b)); errors.Is(err, text.ErrTwoReadings) {
		l.Duration = min(d, forever)
		return nil
	}
	return l.keepTime.UnmarshalText(b)
}

// DecodeSettings reads another file of settings in the same way as a policy, into the struct that
// settings points to. It accepts the values with two readings, which may be in force.
func DecodeSettings(saved []byte, settings any) (UnclearValues, error) {
	content, err := text.Decode(saved)
	if err != nil {
		return nil, err
	}
	if err := decode(content, settings); err != nil {
		return nil, err
	}
	return findUnclear(content), nil
}

func unmarshal(text []byte, settings any) error {
	return toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(settings)
}

// decode is unmarshal with errors that name the line, and no types of Go.
func decode(text []byte, settings any) error {
	layout := reflect.TypeOf(settings).Elem()
	if err := checkKeys(text, layout); err != nil {
		return err
	}
	err := unmarshal(text, settings)
	if err == nil {
		return nil
	}
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		line, _ := unknown.Errors[0].Position()
		return noSetting(line, unknown.Errors[0].Key())
	}
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		return fmt.Errorf("line %d: %s", line, hideAddress(explainType(strings.TrimPrefix(err.Error(), "toml: "))))
	}
	// The decoder gives no position for a refused value without quotes. It is in the shortest part
	// of the text that has the error.
	length := sort.Search(len(text), func(n int) bool {
		found := unmarshal(text[:n], reflect.New(layout).Interface())
		return found != nil && found.Error() == err.Error()
	})
	return fmt.Errorf("line %d: %s", lineAt(text, length), hideAddress(err.Error()))
}

func lineAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }

func noSetting(line int, key []string) error {
	return fmt.Errorf("line %d: there is no setting %s", line, hideAddress(strings.Join(key, ".")))
}

// checkKeys finds the first unknown key, and values that are nested too deeply. The decoder would
// make a copy of the whole text for each unknown key.
func checkKeys(text []byte, layout reflect.Type) error {
	return walk(text, func(e element) error {
		if !isSetting(layout, e.key) {
			return noSetting(lineAt(text, e.keyOffset), e.key)
		}
		return nil
	})
}

// isSetting reports whether a key leads through the fields of t. Like the decoder it ignores case.
func isSetting(t reflect.Type, key []string) bool {
	if len(key) == 0 {
		return true
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return isSetting(t.Elem(), key)
	case reflect.Map:
		return isSetting(t.Elem(), key[1:])
	case reflect.Struct:
		field, ok := fieldsOf(t)[strings.ToLower(key[0])]
		return ok && isSetting(field, key[1:])
	}
	return true // a destination, or a table in place of a value, which the decoder refuses
}

// knownFields has the results of fieldsOf.
var knownFields sync.Map

// fieldsOf returns the types of the settings in a struct, by their names in lower case.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if fields, ok := knownFields.Load(t); ok {
		return fields.(map[string]reflect.Type)
	}
	fields := make(map[string]reflect.Type)
	for _, f := range reflect.VisibleFields(t) {
		if name := cmp.Or(f.Tag.Get("toml"), f.Name); f.IsExported() && !f.Anonymous && name != "-" {
			fields[strings.ToLower(name)] = f.Type
		}
	}
	knownFields.Store(t, fields)
	return fields
}

var wrongType = regexp.MustCompile(`^cannot decode TOML .* (\S+)$`)

// valueForms describes the values of the types of settings.
var valueForms = map[string]string{
	"float64":           "a number without quotes, such as 85",
	"int":               "a whole number without quotes",
	"bool":              "true or false, without quotes",
	"string":            "text in quotes",
	"[]string":          `a list such as ["one", "two"]`,
	"[]policy.copyText": `a list such as [{ to = "copy1", age = "4m" }]`,
	"policy.Size":       `a size such as "256M"`,
	"policy.rate":       `a rate such as "50M", or a timetable such as "08:00,10M 18:00,off"`,
	"policy.fixedRate":  `a rate such as "50M"`,
	"policy.logTime":    `a time such as "400d", or "forever"`,
	"policy.Duration":   `a time such as "10m"`,
	"policy.keepTime":   `a time such as "30d", or "forever"`,
}

// explainType replaces the decoder's message about a value of the wrong type.
func explainType(message string) string {
	m := wrongType.FindStringSubmatch(message)
	if m == nil {
		return message
	}
	if strings.HasSuffix(message, "policy.limitsText") {
		return `the value must be a table such as { write = "50M" }`
	}
	if strings.Contains(message, "Encrypt bool") && !strings.HasSuffix(message, " bool") {
		return "the value must be a table such as { compress = true }"
	}
	return "the value must be " + cmp.Or(valueForms[m[1]], "of another type")
}
