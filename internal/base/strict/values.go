package strict

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"io"
)

// Values cuts a stream into values that stand in arrays or follow each other. It checks only their syntax, so that a
// repeated key or a bad byte affects only its own value.
type Values struct {
	in      *counted
	decoder *jsontext.Decoder
}

var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// NewValues returns a reader of values that have up to about most bytes each.
func NewValues(text io.Reader, most int) *Values {
	in := &counted{in: text, most: most}
	return &Values{in, jsontext.NewDecoder(in, lenient...)}
}

// Next returns the next value, which is valid until the next call, and its first line. The last error is io.EOF, or if
// the stream is cut off, one that wraps io.ErrUnexpectedEOF.
func (v *Values) Next() (value []byte, line int, err error) {
	d := v.decoder
	for value == nil && err == nil {
		v.in.bytes = 0
		if kind := d.PeekKind(); kind == jsontext.KindEndArray || kind == jsontext.KindBeginArray && d.StackDepth() == 0 {
			_, err = d.ReadToken()
		} else {
			value, err = d.ReadValue()
		}
	}
	return value, 1 + v.in.lines - bytes.Count(d.UnreadBuffer(), []byte("\n")) - bytes.Count(value, []byte("\n")), err
}

// SpansLines reports whether a text begins with an array of objects, or with an object of several lines.
func SpansLines(head []byte) bool {
	head = bytes.TrimSpace(head)
	d := jsontext.NewDecoder(bytes.NewReader(head), lenient...)
	if d.PeekKind() == jsontext.KindBeginArray {
		rest := bytes.TrimSpace(head[1:])
		return len(rest) > 0 && (rest[0] == '{' || rest[0] == ']')
	}
	first, err := d.ReadValue()
	return err == nil && first.Kind() == jsontext.KindBeginObject && bytes.Contains(first, []byte("\n"))
}

// counted counts the lines that are read, and bounds the bytes that are read for one value.
type counted struct {
	in                 io.Reader
	lines, bytes, most int
}

func (c *counted) Read(p []byte) (int, error) {
	if c.bytes > c.most {
		return 0, fmt.Errorf("a value is longer than %d bytes", c.most)
	}
	n, err := c.in.Read(p[:min(len(p), 4<<10)])
	c.bytes += n
	c.lines += bytes.Count(p[:n], []byte("\n"))
	return n, err
}
