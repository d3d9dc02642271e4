package bulk

import (
	"bytes"
	"cmp"
	"errors"
	"reflect"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
)

// Refused is a line of the file that --errors names. Once Input is corrected, that file can be loaded like any other.
type Refused struct {
	Line   int     `json:"line"`
	Error  string  `json:"error"`
	Input  string  `json:"input,omitempty"`
	First  int     `json:"first_line,omitempty"` // if the line is refused again, its Line at first
	Meter  string  `json:"meter,omitempty"`      // of the refused event, if the line has several
	Origin *Origin `json:"origin,omitempty"`
}

// Origin says how the file of a refused line was read, and which import read it.
type Origin struct {
	Dialect
	Header  []string `json:"header,omitempty"`         // nil for JSON
	Name    string   `json:"name,omitempty"`           // Import.Name
	From    int64    `json:"from,omitempty,string"`    // the number of the first import that may have recorded the line
	Refuser int64    `json:"refuser,omitempty,string"` // the number of the import that first refused it
}

// originOf returns the origin of a file of refused lines, or nil for any other file.
func originOf(head []byte) *Origin {
	for line := range bytes.Lines(head) {
		var r Refused
		if strict.Unmarshal(line, &r) != nil || r.Line == 0 {
			continue
		}
		return cmp.Or(r.Origin, &Origin{})
	}
	return nil
}

// corrections returns a function that reads the input of a refused line as its file was read.
func corrections(from *Origin, objects *objects) (func(int, []byte) row, error) {
	table := newCSV(strings.NewReader(""), from.Delimiter, from.Escaped)
	if err := table.name(from.Header, objects.columns); err != nil {
		return nil, err
	}
	return func(line int, text []byte) (corrected row) {
		var r Refused
		defer func() {
			corrected.refused = cmp.Or(r.First, r.Line)
			corrected.meter = r.Meter
		}()
		err := strict.Unmarshal(text, &r)
		switch {
		case err != nil:
			return row{line: line, input: string(text), err: err}
		case r.Origin != nil && !reflect.DeepEqual(r.Origin, from):
			return row{line: line, err: errors.New("was refused in another load than the first line: load each file of " +
				"refused lines by itself")}
		case !filled(r.Input):
			return row{line: line, err: errors.New("has an empty field input: write the corrected line into that field")}
		case from.Header == nil:
			return objects.row(line, []byte(strings.TrimSpace(r.Input)))
		}
		table.in.in.Reset(strings.NewReader(r.Input + "\n"))
		table.in.quotes.state = fieldStart
		corrected, err = table.next()
		if _, _, rest := table.read(); err != nil || corrected.err == nil && !isEnd(rest) {
			corrected.err = errors.New("the field input must hold exactly one record")
		}
		corrected.line, corrected.input = line, r.Input
		return corrected
	}, nil
}
