package bulk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
)

// objects turns JSON objects into rows.
type objects struct {
	*columns
	decoder jsontext.Decoder
	cells   []cell
}

func (o *objects) row(line int, text []byte) row {
	if !utf8.Valid(text) {
		return row{line: line, err: errors.New("is not valid UTF-8: correct it, or name the file's encoding with --encoding")}
	}
	r := row{line: line, input: string(text)}
	if o.clean != nil {
		text = o.clean(text)
	}
	if r.cells, r.err = o.parse(text); errors.Is(r.err, errNoObject) {
		var object map[string]jsontext.Value
		if err := strict.Unmarshal(text, &object); err != nil { // says it better
			r.err = err
		}
	}
	return r
}

var errNoObject = errors.New("is not one JSON object")

func (o *objects) parse(text []byte) ([]cell, error) {
	d := &o.decoder
	d.Reset(bytes.NewBuffer(text))
	if begin, err := d.ReadToken(); err != nil || begin.Kind() != jsontext.KindBeginObject {
		return nil, errNoObject
	}
	o.cells = o.cells[:0]
	for d.PeekKind() != jsontext.KindEndObject {
		token, err := d.ReadToken()
		if err != nil {
			return nil, errNoObject
		}
		name := token.String()
		value, err := d.ReadValue()
		if err != nil {
			return nil, errNoObject
		}
		c := cell{form: literal}
		if c.name, err = o.resolve(name, "key"); err != nil {
			return nil, err
		}
		if c.name == "" {
			continue
		}
		if len(o.cells) == maxColumns {
			return nil, fmt.Errorf("has more than %d keys", maxColumns)
		}
		if err := o.clash(c.name, o.cells); err != nil {
			return nil, err
		}
		if value.Kind() == jsontext.KindString {
			if value, err = jsontext.AppendUnquote(nil, value); err != nil {
				return nil, errNoObject
			}
			c.form = quoted
		}
		c.text = string(value)
		o.cells = append(o.cells, c)
	}
	if _, err := d.ReadToken(); err != nil || d.InputOffset() != int64(len(text)) {
		return nil, errNoObject
	}
	return o.cells, nil
}

// jsonLines reads one object from each line, so that a bad line doesn't affect the next.
type jsonLines struct {
	in   *splitter
	noun string
	row  func(line int, text []byte) row
}

func (l *jsonLines) next() (row, error) {
	for {
		p, err := l.in.next()
		if err != nil {
			return row{}, err
		}
		if p.long {
			return row{line: p.from, err: fmt.Errorf("is longer than %s: write one %s a line", units.Bytes(maxRecord), l.noun)}, nil
		}
		if text := bytes.TrimSpace(bytes.TrimPrefix(p.text, []byte(byteOrderMark))); len(text) > 0 {
			return l.row(p.from, text), nil
		}
	}
}

// lenient leaves mistakes within an object to the object's row.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// spansLines reports whether a text begins with an array of objects, or with an object of several lines.
func spansLines(head []byte) bool {
	head = bytes.TrimSpace(head)
	d := jsontext.NewDecoder(bytes.NewReader(head), lenient...)
	if d.PeekKind() == jsontext.KindBeginArray {
		rest := bytes.TrimSpace(head[1:])
		return len(rest) > 0 && (rest[0] == '{' || rest[0] == ']')
	}
	first, err := d.ReadValue()
	return err == nil && first.Kind() == jsontext.KindBeginObject && bytes.Contains(first, []byte("\n"))
}

// jsonValues reads objects that stand in arrays or follow each other. After a mistake of syntax nobody can tell where
// the next object begins, so such a mistake ends the input.
type jsonValues struct {
	in      *counted
	decoder *jsontext.Decoder
	row     func(line int, text []byte) row
}

func newJSONValues(text io.Reader, row func(int, []byte) row) *jsonValues {
	in := &counted{in: text}
	return &jsonValues{in, jsontext.NewDecoder(in, lenient...), row}
}

func (v *jsonValues) next() (row, error) {
	d := v.decoder
	for {
		v.in.bytes = 0
		var value jsontext.Value
		var err error
		if kind := d.PeekKind(); kind == jsontext.KindEndArray || kind == jsontext.KindBeginArray && d.StackDepth() == 0 {
			_, err = d.ReadToken()
		} else {
			value, err = d.ReadValue()
		}
		line := 1 + v.in.lines - bytes.Count(d.UnreadBuffer(), []byte("\n")) - bytes.Count(value, []byte("\n"))
		switch {
		case err == io.EOF: // a file that is cut off has an error that wraps io.ErrUnexpectedEOF
			return row{}, err
		case err != nil:
			return row{}, inputError("the JSON can't be read beyond line %d: %v", line, err)
		case value != nil:
			return v.row(line, value), nil
		}
	}
}

// counted counts the lines that are read, and bounds the bytes that are read for one value.
type counted struct {
	in           io.Reader
	lines, bytes int
}

func (c *counted) Read(p []byte) (int, error) {
	if c.bytes > maxRecord {
		return 0, fmt.Errorf("a value is longer than %s", units.Bytes(maxRecord))
	}
	n, err := c.in.Read(p[:min(len(p), 4<<10)])
	c.bytes += n
	c.lines += bytes.Count(p[:n], []byte("\n"))
	return n, err
}
