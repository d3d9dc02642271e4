package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/bulk/ledger"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/usage"
)

// Import is the Target that records events.
//
// It compares the lines that have no event_id with what is recorded under the file's name, by their content. Lines that
// are left over are new, unless recorded events are left over too: then a line may be the correction of such an event,
// and nothing is recorded. A file of refused lines is compared in the same way with what was recorded after them.
type Import struct {
	Name     string // "": the name of the file, or of the file whose refused lines it holds
	Append   bool   // lines that aren't recorded are new, even if recorded lines are missing
	Backfill bool   // lines that are too old to be recognised are new

	Billable func(usage.Event) error // returns why an event isn't valid, or must not be recorded

	ledger   *ledger.Ledger
	recorded []bool // by the index of the record, as far as any is
}

// maxImportName leaves room for the prefix of a source.
const maxImportName = 255 - len("import/")

func (im *Import) plan(ctx context.Context, f *File[usage.Event], db *connect.Pool, origin *Origin) (err error) {
	var from int64
	if f.refused != nil {
		if im.Name = cmp.Or(im.Name, f.refused.Name); im.Name == f.refused.Name {
			from = f.refused.From
		}
	} else if im.Name == "" && f.path != "-" {
		im.Name = uncompressed(f.path)
	}
	if len(im.Name) > maxImportName {
		return inputError("the name has %d bytes, at most %d fit: choose another with --name", len(im.Name), maxImportName)
	}
	if origin.Name, origin.From = im.Name, from; db == nil {
		return nil
	}
	if im.ledger, err = ledger.Read(ctx, db, im.Name, from, slices.Concat(markers, f.dialect.Null)); err != nil {
		return err
	}
	var others []string
	if !im.ledger.Empty() {
		if others, err = im.compare(ctx, f, db); err != nil {
			return fmt.Errorf("compare with earlier imports: %w", err)
		}
	}
	var missing int
	if missing, origin.From = im.ledger.Missing(); missing == 0 || len(others) == 0 || im.Append {
		return nil
	}
	if f.refused != nil {
		return doubt("other imports of %q may have recorded a version of these lines: %s. weir can't tell a corrected line from a new one.\n"+
			"If none of them is recorded in any version, add --append", im.Name, strings.Join(others, ", "))
	}
	return doubt("the file lacks %s recorded under the name %q, and has other lines: %s. weir can't tell a corrected line from a new one.\n"+
		"If these lines are new events, add --append. To correct a recorded event, leave its line as it was, and add a line with the difference",
		units.Plural(missing, "event"), im.Name, strings.Join(others, ", "))
}

// compare marks the records that are recorded under the name, and returns the first lines of the other valid ones.
func (im *Import) compare(ctx context.Context, f *File[usage.Event], db *connect.Pool) (others []string, err error) {
	const shown, size = 10, 2000
	var records []Record[usage.Event]
	flush := func() error {
		var batch ledger.Batch
		for _, r := range records {
			batch.Add(r.Item, r.index)
		}
		contents, err := batch.Contents(ctx, db)
		for i, content := range contents {
			switch r := records[i]; {
			case r.Item.ID == "" && im.ledger.Take(content):
				im.recorded = append(append(im.recorded, make([]bool, r.index-len(im.recorded))...), true)
			case im.Billable(r.Item) != nil:
			case len(others) < shown:
				others = append(others, fmt.Sprint(r.Line))
			case len(others) == shown:
				others = append(others, "…")
			}
		}
		records = records[:0]
		return err
	}
	err = f.each(ctx, io.Discard, func(r Record[usage.Event]) error {
		if r.Err != nil || identifiable(r.Item, im.Name) != nil || r.Item.Validate() != nil {
			return nil
		}
		if records = append(records, r); len(records) < size {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return others, err
}

func (im *Import) isRecorded(r *Record[usage.Event]) bool {
	return r.index < len(im.recorded) && im.recorded[r.index]
}

func (im *Import) check(r *Record[usage.Event]) error {
	if im.isRecorded(r) {
		return nil
	}
	if err := identifiable(r.Item, im.Name); err != nil {
		return err
	}
	if r.Item.Source == "import/"+im.Name {
		return errors.New("has the source under which weir keeps the lines of this file: choose another --name")
	}
	return im.Billable(r.Item)
}

func (im *Import) put(ctx context.Context, tx pgx.Tx, records []Record[usage.Event]) (done landed, err error) {
	var batch ledger.Batch
	var sent []int
	for i := range records {
		if im.isRecorded(&records[i]) {
			done.existing++
			continue
		}
		batch.Add(records[i].Item, records[i].index)
		sent = append(sent, i)
	}
	if sent == nil {
		return done, nil
	}
	refused, err := im.ledger.Record(ctx, tx, &batch, im.Backfill)
	for _, r := range refused {
		why := r.Reason.String()
		switch r.Reason {
		case ledger.Existing:
			done.existing++
			continue
		case usage.Forgotten:
			why = "happened too long ago for weir to tell whether it is recorded (usage.dedupe_window): if you are sure that it isn't, add --backfill"
		case ledger.Imported:
			why = "happened too long ago for weir to tell whether an earlier import of this name has recorded it: " +
				"import only the lines that you know to be missing, with another --name and --backfill"
		}
		done.refused = append(done.refused, refusal{sent[r.Index], why, r.Reason == usage.Different})
	}
	return done, err
}
