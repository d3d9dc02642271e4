package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
	"github.com/weir-relay/weir/usage"
)

// Import is the Target that records events.
//
// It compares the lines that have no event_id with what is recorded under the file's name, by their content. Lines that
// are left over are new, unless recorded events are left over too: then a line may be the correction of such an event,
// and nothing is recorded. A file of refused lines is compared in the same way with what was recorded after them.
//
// Nothing is recorded either if a line that isn't recognised has a twin, or may have had one: see package imported.
type Import struct {
	Name     string // "": the name of the file, or of the file whose refused lines it holds
	Append   bool   // lines that aren't recorded are new, even if recorded lines are either missing or equal to them
	Backfill bool   // lines that are too old to be recognised are new

	WholeDays bool // a day's total counts at its time, also if its customer has subscribed or changed within that day

	Restate     bool      // the file replaces the earlier ones of its name: see restatement
	RestateFrom time.Time // likewise, but earlier usage stays as it is, and earlier lines are left out

	Billable func(usage.Event) error // returns why an event isn't valid, or must not be recorded
	Rules    map[string]*usage.Rules // of the meters in the settings

	restatement *restatement // nil unless the file restates

	days   dayTotals
	ledger *imported.Ledger
	batch  imported.Batch
	found  []finding // by the index of the record, as far as any is recorded
}

// finding is what the comparison has found of a record.
type finding byte

const (
	recorded finding = iota + 1 // as it is, or by the restatement
	changed                     // its id is recorded with other content
	lapsed                      // a forgotten import of this name may have recorded it
	early                       // it is from before RestateFrom
)

func (im *Import) mark(index int, f finding) {
	im.found = append(im.found, make([]finding, max(index+1-len(im.found), 0))...)
	im.found[index] = f
}

func (im *Import) finding(r *Record[usage.Event]) finding {
	if r.index < len(im.found) {
		return im.found[r.index]
	}
	return 0
}

// maxImportName leaves room for the prefix of a source.
const maxImportName = 255 - len("import/")

// nameless matches the paths of standard input and of other open files, such as the shell's <(command).
var nameless = regexp.MustCompile(`^(-|/dev/stdin|/(dev|proc/[^/]+)/fd/[0-9]+)$`)

func (im *Import) plan(ctx context.Context, f *File[usage.Event], db *connect.Pool, origin *Origin) (err error) {
	im.days = f.spelling.days
	var from int64
	if im.Name = imported.Name(im.Name); f.refused != nil {
		if im.Name = cmp.Or(im.Name, f.refused.Name); im.Name == f.refused.Name {
			from, origin.Refuser = f.refused.From, f.refused.Refuser
		}
	} else if im.Name == "" && !nameless.MatchString(f.path) {
		im.Name = imported.Name(filepath.Base(f.path))
	}
	if len(im.Name) > maxImportName {
		return inputError("the name has %d bytes, at most %d fit: choose another with --name", len(im.Name), maxImportName)
	}
	restates := im.Restate || !im.RestateFrom.IsZero()
	if restates && f.refused != nil {
		return inputError("--restate can't be used with a file of refused lines: correct the export itself, and import " +
			"that with --restate")
	}
	if origin.Name, origin.From = im.Name, from; db == nil {
		return nil
	}
	im.ledger, err = imported.Read(ctx, db, imported.File{Name: im.Name, From: from, Refuser: origin.Refuser, Markers: slices.Concat(markers, f.dialect.Null),
		Nulls: f.dialect.Null, Spans: f.spelling.spans, Backfill: im.Backfill, Append: im.Append})
	if err != nil {
		return err
	}
	if err := checkCase(ctx, db, f.columns); err != nil {
		return err
	}
	origin.Refuser = cmp.Or(origin.Refuser, im.ledger.Run())
	if restates {
		im.restatement = &restatement{ledger: im.ledger, from: im.RestateFrom, rules: im.Rules, billable: im.Billable,
			ids: map[eventID]identified{}, positions: map[positionKey]*position{}}
	}
	u := unknown{earliest: math.MaxInt64}
	if !im.ledger.Empty() || restates {
		if err := im.compare(ctx, f, db, &u); err != nil {
			return fmt.Errorf("compare with earlier imports: %w", err)
		}
	}
	u.missing, u.gap, origin.From = im.ledger.Missing(u.earliest)
	if restates {
		if err := im.restatement.plan(ctx, db, &u); err != nil {
			return err
		}
		for _, p := range im.restatement.changed {
			for _, index := range p.records {
				im.mark(index, recorded)
			}
		}
	}
	if !im.Append || u.missing > 0 {
		if u.twins, u.names, err = im.ledger.Find(ctx, db, &u.noted); err != nil {
			return fmt.Errorf("compare with recorded usage: %w", err)
		}
	}
	return im.verdict(&u, f.refused != nil)
}

// checkCase returns a Doubt if a meter that the settings lack may spell a dimension otherwise than in lower case.
func checkCase(ctx context.Context, db *connect.Pool, c *columns) error {
	for lower, name := range sorted.Map(c.lowered) {
		other, err := imported.OtherSpelling(ctx, db, lower)
		if pgerr.Is(err, "42501") { // the role may not read the meters
			_, other, _ = strings.Cut(name, ".")
		} else if err != nil {
			return err
		}
		if other != "" {
			return c.caseDoubt(name, lower, other)
		}
	}
	return nil
}

// errUnbillable marks a valid event that can't be billed now. It may have been recorded when it could.
var errUnbillable = errors.New("can't be billed")

// compare marks the records that are recorded.
func (im *Import) compare(ctx context.Context, f *File[usage.Event], db *connect.Pool, u *unknown) error {
	const size = 2000
	check := func(r *Record[usage.Event]) error {
		if err := identifiable(r.Item, im.Name); err != nil {
			return err
		}
		if im.Billable(r.Item) == nil {
			return nil
		}
		return cmp.Or(r.Item.Validate(), errUnbillable)
	}
	return f.batches(ctx, io.Discard, size, check, func(records []Record[usage.Event]) error {
		records = slices.DeleteFunc(records, func(r Record[usage.Event]) bool {
			if r.Item.ID != "" && r.Err != nil {
				u.ids++
			}
			unread := r.Err != nil && !errors.Is(r.Err, errUnbillable)
			if unread && im.restatement != nil {
				im.restatement.unread = append(im.restatement.unread, r.Line)
			}
			return unread
		})
		batch := &im.batch
		batch.Reset()
		for _, r := range records {
			batch.Add(r.Item, r.index, r.refused)
		}
		contents, err := batch.Contents(ctx, db)
		if err != nil {
			return err
		}
		byID, err := im.ledger.Recorded(ctx, db, batch)
		if err != nil {
			return err
		}
		for i, content := range contents {
			r := &records[i]
			known := byID[i] != nil
			sign := imported.SignOf(r.Item.Value)
			same := byID[i].Is(content, sign) || r.Item.ID == "" && im.ledger.Take(content, sign, r.refused)
			if r.Err == nil && (known || r.Item.ID != "" && im.ledger.Lapsed(&r.Item)) {
				u.ids++
			}
			if im.restatement != nil && !r.Item.At.Before(im.RestateFrom) {
				im.restatement.note(r, imported.Trace{Content: content, Sign: sign}, same, byID[i])
			}
			switch {
			case r.Item.At.Before(im.RestateFrom):
				im.mark(r.index, early)
				if !same {
					continue
				}
			case same:
				im.mark(r.index, recorded)
			case known:
				im.mark(r.index, changed)
				continue
			case r.Err != nil:
				continue
			default:
				u.lines = append(u.lines[:min(len(u.lines), shown)], r.Line)
				if r.Item.ID == "" {
					u.earliest = min(u.earliest, r.Item.At.UnixMicro())
				}
				if im.restatement == nil && im.ledger.Reversed(content, sign) {
					u.reversed = append(u.reversed[:min(len(u.reversed), shown)], r.Line)
				}
				if im.ledger.Lapsed(&r.Item) {
					im.mark(r.index, lapsed)
				} else if im.ledger.Untraceable(&r.Item) {
					u.untraceable = append(u.untraceable[:min(len(u.untraceable), shown)], r.Line)
				}
			}
			im.ledger.Note(&u.noted, r.Line, &r.Item, content, same)
		}
		return nil
	})
}

func (im *Import) check(r *Record[usage.Event]) error {
	if f := im.finding(r); f == recorded || f == early {
		return nil
	}
	if err := identifiable(r.Item, im.Name); err != nil {
		return err
	}
	if r.Item.Source == "import/"+im.Name {
		return fmt.Errorf("has the source %q, which weir reserves for this file's lines without an event_id. Unless the "+
			"event is already recorded, give the line another source, and import again. Keep the same --name, since a "+
			"new one could bill the file's other lines twice", r.Item.Source)
	}
	return im.Billable(r.Item)
}

// correct records all differences in one transaction. They come first, so that a crash leaves nothing counted twice.
func (im *Import) correct(ctx context.Context, begin func(context.Context) (pgx.Tx, error), sum *Summary) error {
	if im.restatement == nil || im.restatement.changed == nil {
		return nil
	}
	place := 9_000_000_000 // beyond the records of any file
	im.batch.Reset()
	for _, p := range im.restatement.changed {
		for _, e := range p.replaced {
			place++
			im.batch.TakeBack(e, place)
		}
		for _, e := range p.lines {
			place++
			im.batch.Add(e, place, 0)
		}
		switch p.difference.Sign() {
		case -1:
			sum.Lowered++
		case 1:
			sum.Raised++
		}
	}
	tx, err := begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // after Commit there is nothing to roll back
	if err := im.refuseDividedChanges(ctx, tx); err != nil {
		return err
	}
	refused, err := im.ledger.Record(ctx, tx, &im.batch)
	if err == nil && len(refused) > 0 {
		err = errors.New("another import has restated these events meanwhile: wait until it has ended, and import again")
	}
	if err != nil {
		return fmt.Errorf("record the differences: %w", err)
	}
	return tx.Commit(ctx)
}

func (im *Import) put(ctx context.Context, tx pgx.Tx, records []Record[usage.Event]) ([]outcome, error) {
	divided, err := im.dividedDays(ctx, tx, records)
	if err != nil {
		return nil, err
	}
	done := make([]outcome, len(records))
	batch := &im.batch
	batch.Reset()
	var sent []int
	for i := range records {
		switch r := &records[i]; im.finding(r) {
		case recorded:
			done[i].existing = true
		case early:
			done[i].early = true
		case changed:
			done[i] = outcome{existing: true, refused: usage.Different.String() + ". For a sum meter, --restate records " +
				"that difference for you"}
		case lapsed:
			done[i].refused = "happened too long ago for weir to tell whether an earlier import of this name has recorded it: " +
				"import only the lines that you know to be missing, with another --name and --backfill"
		default:
			if done[i].refused = divided[i]; done[i].refused == "" {
				batch.Add(r.Item, r.index, r.refused)
				sent = append(sent, i)
			}
		}
	}
	if sent == nil {
		return done, nil
	}
	refused, err := im.ledger.Record(ctx, tx, batch)
	for _, r := range refused {
		o := &done[sent[r.Index]]
		switch r.Reason {
		case imported.Existing:
			o.existing = true
		case usage.Forgotten:
			o.refused = "happened too long ago for weir to tell whether it is already recorded (see " +
				"usage.dedupe_window). If you are sure that the event is new, add --backfill. An event that is already " +
				"recorded would then be billed twice"
		default:
			*o = outcome{existing: r.Reason == usage.Different, refused: r.Reason.String()}
		}
	}
	return done, err
}
