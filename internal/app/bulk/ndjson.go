package bulk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
)

// ndjson reads one JSON object from each line.
type ndjson[T any] struct {
	kind Kind[T]
	in   *splitter
}

// NewNDJSON returns a reader of one item a line.
func NewNDJSON[T any](in io.Reader, kind Kind[T]) (Reader[T], error) {
	s, err := split(in, nil)
	return &ndjson[T]{kind, s}, err
}

func (l *ndjson[T]) Next() (Record[T], error) {
	for {
		p, err := l.in.next()
		if err != nil {
			return Record[T]{}, err
		}
		r := Record[T]{Line: p.from}
		text := bytes.TrimSpace(p.text)
		switch {
		case p.long:
			r.Err = fmt.Errorf("is longer than %s: write one %s a line", units.Bytes(maxRecord), l.kind.noun)
		case len(text) == 0:
			continue
		case !utf8.Valid(text):
			r.Err = errors.New("is not valid UTF-8")
		default:
			r.Input = string(text)
			if l.kind.clean != nil {
				text = l.kind.clean(text)
			}
			r.Err = l.kind.problem(strict.Unmarshal(text, &r.Item))
		}
		return r, nil
	}
}

// problem adds to an error of package strict which keys there are.
func (k Kind[T]) problem(err error) error {
	var wrong *strict.Error
	if errors.As(err, &wrong) && wrong.Unknown {
		return k.unknownKey(wrong.Key, "key")
	}
	return err
}
