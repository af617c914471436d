// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/base/glob"
	"scoutfs/base/text"
	"scoutfs/host/owners"
	"scoutfs/query"
)

// plain returns the test of a word that takes no argument, or nil.
func (p *parser) plain(word string) test {
	switch word {
	case "-true", "-xdev", "-mount", "-noleaf", "-ignore_readdir_race", "-noignore_readdir_race", "-warn", "-nowarn":
		return always
	case "-false":
		return func(*subject) bool { return false }
	case "-empty": // the size of a directory is that of its names
		return func(s *subject) bool {
			return s.Size == 0 && (s.Type() == syscall.S_IFREG || s.Type() == syscall.S_IFDIR)
		}
	case "-nouser":
		return func(s *subject) bool { return owners.Users.Name(s.UID) == "" }
	case "-nogroup":
		return func(s *subject) bool { return owners.Groups.Name(s.GID) == "" }
	case "-offline":
		return func(s *subject) bool { return s.OfflineBlocks > 0 }
	case "-daystart":
		y, m, d := p.o.Now.Date()
		p.today = time.Date(y, m, d, 0, 0, 0, 0, p.o.Now.Location()).Add(day)
		return always
	case "-prune":
		p.want.Way = query.Walk
		return func(s *subject) bool { s.Prune(); return true }
	case "-print":
		p.hasAction = true
		return p.print
	case "-print0":
		p.hasAction, p.hasText = true, true
		return func(s *subject) bool { s.out = append(p.appendPath(s), 0); return true }
	}
	return nil
}

func (c *Command) print(s *subject) bool {
	if c.json {
		s.out = s.json(s.out, s.File)
	} else {
		s.out = append(c.appendPath(s), '\n')
	}
	return true
}

func (c *Command) appendPath(s *subject) []byte {
	if c.o.Quote {
		return append(s.out, text.SafeName(string(s.wholePath()))...)
	}
	return s.AppendPath(s.out)
}

// maker makes a test of its argument.
type maker func(arg string) (test, error)

// withArgument returns the maker of a word that takes one argument, or nil.
func (p *parser) withArgument(word string) maker {
	fold := strings.HasPrefix(word, "-i")
	switch word {
	case "-name", "-iname":
		return p.pattern(fold, func(s *subject) []byte { return s.Name })
	case "-path", "-ipath", "-wholename", "-iwholename":
		return p.pattern(fold, (*subject).wholePath)
	case "-lname", "-ilname":
		return func(arg string) (test, error) {
			t, err := p.pattern(fold, (*subject).target)(arg)
			return and(func(s *subject) bool { return s.Type() == syscall.S_IFLNK }, t), err
		}
	case "-regex", "-iregex":
		return func(arg string) (test, error) { return p.regex(arg, fold) }
	case "-regextype":
		return p.regexType
	case "-type":
		return typeTest
	case "-size":
		return sizeTest
	case "-perm":
		return permTest
	case "-user":
		return owner(owners.Users, uidOf)
	case "-group":
		return owner(owners.Groups, gidOf)
	case "-uid":
		return numeric(uidOf)
	case "-gid":
		return numeric(gidOf)
	case "-links":
		return numeric(func(s *subject) uint64 { return uint64(s.Nlink) })
	case "-inum":
		return numeric(func(s *subject) uint64 { return uint64(s.Ino) })
	case "-project":
		return numeric(func(s *subject) uint64 { return s.Proj })
	case "-samefile":
		return sameFile
	case "-mindepth", "-maxdepth":
		return func(arg string) (test, error) { return always, p.depth(word, arg) }
	case "-state":
		return p.state
	case "-destination":
		return p.destination
	case "-printf":
		return p.printf
	}
	return p.timeTest(word)
}

func uidOf(s *subject) uint64 { return uint64(s.UID) }
func gidOf(s *subject) uint64 { return uint64(s.GID) }

func (s *subject) target() []byte {
	if s.Type() != syscall.S_IFLNK {
		return nil
	}
	return s.Target()
}

func (p *parser) pattern(fold bool, of func(*subject) []byte) maker {
	return func(arg string) (test, error) {
		g, err := glob.Compile(arg, fold, p.o.UTF8)
		return func(s *subject) bool { return g.Match(of(s)) }, err
	}
}

// cutSign returns what cmp.Compare must give for +N, N and -N.
func cutSign(arg string) (sign int, rest string) {
	if rest, ok := strings.CutPrefix(arg, "+"); ok {
		return 1, rest
	}
	if rest, ok := strings.CutPrefix(arg, "-"); ok {
		return -1, rest
	}
	return 0, arg
}

var errNumber = errors.New("it must be a number, with + for more or - for less")

func numeric(of func(*subject) uint64) maker {
	return func(arg string) (test, error) {
		sign, digits := cutSign(arg)
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return nil, errNumber
		}
		return func(s *subject) bool { return cmp.Compare(of(s), n) == sign }, nil
	}
}

var sizeUnits = map[string]uint64{
	"": 512, "b": 512, "c": 1, "w": 2, "k": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40,
}

func sizeTest(arg string) (test, error) {
	number := strings.TrimRight(arg, "bcwkMGT")
	unit := sizeUnits[arg[len(number):]]
	t, err := numeric(func(s *subject) uint64 { return (s.Length() + unit - 1) / unit })(number)
	if err != nil || unit == 0 {
		return nil, errors.New("it must be a size such as +100M; the units are c, w, b, k, M, G and T")
	}
	return t, nil
}

// typeLetters has the letter of each file type, at its bits of the mode.
const typeLetters = "UpcUdUbUfUlUsUUU"

func typeTest(arg string) (test, error) {
	var types uint32
	for letter := range strings.SplitSeq(arg, ",") {
		at := strings.Index(typeLetters, letter)
		if at <= 0 || len(letter) != 1 {
			return nil, errors.New("it must be one of f, d, l, p, s, b and c, or several with commas")
		}
		types |= 1 << at
	}
	return func(s *subject) bool { return types&(1<<(s.Type()>>12)) != 0 }, nil
}

func owner(list *owners.List, of func(*subject) uint64) maker {
	return func(arg string) (test, error) {
		id, ok := list.ID(arg)
		if !ok {
			n, err := strconv.ParseUint(arg, 10, 32)
			if err != nil {
				return nil, errors.New("this host does not know the name: give the number")
			}
			id = uint32(n)
		}
		return func(s *subject) bool { return of(s) == uint64(id) }, nil
	}
}

func sameFile(arg string) (test, error) {
	var st syscall.Stat_t
	if err := syscall.Lstat(arg, &st); err != nil {
		return nil, err
	}
	return func(s *subject) bool { return uint64(s.Ino) == st.Ino && s.q.Dev == st.Dev }, nil
}

func (p *parser) depth(word, arg string) error {
	n, err := strconv.ParseUint(arg, 10, 31)
	switch {
	case err != nil:
		return errors.New("it must be a number from 0 on")
	case word == "-mindepth":
		p.minDepth = int(n)
	default:
		p.want.Levels = int(n) + 1
	}
	return nil
}

func (p *parser) state(arg string) (test, error) {
	var known []string
	for s := range archive.Damaged + 1 {
		known = append(known, s.String())
	}
	states := strings.Split(arg, ",")
	if slices.ContainsFunc(states, func(s string) bool { return !slices.Contains(known, s) }) {
		return nil, fmt.Errorf("it must be one of %s, or several with commas", strings.Join(known, ", "))
	}
	p.needsArchive = true
	return func(s *subject) bool { return slices.Contains(states, s.State()) }, nil
}

func (p *parser) destination(name string) (test, error) {
	p.needsArchive, p.destinations = true, append(p.destinations, name)
	return func(s *subject) bool { return slices.Contains(s.Destinations(), name) }, nil
}
