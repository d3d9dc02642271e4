package bulk

import (
	"bufio"
	"errors"
	"io"
)

// splitter cuts an input file into records: single lines, or with quotes, lines that a quoted field joins. It holds one
// record at a time, and nothing of one that is longer than maxRecord.
type splitter struct {
	in     *bufio.Reader
	line   int     // lines read so far
	quotes *quotes // nil if quotes have no meaning
	text   []byte  // the memory of the last piece
}

// maxRecord limits the size of one item in the input.
const maxRecord = 4 << 20

// piece is the text of one record.
type piece struct {
	from, to int    // its lines, counted from 1
	text     []byte // valid until the next piece is read; nil if it is too long
	long     bool
	open     bool // the input ended inside quotes
}

func split(in io.Reader, q *quotes) *splitter {
	return &splitter{in: bufio.NewReaderSize(in, headSize), quotes: q}
}

// next returns the next record, then io.EOF.
func (s *splitter) next() (piece, error) {
	p := piece{from: s.line + 1, text: s.text[:0]}
	for {
		part, err := s.in.ReadSlice('\n')
		if len(p.text)+len(part) > maxRecord {
			p.long, p.text = true, nil
		}
		if !p.long {
			p.text = append(p.text, part...)
			s.text = p.text
		}
		p.open = s.quotes != nil && s.quotes.scan(part)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && len(part) == 0 && len(p.text) == 0 && !p.long:
			return piece{}, io.EOF
		case err != nil && !errors.Is(err, io.EOF):
			return piece{}, err
		}
		if len(part) > 0 {
			s.line++
		}
		if p.to = s.line; err != nil || !p.open {
			return p, nil
		}
	}
}

// quotes tracks the quotes of CSV as encoding/csv does, to know where a record ends. A misplaced quote ends the record
// at the end of its line.
type quotes struct {
	comma   string
	escaped bool // the text format of COPY, in which quotes are text
	state   quoteState
	matched int // matched bytes of comma
	fields  int // of this record, so far
}

type quoteState int

const (
	fieldStart  quoteState = iota
	fieldPlain             // without quotes
	fieldQuoted            // a line's end is part of it
	fieldClosed            // after its closing quote, unless another quote follows
	fieldBroken            // ignored until the line ends
)

// scan processes part, and reports whether it ends inside quotes.
func (q *quotes) scan(part []byte) (open bool) {
	if q.escaped {
		return false
	}
	for _, b := range part {
		switch {
		case q.state == fieldQuoted:
			if b == '"' {
				q.state = fieldClosed
			}
			continue
		case b == '\n':
			q.state, q.matched = fieldStart, 0
			continue
		case q.state != fieldBroken && b == q.comma[q.matched]:
			if q.matched++; q.matched == len(q.comma) {
				q.state, q.matched = fieldStart, 0
				q.fields++
			}
			continue
		}
		begun := q.matched > 0 // part of a multi-byte comma that didn't complete
		q.matched = 0
		switch {
		case b == '"' && !begun && (q.state == fieldStart || q.state == fieldClosed):
			q.state = fieldQuoted
		case b == '"' || q.state == fieldClosed:
			q.state = fieldBroken
		case q.state == fieldStart:
			q.state = fieldPlain
		}
	}
	return q.state == fieldQuoted
}
