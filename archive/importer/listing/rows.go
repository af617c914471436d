// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"scoutfs/archive/env"
	"scoutfs/base/text"
)

const (
	maxLine       = 1 << 20 // bytes
	maxTitleLines = 20      // the lines before the header
	maxRowLines   = 8       // the lines of one row with line breaks in quotes
)

// row is a line of a list, by the first names in fieldNames.
type row map[string]string

// fieldNames are the fields of a list, and their other spellings.
var fieldNames = [][]string{
	{"path", "pathname", "filepath", "fullpath", "name", "filename", "file"}, {"pathbase64"},
	{"key", "object", "objectkey"}, {"offset"}, {"size", "bytes", "length", "filesize", "sizebytes"}, {"position"},
	{"mtime", "modified", "lastmodified", "lastmodifieddate", "modtime"}, {"atime", "accessed"},
	{"mode", "permissions", "perm", "perms"}, {"uid", "user", "owner"}, {"gid", "group"},
	{"sha256", "sha256sum"}, {"type"}, {"target", "linktarget"}, {"linkgroup"}, {"dataversion"},
	{"xattrs"}, {"xattrsbase64"}, {"acl"}, {"defaultacl"}, {"isdir"}, {"metadata"},
}

// rcloneFields are in the output of "rclone lsjson", and say nothing that a file keeps.
var rcloneFields = []string{"Name", "MimeType", "Tier", "ID", "IsBucket"}

// unknownSize is the size that rclone gives to an object whose storage does not tell it.
const unknownSize = "-1"

var inNames = strings.NewReplacer("_", "", "-", "", " ", "", "\u00a0", "", "(", "", ")", "", "#", "")

// fieldsOf returns the field of each column, or "". Of several spellings, the first one in
// fieldNames counts.
func fieldsOf(columns []string) (fields []string, _ error) {
	fields = make([]string, len(columns))
	var plain []string
	for _, name := range columns {
		plain = append(plain, inNames.Replace(strings.ToLower(strings.TrimSpace(name))))
	}
	for _, names := range fieldNames {
		for _, name := range names {
			i := slices.Index(plain, name)
			if i < 0 {
				continue
			}
			if slices.Contains(plain[i+1:], name) {
				return nil, fmt.Errorf("the field %s occurs twice: remove one", name)
			}
			fields[i] = names[0]
			break
		}
	}
	return fields, nil
}

// rowReader reads JSON lines or CSV. A bad line takes no other line with it.
type rowReader struct {
	in      *bufio.Reader
	ahead   []string // lines that were read
	nr      int      // the number of the first line in ahead
	err     error
	unknown func(column string)

	comma           rune // 0 for JSON
	columns, fields []string
}

func newRowReader(r io.Reader, unknown func(string)) *rowReader {
	in := bufio.NewReaderSize(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), maxLine)
	return &rowReader{in: in, nr: 1, unknown: unknown}
}

// has reports whether ahead has the index i. A line that is too long has maxLine bytes there.
func (r *rowReader) has(i int) bool {
	for len(r.ahead) <= i && r.err == nil {
		b, err := r.in.ReadSlice('\n')
		line := string(b)
		for length := maxLine; err == bufio.ErrBufferFull; length += maxLine {
			_, err = r.in.ReadSlice('\n')
			if length >= text.MaxList {
				err = fmt.Errorf("line %d is %w", r.nr+len(r.ahead), text.TooLargeError(text.MaxList))
			}
		}
		r.err = err
		if err == nil || err == io.EOF && line != "" {
			r.ahead = append(r.ahead, strings.TrimRight(line, "\r\n\x1a"))
		}
	}
	return i < len(r.ahead)
}

func (r *rowReader) drop(lines int) {
	r.ahead = r.ahead[lines:]
	r.nr += lines
}

func (r *rowReader) setColumns(columns []string) error {
	fields, err := fieldsOf(columns)
	if err != nil {
		return err
	}
	r.columns = columns
	r.fields = fields
	for i, field := range fields {
		if field == "" && columns[i] != "" {
			r.unknown(columns[i])
		}
	}
	return nil
}

// start finds out the format, and reads up to the first row.
func (r *rowReader) start() error {
	for i := 0; i < maxTitleLines && r.has(i); i++ {
		if strings.Contains(r.ahead[i], "\r") {
			return fmt.Errorf("line %d has a CR without an LF: end all lines with LF or CRLF", i+1)
		}
		if strings.HasPrefix(strings.TrimSpace(r.ahead[i]), "{") {
			return nil
		}
		var best []string
		for _, comma := range ",;\t|" {
			columns, _ := splitCSV(r.ahead[i], comma)
			fields, err := fieldsOf(columns)
			isName := func(f string) bool { return f == "path" || f == "pathbase64" || f == "key" }
			if len(columns) > len(best) && (err != nil || slices.ContainsFunc(fields, isName)) {
				best = columns
				r.comma = comma
			}
		}
		if best != nil {
			r.drop(i + 1)
			return env.Wrap(r.setColumns(best), "line %d", i+1)
		}
	}
	return cmp.Or(env.Ignore(r.err, io.EOF),
		errors.New("it has neither a JSON object on each line, nor a CSV header such as path,size,key"))
}

// each calls fn for the rows that are not empty. It must follow start.
func (r *rowReader) each(fn func(line int, _ row, _ error) error) error {
	for r.has(0) {
		nr, values, err := r.nr, []string(nil), error(nil)
		switch line := r.ahead[0]; {
		case len(line) >= maxLine-8:
			err = errors.New("it is longer than 1 MiB")
		case strings.Trim(line, " \t,;|\"[]") == "":
		case r.comma == 0:
			values, err = r.nextJSON()
		default:
			values, err = r.nextCSV()
		}
		r.drop(1)
		if err == nil && (values == nil || slices.Equal(values, r.columns)) { // joined lists repeat the header
			continue
		}
		found := make(row, len(values))
		for i, value := range values {
			found[r.fields[i]] = value
		}
		if err := fn(nr, found, err); err != nil {
			return err
		}
	}
	return env.Ignore(r.err, io.EOF)
}

func splitCSV(text string, comma rune) ([]string, error) {
	if !strings.Contains(text, `"`) {
		return strings.Split(text, string(comma)), nil
	}
	r := csv.NewReader(strings.NewReader(text))
	r.Comma = comma
	values, err := r.Read()
	if err != nil {
		return nil, errors.New("its quotes do not match: put a field with a quote into quotes, and double that quote")
	}
	return values, nil
}

// nextCSV drops all lines of the next row but the last.
func (r *rowReader) nextCSV() ([]string, error) {
	values, err := splitCSV(r.ahead[0], r.comma)
	for n := 1; err != nil && n < maxRowLines && r.has(n); n++ {
		if joined, _ := splitCSV(strings.Join(r.ahead[:n+1], "\n"), r.comma); len(joined) == len(r.fields) {
			r.drop(n)
			return joined, nil
		}
	}
	if err != nil {
		return nil, err
	}
	n := min(len(values), len(r.fields))
	if strings.TrimSpace(strings.Join(slices.Concat(values[n:], r.columns[n:]), "")) != "" {
		return nil, fmt.Errorf("it has %d fields, and the header has %d", len(values), len(r.fields))
	}
	for i := range n {
		if strings.HasPrefix(r.columns[i], " ") { // the separator has a space
			values[i] = strings.TrimLeft(values[i], " ")
		}
	}
	return values[:n], nil
}

func (r *rowReader) nextJSON() ([]string, error) {
	var object map[string]json.RawMessage
	line := strings.TrimRight(r.ahead[0], ", \t")
	if err := json.Unmarshal([]byte(line), &object); err != nil || len(object) == 0 {
		return nil, errors.New("it is no JSON object with fields")
	}
	if columns := slices.Sorted(maps.Keys(object)); !slices.Equal(columns, r.columns) {
		if err := r.setColumns(columns); err != nil {
			return nil, err
		}
	}
	values := make([]string, len(r.columns))
	for i, name := range r.columns {
		switch raw := object[name]; {
		case raw[0] == '"':
			_ = json.Unmarshal(raw, &values[i]) // it is valid
			if strings.Contains(values[i], "\ufffd") && !strings.Contains(line, "\ufffd") && r.fields[i] != "" {
				return nil, fmt.Errorf("%s is not UTF-8: use CSV, or path_base64", name)
			}
		case string(raw) == "null":
		case r.fields[i] == "mode":
			values[i] = jsonNumber + string(raw)
		default:
			values[i] = string(raw)
		}
	}
	return values, nil
}
