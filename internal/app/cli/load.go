package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/app/bulk"
	"github.com/weir-relay/weir/internal/base/connect"
)

// loading holds the flags of commands that load a file.
type loading struct {
	format    string
	delimiter string
	errors    string
	dryRun    bool
	batch     int
	words     wording
}

// wording is how a command speaks of what it loads.
type wording struct {
	things string // items, events
	done   string // enqueued, recorded
	kept   string // in the outbox, recorded
	other  string // what an item that is there already may have: another payload, other content
}

func (o *loading) flags(flags *pflag.FlagSet, words wording) {
	o.words = words
	flags.StringVar(&o.format, "format", "", "`format` of the file: ndjson or csv (default: by the file's extension, otherwise ndjson)")
	flags.StringVar(&o.delimiter, "delimiter", ",", "`character` between the columns of CSV")
	flags.StringVar(&o.errors, "errors", "", "write the invalid lines to this `file`, as NDJSON")
	flags.BoolVar(&o.dryRun, "dry-run", false, "check the lines, and load nothing")
	flags.IntVar(&o.batch, "batch", 1000, "number of "+words.things+" in one transaction")
}

// file is an input with its size, or -1 if that is unknown.
type file struct {
	name  string
	input io.Reader
	size  int64
}

// open opens a file, or standard input if its name is -, and returns its size, or -1 if that is unknown.
func (a *app) open(name string) (io.ReadCloser, int64, error) {
	if name == "-" {
		return io.NopCloser(a.stdin), -1, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, 0, usageError{err}
	}
	size := int64(-1)
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		size = info.Size()
	}
	return file, size, nil
}

// load loads a file into the database. check completes a record, and returns why it must not be loaded.
func load[T any](ctx context.Context, a *app, o loading, from file, kind bulk.Kind[T], check func(*bulk.Record[T]) error) (err error) {
	if o.batch < 1 || o.batch > 10000 {
		return usagef("--batch %d: must be between 1 and 10000", o.batch)
	}
	bar := a.progress(from.size)
	defer bar.Close()
	records, err := reader(o, from.name, io.TeeReader(from.input, bar), kind)
	var unreadable bulk.InputError
	if errors.As(err, &unreadable) {
		return usageError{err}
	}
	if err != nil {
		return err
	}
	told := &complaints{bar: bar, stderr: a.stderr}
	if o.errors != "" {
		file, refused := private(o.errors, from.input, a.stdin)
		if refused != nil {
			return usagef("--errors: %v", refused)
		}
		defer func() {
			if closing := file.Close(); err == nil {
				err = closing
			}
		}()
		told.file = json.NewEncoder(file)
		told.file.SetEscapeHTML(false)
	}
	var pool *connect.Pool // nil: nothing is loaded
	if !o.dryRun {
		if pool, err = a.pool(ctx); err != nil {
			return err
		}
		defer pool.Close()
	}
	t, err := bulk.Load(ctx, kind, records, pool, bulk.Options[T]{
		Batch:  o.batch,
		Check:  check,
		Report: func(r bulk.Record[T], problem string) { told.report(r.Line, r.Input, problem) },
	})
	bar.Close() //nolint:errcheck // it only draws
	if err != nil && (t.Inserted > 0 || t.Existing > 0) {
		err = fmt.Errorf("%w\n%d %s up to line %d are %s. You can run the same command again: none is %s twice",
			err, t.Inserted+t.Existing, o.words.things, t.UpTo, o.words.kept, o.words.done)
	}
	if err == nil {
		err = told.failed // the file of --errors couldn't be written
	}
	if err != nil {
		return err
	}
	if err := a.emit(t, func(w io.Writer) { o.summary(w, t) }); err != nil {
		return err
	}
	return findings(int(t.Mismatched + t.Bad))
}

// private creates a file that only its owner may read, because invalid lines contain customers' data. It replaces an
// existing file and never writes into it: somebody else may have put it there, as a link, or to read what is written.
func private(path string, inputs ...io.Reader) (*os.File, error) {
	old, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case !old.Mode().IsRegular():
		return nil, fmt.Errorf("%s exists and isn't a regular file: name another file", path)
	default:
		for _, in := range inputs {
			file, ok := in.(*os.File)
			if !ok {
				continue
			}
			if info, err := file.Stat(); err == nil && os.SameFile(old, info) {
				return nil, fmt.Errorf("%s is also the input: name another file", path)
			}
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	return os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
}

// reader returns a reader for the input's format.
func reader[T any](o loading, name string, input io.Reader, kind bulk.Kind[T]) (bulk.Reader[T], error) {
	format := o.format
	if format == "" {
		switch strings.ToLower(filepath.Ext(name)) {
		case ".csv":
			format = "csv"
		case ".ndjson", ".jsonl", ".json", "":
			format = "ndjson"
		default:
			return nil, usagef("%s: the extension doesn't tell the format: add --format ndjson or --format csv", name)
		}
	}
	switch format {
	case "ndjson":
		return bulk.NewNDJSON(input, kind)
	case "csv":
		return bulk.NewCSV(input, o.delimiter, kind)
	}
	return nil, usagef("--format %q: must be ndjson or csv", format)
}
