// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// IsUTF8Locale reports whether the environment asks for characters in UTF-8.
func IsUTF8Locale() bool {
	locale := strings.ToLower(cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_CTYPE"), os.Getenv("LANG")))
	return strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8")
}

// parser reads the words of a command line from left to right.
type parser struct {
	*Command
	args      []string
	hasAction bool
	hasText   bool      // an action prints something that is not JSON
	today     time.Time // the end of the day from which ages count
	syntax    syntax    // the dialect of regular expressions
}

// Parse reads a command line: paths, and then an expression. It looks up the users and the files
// that the expression names.
func Parse(args []string, o Options) (*Command, error) {
	p := &parser{Command: &Command{o: o}, args: args, today: o.Now}
	for p.accept("-P", "--") {
	}
	for word, ok := p.peek(); ok && !startsExpression(word); word, ok = p.peek() {
		p.Paths, p.args = append(p.Paths, word), p.args[1:]
	}
	t := always
	var err error
	if _, ok := p.peek(); ok {
		t, err = p.list()
	}
	switch _, more := p.peek(); {
	case p.Help != "":
		return p.Command, nil
	case err != nil:
		return nil, err
	case more:
		return nil, errors.New("there is a ')' without a '('")
	case p.json && p.hasText:
		return nil, errors.New("--json cannot be combined with -print0 or -printf: leave one out")
	}
	p.test = t
	if !p.hasAction {
		p.test = and(t, p.print)
	}
	return p.Command, nil
}

func startsExpression(word string) bool {
	return len(word) > 1 && word[0] == '-' || word == "(" || word == "!"
}

// peek returns the next word. It takes the options of the command, which may stand anywhere.
func (p *parser) peek() (word string, ok bool) {
	for ; len(p.args) > 0; p.args = p.args[1:] {
		switch p.args[0] {
		case "--json":
			p.json = true
		case "--help", "-help", "-h", "-?":
			p.Help = "help"
		case "--usage":
			p.Help = "usage"
		default:
			return p.args[0], true
		}
	}
	return "", false
}

// accept takes the next word if it is one of words.
func (p *parser) accept(words ...string) bool {
	word, ok := p.peek()
	if ok = ok && slices.Contains(words, word); ok {
		p.args = p.args[1:]
	}
	return ok
}

func always(*subject) bool { return true }

func and(x, y test) test { return func(s *subject) bool { return x(s) && y(s) } }

// chain parses operands for as long as more reports that another one follows.
func chain(operand func() (test, error), more func() bool, join func(x, y test) test) (test, error) {
	t, err := operand()
	for err == nil && more() {
		var next test
		next, err = operand()
		t = join(t, next)
	}
	return t, err
}

func (p *parser) list() (test, error) {
	return chain(p.alternatives, func() bool { return p.accept(",") },
		func(x, y test) test { return func(s *subject) bool { x(s); return y(s) } })
}

func (p *parser) alternatives() (test, error) {
	return chain(p.conjunction, func() bool { return p.accept("-o", "-or") },
		func(x, y test) test { return func(s *subject) bool { return x(s) || y(s) } })
}

func (p *parser) conjunction() (test, error) {
	return chain(p.operand, func() bool {
		word, ok := p.peek()
		return p.accept("-a", "-and") || ok && !slices.Contains([]string{"-o", "-or", ",", ")"}, word)
	}, and)
}

func (p *parser) operand() (test, error) {
	word, ok := p.peek()
	if !ok {
		return nil, errors.New("the expression stops where a test must follow")
	}
	p.args = p.args[1:]
	switch word {
	case "!", "-not":
		t, err := p.operand()
		return func(s *subject) bool { return !t(s) }, err
	case "(":
		t, err := p.list()
		if err == nil && !p.accept(")") {
			err = errors.New("there is a '(' without a ')'")
		}
		return t, err
	case ")", ",", "-o", "-or", "-a", "-and":
		return nil, fmt.Errorf("a test must come before '%s'", word)
	}
	if t := p.plain(word); t != nil {
		return t, nil
	}
	withArg := p.withArgument(word)
	if withArg == nil {
		return nil, refusal(word)
	}
	if len(p.args) == 0 {
		return nil, fmt.Errorf("%s needs an argument", word)
	}
	arg := p.args[0]
	p.args = p.args[1:]
	t, err := withArg(arg)
	if err != nil {
		return nil, fmt.Errorf("%s %q: %w", word, arg, err)
	}
	return t, nil
}

// refusal says why a word is no test, and what to do instead.
func refusal(word string) error {
	var advice string
	switch word {
	case "-exec", "-execdir", "-ok", "-okdir":
		advice = "pipe the output of -print0 into 'xargs -0 COMMAND'"
	case "-delete":
		advice = "pipe the output of -print0 into 'xargs -0 rm'"
	case "-ls", "-fls":
		advice = `use -printf '%i %k %M %n %u %g %s %T+ %p\n'`
	case "-fprint", "-fprint0", "-fprintf":
		advice = "redirect the output"
	case "-quit":
		advice = "pipe the output into 'head -n 1'"
	case "-depth", "-d":
		advice = "pipe the output into 'sort -r', which puts a directory after its contents"
	case "-L", "-H", "-follow", "-xtype":
		advice = "symbolic links are not followed, so use find(1)"
	case "-readable", "-writable", "-executable":
		advice = "use -perm"
	case "-fstype", "-context", "-used", "-files0-from":
		advice = "use find(1)"
	default:
		if !strings.HasPrefix(word, "-") {
			return fmt.Errorf("%q is no test: put paths before the expression, and quote patterns", word)
		}
		return fmt.Errorf("unknown test %q", word)
	}
	return fmt.Errorf("%s is not offered: %s", word, advice)
}
