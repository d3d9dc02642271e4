package bulk

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/units"
)

// csvRows reads CSV. encoding/csv parses each record that has quotes separately, so that a bad record doesn't affect
// the next.
type csvRows struct {
	in     *splitter
	comma  rune
	buffer *bufio.Reader // encoding/csv would allocate one for each record
	text   string        // of the last record
	fields []string      // valid until the next record is read

	columns *columns
	header  []string // as the file has it
	cells   []cell   // one for each column that is read
	places  []int    // of these columns
	unnamed []int    // the places of columns without a name, which must be empty
	nested  []int    // the places of columns that hold JSON, into which a flag's path leads
	needed  int      // how many columns a record must have: none behind them is read

	shortest int          // how many columns the shortest record so far has had; 0 before the first
	clocks   []clockWatch // of the columns that --ignore-others leaves out
}

func newCSV(in io.Reader, delimiter string, escaped bool) *csvRows {
	comma, _ := utf8.DecodeRuneInString(delimiter)
	return &csvRows{in: split(in, &quotes{comma: delimiter, escaped: escaped}), comma: comma, buffer: bufio.NewReader(nil)}
}

// next skips rows of empty cells, and repetitions of the header, which files have that were joined.
func (r *csvRows) next() (row, error) {
	for {
		p, fields, err := r.read()
		if p.from == 0 {
			return row{}, err // there is no record
		}
		if err == nil && !slices.ContainsFunc(fields, filled) {
			continue
		}
		if err == nil && r.isHeader(fields) {
			if slices.EqualFunc(fields, r.header, func(a, b string) bool { return fold(a) == fold(b) }) {
				continue
			}
			return row{}, doubt("line %d is a header with other columns than the first one: load each part of the file by itself, under a name of its own", p.from)
		}
		if err == nil && r.swallows(p) {
			err = fmt.Errorf("has a quoted field that runs on to line %d, although those lines look like separate "+
				"records: remove the quotes, or write the record as JSON", p.to)
		}
		next := row{line: p.from, err: err}
		if utf8.ValidString(r.text) {
			next.input = strings.TrimRight(r.text, "\r\n")
		}
		if err == nil {
			next.cells, next.err = r.fill(fields)
		}
		return next, nil
	}
}

func filled(field string) bool { return strings.TrimSpace(field) != "" }

// read returns the next record that isn't empty, with its fields or its error.
func (r *csvRows) read() (piece, []string, error) {
	for {
		r.in.quotes.fields = 1
		p, err := r.in.next()
		if err != nil {
			return piece{}, nil, err
		}
		fields, err := r.parse(p)
		if !errors.Is(err, io.EOF) {
			return p, fields, err
		}
	}
}

func (r *csvRows) parse(p piece) ([]string, error) {
	r.text = string(p.text)
	joined := ""
	if p.to > p.from {
		joined = fmt.Sprintf(": its quoted field runs on to line %d, so lines %d to %[1]d aren't loaded", p.to, p.from)
	}
	switch {
	case p.long:
		return nil, fmt.Errorf("is longer than %s%s", units.Bytes(maxRecord), joined)
	case p.open:
		return nil, fmt.Errorf("has a quote that isn't closed%s", joined)
	case r.in.quotes.fields > maxColumns:
		return nil, fmt.Errorf("has more than %d columns", maxColumns)
	}
	if r.in.quotes.escaped || !r.hasQuotes(p.text) {
		text := strings.TrimSuffix(strings.TrimSuffix(r.text, "\n"), "\r")
		if text == "" {
			return nil, io.EOF
		}
		if r.in.quotes.escaped {
			return unescaped(text), nil
		}
		r.fields = slices.AppendSeq(r.fields[:0], strings.SplitSeq(text, r.in.quotes.comma))
		return r.fields, nil
	}
	r.buffer.Reset(bytes.NewReader(p.text))
	one := csv.NewReader(r.buffer)
	one.Comma, one.FieldsPerRecord = r.comma, -1
	fields, err := one.Read()
	if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
		return nil, fmt.Errorf("is not CSV: %w%s", syntax.Err, joined)
	}
	return fields, err
}

// hasQuotes reports whether a record has quotes that aren't text. Between tabs, programs quote only whole fields.
func (r *csvRows) hasQuotes(text []byte) bool {
	if r.comma == '\t' {
		return bytes.HasPrefix(text, []byte(`"`)) || bytes.Contains(text, []byte("\t\""))
	}
	return bytes.Contains(text, []byte(`"`))
}

// swallows reports whether a quoted field joins lines that have all columns by themselves, as two stray quotes do.
func (r *csvRows) swallows(p piece) bool {
	if p.to == p.from || len(r.header) < 3 {
		return false
	}
	text, comma := bytes.TrimRight(p.text, "\r\n"), []byte(r.in.quotes.comma)
	first, _, _ := bytes.Cut(text, []byte("\n"))
	last := text[bytes.LastIndexByte(text, '\n')+1:]
	return min(bytes.Count(first, comma), bytes.Count(last, comma)) >= max(cmp.Or(r.shortest, len(r.header)), 3)-1
}

// checkWidth lets a record lack its last columns if nothing reads them: many programs leave out empty cells there.
func (r *csvRows) checkWidth(fields []string) error {
	switch n := len(fields); {
	case n < r.needed || n > len(r.header):
		return fmt.Errorf("has %d columns, the header has %d", n, len(r.header))
	case n == r.needed && n < r.shortest && !strings.HasSuffix(r.text, "\n"):
		return fmt.Errorf("has %d columns, fewer than any line before it, and no line end: the file may be cut off within its last cell", n)
	default:
		r.shortest = min(n, cmp.Or(r.shortest, n))
		return nil
	}
}

// fill returns the cells of a record.
func (r *csvRows) fill(fields []string) ([]cell, error) {
	if err := r.checkWidth(fields); err != nil {
		return nil, err
	}
	for _, place := range r.unnamed {
		if place < len(fields) && filled(fields[place]) {
			return nil, fmt.Errorf("column %d has no name: map it with --column '#%[1]d=KEY', or leave it out with --ignore '#%[1]d'", place+1)
		}
	}
	for i, place := range r.places {
		if r.cells[i].text = fields[place]; !utf8.ValidString(fields[place]) {
			return nil, fmt.Errorf("%s %w", r.cells[i].name, errEncoding)
		}
		if name := r.header[place]; strings.HasPrefix(name, " ") || strings.HasSuffix(name, " ") { // the file pads its columns
			r.cells[i].text = strings.Trim(fields[place], " ")
		}
	}
	if err := r.checkIgnoredClocks(fields); err != nil {
		return nil, err
	}
	if r.nested == nil {
		return r.cells, nil
	}
	o := objects{columns: r.columns, cells: slices.Clone(r.cells)}
	for _, place := range r.nested {
		if text := strings.TrimSpace(fields[place]); text != "" && !isMarker(text) {
			if err := o.add(r.header[place], text, true); err != nil {
				return nil, fmt.Errorf("%s: %w", r.header[place], err)
			}
		}
	}
	return o.cells, o.unknown(o.strange, "key")
}
