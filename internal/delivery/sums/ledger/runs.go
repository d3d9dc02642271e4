package ledger

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Run is accepted items that differ only in their time and value. None is negative, cancelled, a carry or a replacement,
// and all have a fraction or none. A reader gets the earliest, the latest and the one with the lowest id as entries.
type Run struct {
	Rest        Total // of the others, without Latest
	First, Last time.Time
	Tied        bool // several have the time Last
}

// Runs lets the database add up runs.
type Runs struct {
	// Spans are by customer. No run crosses one of their bounds.
	Spans map[string][]Span
	// Suffices reports whether the reader can do without the other items of an entry's Run. Ledger.Read
	// calls it from another goroutine.
	Suffices func(*Entry) bool
}

// Span says which items from Start up to End may be in a run.
type Span struct {
	Start, End time.Time
	AcceptedBy time.Time // zero: none
	Confirmed  bool      // only those that are
}

//go:embed runs.sql
var runsSQL string

// runItemsSQL precedes a selection. The patterns admit only what Postgres and the lanes read alike.
const runItemsSQL = `
SELECT o.id, o.inserted_at, o.identity, o.payload, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account,
       o.mapping_version, d.state, d.accepted_at, d.abandoned_at, d.first_attempt_at,
       ` + machine.FeatureRuleSQL + ` AS rule, ` + machine.GuessedMeterSQL + ` AS guessed,
       CASE WHEN o.subject_kind = 'window' AND d.state = 'confirmed' THEN
       (SELECT (SELECT ARRAY[count(*), sum(a), max(s)] FROM unnest(seconds, amounts) m (s, a))
          FROM weir.merged_items WHERE (id, inserted_at) = (o.id, o.inserted_at)) END AS merged,
       CASE WHEN o.payload ->> 'value' ~ '^(0|[1-9][0-9]*)([.][0-9]{1,12})?$'
             AND length(replace(o.payload ->> 'value', '.', '')) <= 15
            THEN (o.payload ->> 'value')::numeric END AS value,
       CASE WHEN jsonb_typeof(o.payload -> 'timestamp') = 'number' AND o.payload ->> 'timestamp' ~ '^[0-9]{1,11}$'
            THEN (o.payload ->> 'timestamp')::bigint
            WHEN o.payload ->> 'timestamp' ~ '` + instantPattern + `'
            THEN floor(date_part('epoch', (o.payload ->> 'timestamp')::timestamptz))::bigint END AS at`

// instantPattern leaves out February 29, since a cast must not fail.
const instantPattern = `^2[0-9]{3}-` +
	`(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)` +
	`T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,6})?(?:Z|[+-](?:0[0-9]|1[0-4]):[0-5][0-9])$`

// arguments lays the times of all customers out on one axis, so that one search finds an item's part of it. The first
// part is that of the customers without spans.
func (r *Runs) arguments() pgx.NamedArgs {
	ever := time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	origins := map[string]int64{}
	starts := []int64{0}
	acceptedBy := []time.Time{ever}
	confirmed := []bool{false}
	second := func(t time.Time) int64 { return max(0, t.Add(time.Second-1).Unix()) }
	for customer, spans := range r.Spans {
		origins[customer] = int64(len(origins)+1) << 40
		cuts := []int64{0}
		for _, s := range spans {
			cuts = append(cuts, second(s.Start), second(s.End))
		}
		slices.Sort(cuts)
		for _, cut := range slices.Compact(cuts) {
			all := Span{AcceptedBy: ever}
			for _, s := range spans {
				if second(s.Start) <= cut && cut < second(s.End) {
					all.AcceptedBy = Earlier(all.AcceptedBy, Later(s.AcceptedBy, time.Unix(0, 0)))
					all.Confirmed = all.Confirmed || s.Confirmed
				}
			}
			starts = append(starts, origins[customer]+cut)
			acceptedBy = append(acceptedBy, all.AcceptedBy)
			confirmed = append(confirmed, all.Confirmed)
		}
	}
	text, _ := json.Marshal(origins) // texts and numbers: it can't fail
	return pgx.NamedArgs{"origins": string(text), "starts": starts, "accepted_by": acceptedBy, "confirmed": confirmed}
}

// found is a run as the database has added it up.
type found struct {
	Run
	customer string
	ids      []int64 // the lowest, and those of the earliest and the latest item
	inserted [2]time.Time
	entries  []*Entry // of ids, each once
}

// deduct takes an item out of the rest, since the reader gets it as an entry.
func (f *found) deduct(e *Entry) {
	f.Rest.Events--
	f.Rest.Sum = f.Rest.Sum.Sub(e.Value)
}

// runs returns the runs of a selection, and the ids of the other items and of the runs whose lowest id is in opened.
func (p Part) runs(ctx context.Context, s Selection, args pgx.NamedArgs, opened []int64) (all []*found, ids []int64, _ error) {
	s = s.given("opened", append([]int64{}, opened...))
	maps.Copy(s.args, args)
	var f found
	var lowest, first, last, earliest, latest int64
	var apart []int64
	sql := `WITH items AS NOT MATERIALIZED (` + s.selecting(runItemsSQL) + ` OFFSET 0)` + runsSQL
	err := fetch.Rows(ctx, p.DB, "add up "+s.name, sql, p.arguments(s)).Each([]any{
		&apart, &f.customer, &f.Rest.Events, &f.Rest.Sum, &lowest, &first, &earliest, &last, &latest, &f.Tied,
		&f.inserted[0], &f.inserted[1],
	}, func() error {
		if ids = append(ids, apart...); apart == nil {
			f.First = time.Unix(first, 0)
			f.Last = time.Unix(last, 0)
			f.ids = []int64{lowest, earliest, latest}
			all = append(all, new(f))
		}
		return nil
	})
	return all, ids, err
}

// EachRun is Each in the order of the ids, without the items that an Entry.Run adds up. The part must be a snapshot.
func (p Part) EachRun(ctx context.Context, s Selection, r *Runs, do func(*Entry)) error {
	return p.eachRun(ctx, s, r, [][]byte{}, []int64{}, do)
}

// eachRun keeps the items with some identities or ids out of the runs.
func (p Part) eachRun(ctx context.Context, s Selection, r *Runs, identities [][]byte, ids []int64, do func(*Entry)) error {
	args := r.arguments()
	args["apart_identities"] = identities
	args["apart_ids"] = ids
	runs, apart, err := p.runs(ctx, s, args, nil)
	if err != nil {
		return err
	}
	byID := map[int64]*found{}
	for _, f := range runs {
		for _, id := range f.ids {
			byID[id] = f
		}
	}
	err = p.eachOf(ctx, slices.Collect(maps.Keys(byID)), func(e *Entry) {
		f := byID[e.ID]
		f.entries = append(f.entries, e)
		f.deduct(e)
		e.eachMerged(f.deduct)
	})
	if err != nil {
		return err
	}
	var ends []*Entry
	var opened []int64
	var customers []string
	var times []time.Time
	for _, f := range runs {
		f.entries[0].Run = &f.Run
		if f.readable() && r.Suffices(f.entries[0]) {
			ends = append(ends, f.entries...)
			continue
		}
		opened = append(opened, f.ids[0])
		customers = append(customers, f.customer)
		times = append(times, f.inserted[:]...)
	}
	if opened != nil {
		s = s.with(`AND o.inserted_at BETWEEN @inserted_from`, "inserted_from", Earlier(times...)).
			with(`AND @inserted_to`, "inserted_to", Later(times...)).Named(Names(customers)).
			inPacks(`AND o.inserted_until >= @inserted_from AND o.inserted_from <= @inserted_to`)
		_, more, err := p.runs(ctx, s, args, opened)
		if err != nil {
			return err
		}
		apart = append(apart, more...)
	}
	slices.SortFunc(ends, func(a, b *Entry) int { return cmp.Compare(a.ID, b.ID) })
	err = p.eachOf(ctx, apart, func(e *Entry) {
		for ; len(ends) > 0 && ends[0].ID < e.ID; ends = ends[1:] {
			do(ends[0])
		}
		do(e)
	})
	for _, e := range ends {
		do(e)
	}
	return err
}

// readable reports whether the lane reads the run's entries as the database has. A feature's cutover may divide it.
func (f *found) readable() bool {
	return !slices.ContainsFunc(f.entries, func(e *Entry) bool {
		return e.Kind != Used || e.Customer != f.customer || e.ID == f.ids[1] && !e.At.Equal(f.First)
	})
}

// eachOf calls do for some items, in the order of their ids.
func (p Part) eachOf(ctx context.Context, ids []int64, do func(*Entry)) error {
	slices.Sort(ids)
	for some := range slices.Chunk(ids, 10_000) {
		if err := p.Each(ctx, listed(some), do); err != nil {
			return err
		}
	}
	return nil
}

func listed(ids []int64) Selection {
	return Selection{name: "items", order: ` ORDER BY id`, from: `
  FROM unnest(@ids::bigint[]) i (id),
       LATERAL (SELECT * FROM weir.outbox WHERE id = i.id OFFSET 0) o,
       LATERAL (SELECT * FROM weir.deliveries WHERE id = i.id LIMIT 1) d`}.given("ids", ids).orPacked(`weir.packed(@ids)`)
}
