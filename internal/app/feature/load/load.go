package load

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// loading holds the flags of commands that load a file.
type loading struct {
	bulk.Dialect
	errors string
	dryRun bool
	batch  int
	words  wording
}

// wording is how a command speaks of what it loads.
type wording struct {
	things string // items, events
	done   string // enqueued, recorded
	kept   string // in the outbox, recorded
	other  string // what an item that is there already may have: another payload, other content
}

func (o *loading) flags(c *kit.Command, words wording) {
	o.words = words
	c.StringVar(&o.Format, "format", "", "`format` of the file: ndjson, csv or copy (default: detected)")
	c.StringVar(&o.Delimiter, "delimiter", "", "`character` between the columns of CSV, or tab (default: detected)")
	c.StringVar(&o.Encoding, "encoding", "", "`name` of the file's encoding, such as windows-1252 (default: UTF-8, or what a byte order mark says)")
	c.IntVar(&o.HeaderLine, "header-line", 0, "`number` of the line that names the columns (default: detected)")
	c.StringVar(&o.Decimal, "decimal", "", "`sign` before the decimals: point or comma (default: detected)")
	c.StringVar(&o.DateOrder, "date-order", "", "`order` of dates such as 01/02/2026: dmy, mdy or ymd (default: detected)")
	c.StringVar(&o.Zone, "zone", "", "time `zone` of times that name none, such as UTC or Europe/Berlin")
	c.StringArrayVar(&o.Null, "null", nil, "`text` that stands for a missing value, such as NULL, or '' for none; repeatable")
	c.StringArrayVar(&o.Columns, "column", nil, "read a column, key or path such as payload.value under another name, as `FROM=TO`; repeatable")
	c.StringArrayVar(&o.Ignore, "ignore", nil, "leave out this `column` or key; repeatable")
	c.StringVar(&o.errors, "errors", "", "write the refused lines to this `file`, which you can correct and load")
	c.BoolVar(&o.dryRun, "dry-run", false, "show what would happen, and load nothing")
	c.IntVar(&o.batch, "batch", 1000, "number of "+words.things+" in one transaction")
}

// rereadable returns an input that can be read several times: a regular file up to its present end, and otherwise a
// private copy, which done removes.
func rereadable(ctx context.Context, input io.Reader) (data *io.SectionReader, done func(), err error) {
	if file, ok := input.(*os.File); ok {
		info, err := file.Stat()
		if at, unseekable := file.Seek(0, io.SeekCurrent); err == nil && unseekable == nil && info.Mode().IsRegular() {
			return io.NewSectionReader(file, at, info.Size()-at), func() {}, nil
		}
	}
	spool, err := os.CreateTemp("", "weir-input")
	if err != nil {
		return nil, nil, fmt.Errorf("keep a copy of the input: %w: set TMPDIR to a folder that weir may write to, or name a file", err)
	}
	kept := os.Remove(spool.Name()) != nil // where an open file can lose its name, not even a crash leaves it behind
	done = func() {
		if spool.Close(); kept {
			os.Remove(spool.Name()) //nolint:errcheck // it is in the temporary folder
		}
	}
	var size int64
	for err == nil && ctx.Err() == nil {
		var n int64
		n, err = io.CopyN(spool, input, 32<<10)
		size += n
	}
	if !errors.Is(err, io.EOF) {
		done()
		return nil, nil, fmt.Errorf("copy the input to %s: %w", os.TempDir(), cmp.Or(context.Cause(ctx), err))
	}
	return io.NewSectionReader(spool, 0, size), done, nil
}

// loadFile loads the file that the command line names, or else standard input.
func loadFile[T any](ctx context.Context, a *kit.App, o loading, kind bulk.Kind[T], target bulk.Target[T]) error {
	if len(a.Args) == 0 || a.Args[0] == "-" {
		return load(ctx, a, o, "-", a.Stdin, kind, target)
	}
	input, err := a.OpenFile(a.Args[0])
	if err != nil {
		return err
	}
	defer input.Close()
	return load(ctx, a, o, a.Args[0], input, kind, target)
}

// load loads an input into the database.
func load[T any](ctx context.Context, a *kit.App, o loading, path string, input io.Reader, kind bulk.Kind[T], target bulk.Target[T]) (err error) {
	if o.batch < 1 || o.batch > 10000 {
		return action.Inputf("--batch %d: must be between 1 and 10000", o.batch)
	}
	// A load keeps so little memory that the collector would run all the time. It counts these bytes, which stay untouched.
	defer runtime.KeepAlive(make([]byte, 16<<20))
	data, done, err := rereadable(ctx, input)
	if err != nil {
		return err
	}
	defer done()
	file, err := bulk.Open(ctx, kind, data, path, o.Dialect)
	if err != nil {
		return o.refusal(a.Stderr, err)
	}
	bar := progress(a, max(data.Size(), 1))
	defer bar.Close()
	told := &complaints{bar: bar, stderr: a.Stderr}
	if o.errors != "" {
		file, refused := private(o.errors, input, a.Stdin)
		if refused != nil {
			return action.Inputf("--errors: %v", refused)
		}
		defer func() { err = cmp.Or(err, file.Close()) }()
		told.file = json.NewEncoder(file)
		told.file.SetEscapeHTML(false)
	}
	pool, err := loadingPool(ctx, a, o.dryRun)
	if err != nil {
		return err
	}
	t, err := bulk.Load(ctx, file, target, pool, bulk.Options{Batch: o.batch, DryRun: o.dryRun, Progress: bar, Report: told.report})
	bar.Close() //nolint:errcheck // it only draws
	if err != nil && !o.dryRun && (t.Inserted > 0 || t.Existing > 0) {
		err = fmt.Errorf("%w\n%d %s up to line %d are %s. You can run the same command again: none is %s twice",
			err, t.Inserted+t.Existing, o.words.things, t.UpTo, o.words.kept, o.words.done)
	}
	if err := cmp.Or(err, told.failed); err != nil {
		return o.refusal(a.Stderr, err)
	}
	o.summary(a.Result(t), t, pool != nil)
	return kit.Findings(int(t.Mismatched + t.Bad))
}

// loadingPool connects to the database. A dry run does without one if none is configured or answers: it gets nil.
func loadingPool(ctx context.Context, a *kit.App, dryRun bool) (*connect.Pool, error) {
	if c, err := a.Load(); dryRun && err == nil && c.Database.URL == "" {
		return nil, nil
	}
	err := a.Connect(ctx, kit.OneDatabase)
	if err == nil {
		return a.DB.Pool, nil
	}
	if dryRun && ctx.Err() == nil && errors.As(err, new(*doctor.UnreachableError)) {
		a.Stderr.Say("The database doesn't answer, so the file isn't compared with it. weir doctor says why.")
		return nil, nil
	}
	return nil, err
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
