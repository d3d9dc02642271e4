package imported

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/usage"
)

// Batch holds valid events that have a time, as one array for each column.
type Batch struct {
	sources, ids, tenants, meters, values, dimensions []string

	times           []time.Time
	keys            []*string
	places, refused []int
	reversals       map[int]string // by index, the ends of their event_ids
}

// Reset empties the batch, and keeps its memory.
func (b *Batch) Reset() {
	*b = Batch{b.sources[:0], b.ids[:0], b.tenants[:0], b.meters[:0], b.values[:0], b.dimensions[:0], b.times[:0], b.keys[:0], b.places[:0], b.refused[:0], map[int]string{}}
}

// Add adds an event with its place in the file. For refused, see Take.
func (b *Batch) Add(e usage.Event, place, refused int) {
	b.refused = append(b.refused, refused)
	var key *string
	if text := e.Key; text != "" {
		key = &text
	}
	b.sources, b.ids, b.places = append(b.sources, e.Source), append(b.ids, e.ID), append(b.places, place)
	b.tenants, b.meters, b.keys = append(b.tenants, e.TenantKey), append(b.meters, e.Meter), append(b.keys, key)
	b.values, b.dimensions = append(b.values, cmp.Or(e.Value, "1")), append(b.dimensions, object(e.Dimensions))
	b.times = append(b.times, e.At.UTC().Truncate(time.Microsecond)) // as usage.Record does
}

// object writes valid dimensions as JSON, in any order. json.Marshal would slow down an import.
func object(dimensions map[string]string) string {
	text := append(make([]byte, 0, 128), '{')
	for name, value := range dimensions {
		if len(text) > 1 {
			text = append(text, ',')
		}
		text = strict.AppendQuoted(append(strict.AppendQuoted(text, name), ':'), value)
	}
	return string(append(text, '}'))
}

// contentsSQL computes weir.usage_events.content. Zeros behind the decimals don't change a hash.
const contentsSQL = `
SELECT ARRAY(SELECT hash_record_extended(ROW (unnest($1::text[]), unnest($2::text[]), round(unnest($3::text[])::numeric, 20),
                                              unnest($4::timestamptz[]), unnest($5::text[])::jsonb, unnest($6::text[])), 0))`

// Contents returns the content of each event, for Take.
func (b *Batch) Contents(ctx context.Context, db *connect.Pool) (contents []int64, err error) {
	err = db.QueryRow(ctx, contentsSQL, b.tenants, b.meters, b.values, b.times, b.dimensions, b.keys).Scan(&contents)
	return contents, err
}

const spellingSQL = `SELECT coalesce(min(d), '') FROM weir.meters, unnest(dimensions) d WHERE lower(d) = $1 AND d <> $1`

// OtherSpelling returns a dimension of some meter that differs from one in lower case only by its case, or "".
func OtherSpelling(ctx context.Context, db *connect.Pool, lower string) (string, error) {
	return fetch.Value[string](ctx, db, "read the meters", spellingSQL, lower)
}

// Existing is the reason why an event isn't recorded if it is there already.
const Existing usage.Reason = "existing"

// refusedAs ends the event_id of a Correction.
const refusedAs = " refused by %d in line %d"

const recordSQL = `
SELECT n - 1, '', reason
  FROM weir.import_events($1, nullif($2, ''), $3, $4::text[], $5, $6::text[], $7::text[], $8::text[], $9::text[],
                          $10::text[]::numeric[], $11::timestamptz[], $12::text[]::jsonb[], $13::text[])`

// Record records a batch as part of tx, and returns the events that it didn't record. An event without an id is new to
// it: leave out those that Take has found. With Backfill, so is an event that is too old to be recognised.
func (l *Ledger) Record(ctx context.Context, tx pgx.Tx, b *Batch) ([]usage.Refusal, error) {
	var run string
	source, prefix := "import/"+l.Name, fmt.Sprintf("%0*d.", runDigits, l.run)
	for i, id := range b.ids {
		if id == "" {
			b.sources[i], b.ids[i] = source, prefix+strconv.FormatInt(1e10+int64(b.places[i]), 10)[1:] // ten digits
			b.ids[i] += cmp.Or(b.reversals[i], string(SignOf(b.values[i])))
			run = prefix[:runDigits]
			if b.refused[i] != 0 {
				b.ids[i] += fmt.Sprintf(refusedAs, l.Refuser, b.refused[i])
			}
		}
	}
	rows, err := tx.Query(ctx, recordSQL, l.Name, run, l.seen, l.spanIDs(), l.Backfill, b.sources, b.ids, b.tenants, b.meters, b.values, b.times, b.dimensions, b.keys)
	if err != nil {
		return nil, err
	}
	refused, err := pgx.CollectRows(rows, pgx.RowToStructByPos[usage.Refusal])
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "55006" { // the fence: the database is well
		err = errors.New(pg.Message)
	}
	return refused, err
}
