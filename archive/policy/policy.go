// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package policy reads the policy file of an archive and finds the rule for a file. See doc/archive.md#policy.
package policy

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"sort"
	"strings"
	"syscall"
	"time"

	"github.com/pelletier/go-toml/v2"

	"scoutfs/internal/userinput"
)

// defaults is the start of each new policy file, and gives the values that a file leaves out.
//
//go:embed default.toml
var defaults string

// laterDefaults are the values of the settings that a new file only explains in comments: agents of
// the first release refuse a file with a key that they do not know.
const laterDefaults = `
[maintenance]
scrub_every = "180d"
scrub_rate = "20M"
`

// MaxSize is the length of the longest policy file: the last good one is kept in an xattr.
const MaxSize = 60000

// Policy is a valid policy file.
type Policy struct {
	Text         string            `toml:"-"`
	Destinations map[string]string // addresses by name
	Rules        []Rule            `toml:"rule"`
	Objects      struct {
		Size  Size
		Files int
		Wait  Duration
	}
	Release struct {
		High, Low float64  // percent
		MinAge    Duration `toml:"min_age"`
		Small     Size
	}
	Recall struct {
		OnAccess bool `toml:"on_access"`
	}
	Quota       struct{ By []string }
	Maintenance struct {
		KeepDeleted Duration `toml:"keep_deleted"`
		DumpEvery   Duration `toml:"dump_every"`
		RepackEvery Duration `toml:"repack_every"`
		DrillEvery  Duration `toml:"drill_every"`
		VerifyEvery Duration `toml:"verify_every"`
		VerifyRate  Size     `toml:"verify_rate"`
	}
	// These are scrub_every and scrub_rate of [maintenance]. A new field in Maintenance would change
	// its unnamed type, and break programs that spell the type out.
	ScrubEvery Duration `toml:"-"`
	ScrubRate  Size     `toml:"-"`
}

// document is the layout of the file.
type document struct {
	Policy
	Maintenance struct {
		KeepDeleted keepTime `toml:"keep_deleted"`
		DumpEvery   Duration `toml:"dump_every"`
		RepackEvery Duration `toml:"repack_every"`
		DrillEvery  Duration `toml:"drill_every"`
		VerifyEvery Duration `toml:"verify_every"`
		VerifyRate  Size     `toml:"verify_rate"`
		ScrubEvery  Duration `toml:"scrub_every"`
		ScrubRate   Size     `toml:"scrub_rate"`
	}
}

func (d *document) policy() *Policy {
	p, m := &d.Policy, &d.Maintenance
	to := &p.Maintenance
	to.KeepDeleted = Duration(m.KeepDeleted)
	to.DumpEvery, to.RepackEvery, to.DrillEvery = m.DumpEvery, m.RepackEvery, m.DrillEvery
	to.VerifyEvery, to.VerifyRate = m.VerifyEvery, m.VerifyRate
	p.ScrubEvery, p.ScrubRate = m.ScrubEvery, m.ScrubRate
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
	d, err := userinput.Duration(string(b))
	k.Duration = min(d, forever)
	return err
}

// Owners are the values of Quota.By, in the order of the sources of a quota rule.
var Owners = []string{"project", "user", "group"}

// Size is a number of bytes, with or without a unit.
type Size struct{ Bytes int64 }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Size) UnmarshalText(b []byte) error {
	n, err := userinput.Size(string(b))
	s.Bytes = int64(min(n, math.MaxInt64))
	return err
}

// Duration is a time with a unit. It is a struct so that a bare number is not taken for nanoseconds.
type Duration struct{ time.Duration }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) (err error) {
	d.Duration, err = userinput.Duration(string(b))
	return err
}

// New returns the text of a policy that copies all files to each of the addresses.
func New(addresses []string) string {
	var text strings.Builder
	var copies []string
	text.WriteString(defaults + "\n# Directories and buckets. After adding one, run 'scoutfs archive init MOUNT'.\n[destinations]\n")
	for i, address := range addresses {
		fmt.Fprintf(&text, "copy%d = %q\n", i+1, address)
		copies = append(copies, fmt.Sprintf(`{ to = "copy%d", age = "4m" }`, i+1))
	}
	fmt.Fprintf(&text, `
# The first rule whose conditions all hold applies: path, name, min_size, max_size, user, group, min_age, max_age.
# It has copies, or no_archive = true. With no_release = true its files stay online.
# With copy_within = "1d" a file that never rests gets a copy anyway when it has lacked one for a day.
# With verify_before_release = "30d" a release first reads the copies again, unless they were
# verified in the last 30 days; "0" means always. Upgrade all agents before you use these two.
#
# [[rule]]
# path = "scratch"
# no_archive = true

# A copy is made when the file has not changed for its age.
[[rule]]
copies = [%s]
`, strings.Join(copies, ", "))
	return text.String()
}

// Parse reads a policy file. Errors match EINVAL, and name the line or the setting.
func Parse(text []byte) (*Policy, error) {
	text = userinput.Text(text)
	d := &document{Policy: Policy{Text: string(text)}}
	err := errors.Join(d.decode([]byte(defaults)), d.decode([]byte(laterDefaults)), d.decode(text))
	p := d.policy()
	if err == nil {
		err = p.validate()
	}
	if err != nil {
		return nil, invalid{err}
	}
	return p, nil
}

type invalid struct{ error }

func (invalid) Is(target error) bool { return target == syscall.EINVAL }

func (d *document) unmarshal(text []byte) error {
	return toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(d)
}

// decode is unmarshal with errors that name the line, and no types of Go.
func (d *document) decode(text []byte) error {
	err := d.unmarshal(text)
	if err == nil {
		return nil
	}
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		line, _ := unknown.Errors[0].Position()
		return fmt.Errorf("line %d: there is no setting %s", line, strings.Join(unknown.Errors[0].Key(), "."))
	}
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		return fmt.Errorf("line %d: %s", line, explainType(strings.TrimPrefix(err.Error(), "toml: ")))
	}
	// The decoder gives no position for a refused value without quotes. It is in the shortest part of the text that has the error.
	length := sort.Search(len(text), func(n int) bool {
		found := new(document).unmarshal(text[:n])
		return found != nil && found.Error() == err.Error()
	})
	return fmt.Errorf("line %d: %w", 1+bytes.Count(text[:length], []byte("\n")), err)
}

var wrongType = regexp.MustCompile(`^cannot decode TOML .* (\S+)$`)

// valueForms describes the values of the types of settings.
var valueForms = map[string]string{
	"float64":         "a number without quotes, such as 85",
	"int":             "a whole number without quotes",
	"bool":            "true or false, without quotes",
	"string":          "text in quotes",
	"[]string":        `a list such as ["user"]`,
	"[]policy.Copy":   `a list such as [{ to = "copy1", age = "4m" }]`,
	"policy.Size":     `a size such as "256M"`,
	"policy.Duration": `a time such as "10m"`,
	"policy.keepTime": `a time such as "30d", or "forever"`,
}

// explainType replaces the decoder's message about a value of the wrong type.
func explainType(message string) string {
	m := wrongType.FindStringSubmatch(message)
	if m == nil {
		return message
	}
	return "the value must be " + cmp.Or(valueForms[m[1]], "of another type: see doc/archive.md")
}

var destinationName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,32}$`)

func (p *Policy) validate() error {
	switch r := &p.Release; {
	case len(p.Text) > MaxSize:
		return fmt.Errorf("the file is longer than %d bytes", MaxSize)
	case len(p.Destinations) == 0:
		return errors.New("[destinations] is missing or empty")
	case len(p.Rules) == 0:
		return errors.New("there is no [[rule]]")
	case p.Objects.Size.Bytes < 1 || p.Objects.Size.Bytes > 100<<30:
		return errors.New("objects.size must be from 1 to 100G")
	case p.Objects.Files < 1 || p.Objects.Files > 1_000_000:
		return errors.New("objects.files must be from 1 to 1000000")
	case !(0 <= r.Low && r.Low <= r.High && r.High <= 100):
		return errors.New("release.low and release.high must be from 0 to 100, and low not above high")
	}
	for name, address := range p.Destinations {
		if !destinationName.MatchString(name) {
			return fmt.Errorf("destination %q: a name has up to 32 letters, digits, - and _", name)
		}
		if !strings.HasPrefix(address, "/") && !strings.HasPrefix(address, "s3://") {
			return fmt.Errorf("destination %s: the address must start with / or s3://", name)
		}
	}
	for _, by := range p.Quota.By {
		if !slices.Contains(Owners, by) {
			return fmt.Errorf("quota.by: %q is not one of %s", by, strings.Join(Owners, ", "))
		}
	}
	for i := range p.Rules {
		p.Rules[i].Nr = i + 1
		if err := p.Rules[i].prepare(p); err != nil {
			return fmt.Errorf("rule %d: %w", i+1, err)
		}
	}
	return nil
}

// Names returns the names of the destinations, sorted.
func (p *Policy) Names() []string { return slices.Sorted(maps.Keys(p.Destinations)) }

// WithAddresses returns a policy in which destinations have other addresses, or are added. Comments stay.
func WithAddresses(text string, addresses map[string]string) (string, error) {
	for name, address := range addresses {
		p, err := Parse([]byte(text))
		if err != nil {
			return "", err
		}
		old := regexp.QuoteMeta(p.Destinations[name])
		find, with := regexp.QuoteMeta(name)+`\s*=\s*["']`+old+`["']`, fmt.Sprintf("%s = %q", name, address)
		if old == "" {
			find, with = `(?m)^\[destinations\].*`, "[destinations]\n"+with
		}
		text = regexp.MustCompile(find).ReplaceAllLiteralString(text, with)
	}
	return text, nil
}
