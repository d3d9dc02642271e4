package bulk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// header is the row of a CSV file that names its columns.
type header struct {
	delimiter string
	line      int // 0 if no row names columns of the schema
	known     int // how many it names
	above     int // the line of a row above it that is too full for a title, or 0
}

var usualDelimiters = []string{",", ";", "\t", "|"}

// findHeader returns the first row of head that names columns, with the delimiter under which it names the most.
func findHeader(head []byte, c *columns, d Dialect) (best header) {
	delimiters := usualDelimiters
	if d.Delimiter != "" {
		delimiters = []string{d.Delimiter}
	}
	for _, delimiter := range delimiters {
		if h := headerBy(delimiter, head, c, d.HeaderLine); h.known > best.known {
			best = h
		}
	}
	return best
}

func headerBy(delimiter string, head []byte, c *columns, line int) header {
	const titles = 100 // rows that may precede the header
	r := newCSV(bytes.NewReader(head), delimiter, false)
	fullest, above := 0, 0
	for range titles + line {
		p, fields, _ := r.read()
		if p.from == 0 {
			break
		}
		known := countFunc(fields, c.knows)
		filled := countFunc(fields, filled)
		switch {
		case line != 0 && p.from == line:
			return header{delimiter, line, known, 0}
		case line == 0 && (known >= 2 || known == 1 && len(fields) == 1):
			if fullest < filled {
				above = 0
			}
			return header{delimiter, p.from, known, above}
		case filled > fullest:
			fullest, above = filled, p.from
		}
	}
	return header{}
}

func (c *columns) knows(name string) bool {
	_, err := c.resolve(name, "column")
	return err == nil || c.opens(name)
}

func countFunc(fields []string, counts func(string) bool) (n int) {
	for _, field := range fields {
		if counts(field) {
			n++
		}
	}
	return n
}

// likelyDelimiter returns the delimiter that the first line has most often, so that an error can name its columns.
func likelyDelimiter(head []byte) string {
	first, _, _ := bytes.Cut(head, []byte("\n"))
	return slices.MaxFunc(usualDelimiters, func(a, b string) int {
		return bytes.Count(first, []byte(a)) - bytes.Count(first, []byte(b))
	})
}

// begin reads up to the header, which is the first row from line on, and checks it.
func (r *csvRows) begin(line int, c *columns) error {
	for {
		p, fields, err := r.read()
		switch {
		case errors.Is(err, io.EOF) && line > 1:
			return inputError("--header-line %d: the input has no such line", line)
		case errors.Is(err, io.EOF):
			return nil
		case p.from == 0:
			return err
		case p.from < line:
		case err != nil:
			return inputError("read the header of the CSV: it %v", err)
		default:
			return r.name(fields, c)
		}
	}
}

// isHeader reports whether a row names columns: it repeats the header, or most of its cells are names.
func (r *csvRows) isHeader(fields []string) bool {
	if slices.EqualFunc(fields, r.header, func(field, name string) bool { return strings.TrimPrefix(field, byteOrderMark) == name }) {
		return true
	}
	if slices.ContainsFunc(fields, func(field string) bool { return field != "" && digits(field[:1]) }) {
		return false // as nearly all records
	}
	known := countFunc(fields, r.columns.knows)
	return known >= 2 && 2*known > len(fields)
}

// name gives the columns their keys.
func (r *csvRows) name(names []string, c *columns) error {
	r.header, r.columns = slices.Clone(names), c
	var unknown []string
	for i, name := range names {
		unnamed := strings.TrimSpace(name) == ""
		if unnamed {
			name = fmt.Sprint("#", i+1)
		}
		if c.opens(name) {
			r.nested = append(r.nested, i)
			continue
		}
		if c.selector.reads(name) {
			if c.clash(selected(name), r.cells) != nil {
				return inputError("the header names the column %q twice", name)
			}
			r.cells = append(r.cells, cell{name: selected(name)})
			r.places = append(r.places, i)
		}
		key, err := c.resolve(name, "column")
		key = c.partOfAt(key, r.cells)
		switch {
		case !utf8.ValidString(name) && len(name) <= maxName:
			return inputError("the header's column %q %w", name, errEncoding)
		case err != nil && unnamed && !c.lenient:
			r.unnamed = append(r.unnamed, i)
		case err != nil && len(names) == 1 && len(name) <= maxName:
			return inputError("the header is the one column %q: name what separates the columns with --delimiter, or the header's line with --header-line", name)
		case errors.Is(err, errUnknown):
			unknown = append(unknown, name)
			r.watchForClocks(name, i)
		case errors.As(err, new(Doubt)):
			return err
		case err != nil:
			return InputError{err}
		case key == "":
		case slices.ContainsFunc(r.cells, func(c cell) bool { return c.name == key }):
			return inputError("the header names the column %q twice", key)
		default:
			if err := c.clash(key, r.cells); err != nil {
				return inputError("the header %v", err)
			}
			r.cells, r.places = append(r.cells, cell{name: key}), append(r.places, i)
		}
	}
	if err := c.unknown(unknown, "column"); err != nil {
		return InputError{err}
	}
	for _, place := range slices.Concat(r.places, r.nested) {
		r.needed = max(r.needed, place+1)
	}
	return nil
}
