package bulk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
)

// File is an input that can be read in exactly one way.
type File[T any] struct {
	kind     Kind[T]
	data     *io.SectionReader
	path     string // "-" for standard input
	dialect  Dialect
	columns  *columns
	spelling *spelling
	guessed  bool     // no flag has named the format
	spanning bool     // JSON that isn't one object a line
	header   []string // of CSV
	refused  *Origin  // set if it is a file of refused lines
	skipped  int64    // rows without a record, in the latest reading
}

// Open reads all of data, to find out how it is written. Its error is an InputError, a Doubt or that of ctx.
func Open[T any](ctx context.Context, kind Kind[T], data *io.SectionReader, path string, d Dialect) (*File[T], error) {
	f := &File[T]{kind: kind, data: data, path: path, dialect: d, guessed: d.Format == ""}
	err := f.detect()
	if err == nil {
		err = f.survey(ctx)
	}
	if err != nil && ctx.Err() == nil && !errors.As(err, new(Doubt)) && !errors.As(err, new(InputError)) {
		err = inputError("read %s: %w: the file may be damaged or cut off", path, err)
	}
	return f, err
}

// detect settles what the beginning of the file shows: its format, its delimiter and its header.
func (f *File[T]) detect() error {
	d := &f.dialect
	if err := d.check(); err != nil {
		return err
	}
	_, head, err := unpack(io.NewSectionReader(f.data, 0, f.data.Size()), d.Encoding)
	if err != nil {
		return err
	}
	if f.refused = originOf(head); f.refused != nil {
		d.inherit(f.refused.Dialect)
		d.Encoding = "" // weir has written this file in UTF-8, whatever the original had
		if f.header = f.refused.Header; f.header != nil && f.refused.Delimiter == "" {
			return inputError("in this file of refused lines, the field origin has a header but no delimiter: restore " +
				"that field as weir wrote it")
		}
		if err := d.check(); err != nil {
			return err
		}
	}
	if f.columns, err = newColumns(f.kind.schema, *d); err != nil {
		return err
	}
	h := findHeader(head, f.columns, *d)
	switch {
	case f.refused != nil:
		d.Format = "ndjson"
	case d.Format == "ndjson", d.Format == "" && isJSON(head, f.path, h):
		d.Format, d.Delimiter, f.spanning = "ndjson", "", strict.SpansLines(head)
	case h.above != 0:
		return doubt("the header is in line %d, and line %d may be data: move the header up, or skip what is above it with --header-line %[1]d", h.line, h.above)
	case h.line == 0:
		d.Format, d.Delimiter = "csv", cmp.Or(d.Delimiter, likelyDelimiter(head))
	default:
		d.Format, d.Delimiter, d.HeaderLine = "csv", h.delimiter, h.line
	}
	if f.spelling, err = newSpelling(d); err == nil && f.columns.selector != nil {
		f.spelling.fanned = f.columns.selector.fanned
	}
	return err
}

// compression matches the extension of a compressed file.
var compression = regexp.MustCompile(`\.(gz|zst|bz2)$`)

// isJSON decides by the content. The extension only decides which errors a file gets that is neither JSON nor CSV.
func isJSON(head []byte, path string, h header) bool {
	text := bytes.TrimSpace(head)
	switch {
	case bytes.HasPrefix(text, []byte("{")), strict.SpansLines(text):
		return true
	case h.line != 0:
		return false
	}
	switch filepath.Ext(compression.ReplaceAllString(strings.ToLower(path), "")) {
	case ".ndjson", ".jsonl", ".json":
		return true
	case ".csv", ".tsv":
		return false
	}
	return bytes.Contains(text, []byte("\n{")) || !bytes.ContainsAny(text, ",;\t|")
}

// survey shows every value to the spelling, which then decides how all of them are read.
func (f *File[T]) survey(ctx context.Context) error {
	err := f.each(ctx, io.Discard, func(r Record[T]) error {
		if _, ok := errors.AsType[Doubt](r.Err); ok {
			return doubt("line %d: %v", r.Line, r.Err)
		}
		if errors.Is(r.Err, errEncoding) && f.dialect.Format == "csv" && f.dialect.Encoding == "" {
			return doubt("line %d: %v. To refuse only such lines, add --encoding utf-8", r.Line, r.Err)
		}
		return nil
	})
	if err == nil && f.columns.selector != nil && f.refused == nil {
		err = f.columns.selector.unmet()
	}
	if err != nil {
		return err
	}
	s := f.spelling
	if err := s.settle(); err != nil || s.dateOrder.either.line == 0 {
		return err
	}
	s.settled, s.spans, s.dateOrder.either = false, imported.Spans{}, witness{} // it has dates that were read before their order was known
	return f.survey(ctx)
}

// each reads the file from its beginning. It writes the bytes that it has read to progress.
func (f *File[T]) each(ctx context.Context, progress io.Writer, visit func(Record[T]) error) error {
	read, err := f.rows(io.TeeReader(io.NewSectionReader(f.data, 0, f.data.Size()), progress))
	f.skipped = 0
	index := 0
	numbered := func(r Record[T]) error {
		r.index = index
		index++
		return visit(r)
	}
	for err == nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		var next row
		if next, err = read(); isEnd(err) {
			return nil
		} else if err != nil {
			break
		}
		if !f.spelling.settled && f.guessed && f.refused == nil && f.dialect.Delimiter == "\t" {
			if err := maybeEscaped(next); err != nil {
				return err
			}
		}
		before := index
		if err = f.records(next, numbered); index == before {
			f.skipped++
		}
	}
	return err
}

// records visits the records that a row stands for.
func (f *File[T]) records(from row, visit func(Record[T]) error) error {
	f.spelling.line = from.line
	one := func(meter string, cells []cell, err error) error {
		r := Record[T]{Line: from.line, Input: from.input, Err: err, refused: from.refused, meter: meter}
		if err == nil {
			r.Item, r.Err = f.kind.build(cells, f.spelling)
		}
		return visit(r)
	}
	s := f.columns.selector
	if s == nil || from.err != nil {
		return one(from.meter, from.cells, from.err)
	}
	for _, m := range s.meters {
		cells, err := s.event(m, from.cells, f.dialect.Null)
		if errors.Is(err, errSkipped) || from.meter != "" && from.meter != m.name {
			continue
		}
		if err := one(m.name, cells, err); err != nil {
			return err
		}
	}
	return nil
}

func isEnd(err error) bool { return errors.Is(err, io.EOF) }

func (f *File[T]) rows(raw io.Reader) (rows, error) {
	objects := &objects{columns: f.columns}
	text, _, err := unpack(raw, f.dialect.Encoding)
	switch {
	case err != nil:
		return nil, err
	case f.refused != nil:
		corrected, err := corrections(f.refused, objects)
		return jsonLines(text, f.kind.noun, corrected), err
	case f.dialect.Format == "csv":
		table := newCSV(text, f.dialect.Delimiter, f.dialect.Escaped)
		err := table.begin(f.dialect.HeaderLine, f.columns)
		f.header = table.header
		return table.next, err
	case f.spanning:
		return jsonValues(strict.NewValues(text, maxRecord), objects), nil
	}
	return jsonLines(text, f.kind.noun, objects.row), nil
}
