package bulk

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
)

// csvReader reads CSV: a header, then one record for each item. encoding/csv parses each record separately, so that a
// bad record doesn't affect the next.
type csvReader[T any] struct {
	kind    Kind[T]
	in      *splitter
	comma   rune
	buffer  *bufio.Reader
	columns []string
}

// maxColumns limits the columns of one record.
const maxColumns = 1000

// newBuffer returns the buffer that encoding/csv reads from. Without one, it would allocate one for each record.
func newBuffer() *bufio.Reader { return bufio.NewReaderSize(nil, 64<<10) }

// NewCSV reads the header, and returns an error if it is wrong, since that affects the whole file.
func NewCSV[T any](in io.Reader, delimiter string, kind Kind[T]) (Reader[T], error) {
	comma, n := utf8.DecodeRuneInString(delimiter)
	if n != len(delimiter) || strings.ContainsRune("\"\r\n", comma) || comma == utf8.RuneError {
		return nil, inputError("--delimiter %q: need one character, such as a comma or a semicolon", delimiter)
	}
	s, err := split(in, &quotes{comma: delimiter})
	if err != nil {
		return nil, err
	}
	r := &csvReader[T]{kind: kind, in: s, comma: comma, buffer: newBuffer()}
	_, header, err := r.read()
	if errors.Is(err, io.EOF) {
		return r, nil
	}
	if err != nil {
		return nil, inputError("read the header of the CSV: it %v", err)
	}
	r.columns = header
	return r, r.checkHeader()
}

func (r *csvReader[T]) checkHeader() error {
	keys, object := keysOf[T](), r.kind.object
	for i, c := range r.columns {
		switch {
		case len(c) > maxName:
			return inputError("the header has a column whose name begins with %q and is %d bytes long: need at most %d", c[:maxName], len(c), maxName)
		case len(r.columns) == 1 && strings.ContainsAny(c, ";\t|,"):
			return inputError("the header is the one column %q: name what separates the columns with --delimiter", c)
		case !utf8.ValidString(c):
			return inputError("the header's column %q is not valid UTF-8", c)
		case slices.Contains(r.columns[:i], c):
			return inputError("the header names the column %q twice", c)
		case c == object+".":
			return inputError("the header has the column %q: write the key behind the dot", c)
		case !strings.HasPrefix(c, object+".") && !slices.Contains(keys, c):
			return InputError{r.kind.unknownKey(c, "column")}
		case strings.HasPrefix(c, object+".") && slices.Contains(r.columns, object):
			return inputError("the header has both %s and %s: use one way to write the %[1]s", object, c)
		}
	}
	return nil
}

func (r *csvReader[T]) Next() (Record[T], error) {
	p, fields, err := r.read()
	if p.from == 0 {
		return Record[T]{}, err // there is no record
	}
	rec := Record[T]{Line: p.from, Err: err}
	if utf8.Valid(p.text) {
		rec.Input = strings.TrimRight(string(p.text), "\r\n")
	}
	if err == nil {
		rec.Item, rec.Err = r.item(fields)
	}
	return rec, nil
}

// read returns the next record that isn't empty, with its fields or its error.
func (r *csvReader[T]) read() (piece, []string, error) {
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

func (r *csvReader[T]) parse(p piece) ([]string, error) {
	joined := ""
	if p.to > p.from {
		joined = fmt.Sprintf(": the quote that it opens takes everything up to line %d", p.to)
	}
	switch {
	case p.long:
		return nil, fmt.Errorf("is longer than %s%s", units.Bytes(maxRecord), joined)
	case p.open:
		return nil, fmt.Errorf("has a quote that isn't closed%s", joined)
	case r.in.quotes.fields > maxColumns:
		return nil, fmt.Errorf("has more than %d columns", maxColumns)
	}
	r.buffer.Reset(bytes.NewReader(p.text))
	one := csv.NewReader(r.buffer)
	one.Comma, one.FieldsPerRecord = r.comma, -1
	fields, err := one.Read()
	var syntax *csv.ParseError
	if errors.As(err, &syntax) {
		return nil, fmt.Errorf("is not CSV: %w%s", syntax.Err, joined)
	}
	return fields, err
}

// item converts a record to an item. An empty cell counts as missing.
func (r *csvReader[T]) item(fields []string) (item T, err error) {
	if len(fields) != len(r.columns) {
		return item, fmt.Errorf("has %d columns, the header has %d", len(fields), len(r.columns))
	}
	keys, object := map[string]any{}, map[string]string{}
	for i, c := range r.columns {
		value := fields[i]
		key, inObject := strings.CutPrefix(c, r.kind.object+".")
		switch {
		case !utf8.ValidString(value):
			return item, fmt.Errorf("%s is not valid UTF-8", c)
		case value == "":
		case inObject:
			object[key] = value
		case c == r.kind.object:
			if !json.Valid([]byte(value)) {
				return item, fmt.Errorf("%s is not JSON", c)
			}
			keys[c] = json.RawMessage(value)
		default:
			keys[c] = value
		}
	}
	if len(object) > 0 {
		keys[r.kind.object] = object
	}
	text, err := json.Marshal(keys)
	if err != nil {
		return item, err
	}
	return item, r.kind.problem(strict.Unmarshal(text, &item))
}
