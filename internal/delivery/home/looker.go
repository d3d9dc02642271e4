package home

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Looker compares the row of weir.home with the server that it is connected to.
type Looker struct {
	DB      machine.DB    // if it has a method Addresses, as a relay's pool does, those are compared too
	Name    string        // the setting home, or ""
	Horizon time.Duration // how long the provider surely remembers what it received
	// Attended is what Attend last returned to this process, or zero.
	Attended time.Time
	// Claimed is the last item that this process claimed before its connections broke, or nil.
	Claimed *machine.Item
	// Reason returns why the timeline since was left, like replication.TimelineReason; nil if nobody can ask.
	Reason func(ctx context.Context, since string) (string, error)
}

const firstPackedSQL = `(SELECT inserted_from FROM weir.packs ORDER BY id LIMIT 1)`

// edgesSQL returns the earlier insert time of the rows with the lowest and the highest id. Copied rows are at one of
// these ends.
const edgesSQL = `(SELECT min(inserted_at) AS first
          FROM ((SELECT inserted_at FROM weir.outbox ORDER BY id LIMIT 1)
                UNION ALL ` + firstPackedSQL + `
                UNION ALL (SELECT inserted_at FROM weir.outbox ORDER BY id DESC LIMIT 1)) e)`

// absentSQL returns the column absent of h, the row of weir.home, as of now: if no relay has worked for more than pause
// seconds, it covers that time too. An absence no longer matters once no provider takes usage from its time.
func absentSQL(pause string) string {
	const recent = `CASE WHEN upper(h.absent) > now() - interval '40 days' THEN h.absent END`
	return `CASE WHEN coalesce(h.seen_at, h.since) < now() - ` + pause + ` * interval '1 second'
            THEN tstzrange(least(lower(` + recent + `), coalesce(h.seen_at, h.since)), clock_timestamp())
            ELSE ` + recent + ` END`
}

var readSQL = `
SELECT coalesce(h.history, ''), coalesce(h.copied, false), coalesce(h.name, ''), h.since, h.seen_at, coalesce(h.gaps::text, '{}'),
       coalesce((SELECT range_agg(g)::text FROM unnest(h.gaps) g WHERE NOT lower_inf(g)), '{}'),
       (SELECT max(upper(g)) FROM unnest(h.gaps) g WHERE NOT lower_inf(g)),
       ` + machine.HistorySQL + `, clock_timestamp(), pg_postmaster_start_time(),
       CASE WHEN h.seen_at IS NULL THEN coalesce(` + edgesSQL + ` < h.since, false) ELSE false END,
       ` + absentSQL("$1::float8") + `, h.addresses,
       current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local')
  FROM (SELECT) one
  LEFT JOIN weir.home h ON true`

// read returns the row, which is zero if there is none, and the server. It doesn't set Reason, Served and LostClaim.
func (l Looker) read(ctx context.Context) (r Record, s Server, err error) {
	var absent pgtype.Range[time.Time]
	var was, is string
	err = fetch.Rows(ctx, l.DB, "home", readSQL, pause(l.Horizon).Seconds()).
		One(&was, &r.Copied, &r.Name, (*zeronull.Timestamptz)(&r.Since), (*zeronull.Timestamptz)(&r.SeenAt),
			&r.Gaps, &r.Lost, (*zeronull.Timestamptz)(&r.LostUntil), &is, &s.Now, &s.Started, &s.Foreign, &absent, &r.Addresses, &s.Synchronous)
	if err != nil {
		return r, s, err
	}
	s.Addresses = l.addresses()
	r.Absent = machine.Span{From: absent.Lower, To: absent.Upper}
	if was != "" {
		if r.History, err = parseHistory(was); err != nil {
			return r, s, err
		}
	}
	s.History, err = parseHistory(is)
	return r, s, err
}

// addresses returns those that DB is configured with, never nil.
func (l Looker) addresses() []string {
	if pool, ok := l.DB.(interface{ Addresses() []string }); ok {
		return pool.Addresses()
	}
	return []string{}
}

// Home returns the part of the row that a store needs.
func (r Record) Home() machine.Home {
	return machine.Home{History: r.History.String(), Gaps: r.Gaps, Lost: r.Lost, LostUntil: r.LostUntil, Absent: r.Absent}
}

// The other history may have continued alone since a relay was last seen here, until $10 or now. If none ever was, the
// other history may have sent its rows at any time. Usage may be missing here only if the rows surely came from elsewhere.
// With $9, it has sent nothing that is unknown here.
var adoptSQL = `
INSERT INTO weir.home AS h (history, name, seen_at, gaps, adopted_as, adopted_by, adopt_reason)
SELECT $2, $3, now, CASE WHEN $9 OR seen IS NULL AND first IS NULL THEN '{}'
            ELSE tstzmultirange(tstzrange(CASE WHEN seen IS NOT NULL THEN least(seen, now) WHEN $4 = '` + string(Dump) + `' THEN first END,
                                          least($10::timestamptz, now))) END,
       $4, nullif($5, ''), nullif($6, '')
  FROM (SELECT clock_timestamp() AS now, $7::timestamptz AS seen, ` + edgesSQL + ` AS first) gap
 WHERE ` + machine.HistorySQL + ` = $2
    ON CONFLICT (one) DO UPDATE
   SET history = excluded.history,
       name = CASE WHEN excluded.name = '' THEN h.name ELSE excluded.name END,
       since = excluded.since,
       gaps = h.gaps + excluded.gaps,
       absent = ` + absentSQL("CASE WHEN $9 OR h.seen_at IS NULL THEN $8::float8 ELSE 0 END") + `,
       forked_after = h.seen_at,
       seen_at = excluded.seen_at,
       adopted_as = excluded.adopted_as,
       adopted_by = excluded.adopted_by,
       adopt_reason = excluded.adopt_reason,
       written_at = excluded.written_at
 WHERE h.history = $1
   AND h.seen_at IS NOT DISTINCT FROM $7`

// Adopt makes the history that Look found the home: what was inserted until now came with the old one. It records a gap.
//
// Errors: ErrMoved.
func (l Looker) Adopt(ctx context.Context, f Finding, by machine.Operator) error {
	return l.adopt(ctx, f, by, Witness{}, MayLack)
}

// Continue is Adopt for a relay, after Testify. It records no gap if the history lacks no claim.
//
// Errors: ErrMoved.
func (l Looker) Continue(ctx context.Context, f Finding, w Witness, loss Loss) error {
	return l.adopt(ctx, f, machine.Operator{}, w, loss)
}

func (l Looker) adopt(ctx context.Context, f Finding, by machine.Operator, w Witness, loss Loss) error {
	until, err := l.lostUntil(ctx, f, w)
	if err != nil {
		return err
	}
	tag, err := l.DB.Exec(ctx, adoptSQL, f.Record.History.String(), f.Server.History.String(), l.Name, string(f.Kind), by.Actor, by.Reason,
		zeronull.Timestamptz(f.Record.SeenAt), pause(l.Horizon).Seconds(), loss == LacksNone, zeronull.Timestamptz(until))
	switch {
	case err != nil:
		return fmt.Errorf("adopt this database as the one that relays send from: %w", err)
	case tag.RowsAffected() == 0:
		return ErrMoved
	}
	return nil
}

// ErrMoved is returned if the row or the server has changed since Look: look again. Test with errors.Is.
var ErrMoved = errors.New("the database was replaced or adopted (weir adopt) since weir last checked it")

// Attend records that a relay works in home, and by which addresses. It returns the recorded time. The row keeps the
// latest 32 addresses of other relays, which may reach the database in another way.
//
// Errors: ErrMoved.
func (l Looker) Attend(ctx context.Context, home machine.Home) (at time.Time, err error) {
	err = fetch.Rows(ctx, l.DB, "record in weir.home that a relay is running", `
UPDATE weir.home h
   SET seen_at = greatest(seen_at, clock_timestamp()), name = CASE WHEN name = '' THEN $2 ELSE name END, written_at = now(),
       absent = `+absentSQL("$3::float8")+`,
       addresses = $4::text[] || ARRAY(SELECT a FROM unnest(addresses) a WHERE a <> ALL ($4::text[]) LIMIT 32)
 WHERE history = $1
   AND NOT copied
   AND `+machine.HistorySQL+` = $1
RETURNING seen_at`, home.History, l.Name, pause(l.Horizon).Seconds(), l.addresses()).One(&at)
	if errors.Is(err, pgx.ErrNoRows) {
		err = fmt.Errorf("record in weir.home that a relay is running: %w", ErrMoved)
	}
	return at, err
}

// Finding is the result of Look.
type Finding struct {
	Record Record
	Server Server
	Kind   Kind
	// Unasked is why the server could not tell the reason of its timeline; nil if it could, or if that wasn't needed.
	Unasked error
}

// NewAddress reports whether the server is reached by an address that Attend has yet to record.
func (f Finding) NewAddress() bool {
	return slices.ContainsFunc(f.Server.Addresses, func(a string) bool { return !f.Record.knows(a) })
}

// Look reads the row and the server, and judges the difference. It changes nothing.
func (l Looker) Look(ctx context.Context) (Finding, error) {
	var f Finding
	var err error
	if f.Record, f.Server, err = l.read(ctx); err != nil {
		return f, err
	}
	f.Server.Attended = l.Attended
	was, is := f.Record.History, f.Server.History
	if l.Reason != nil && was.System == is.System && was.Timeline != is.Timeline {
		f.Server.Reason, f.Unasked = l.Reason(ctx, was.Timeline)
	}
	if r, server := f.Record, f.Server; r.unattended(server, l.Horizon) {
		if f.Server.Served, err = l.served(ctx, r.SeenAt, server.Started); err != nil {
			return f, err
		}
	}
	// Retention removes no such item within a day.
	if it := l.Claimed; it != nil && it.InsertedAt.Before(f.Server.Started) && f.Server.Now.Sub(it.InsertedAt) < 24*time.Hour {
		if f.Server.LostClaim, err = l.lacksClaim(ctx, it); err != nil {
			return f, err
		}
	}
	f.Kind = Judge(f.Record, f.Server, l.Name, l.Horizon)
	return f, nil
}

// servedSQL returns the longest time without a new row between $1 and $2; without $1, from the first row on. It
// searches for the first row after $1, and takes up to 4,096 of those that follow, evenly by id: any gap lies between
// two of them.
const servedSQL = `
WITH RECURSIVE start (since) AS (
    SELECT coalesce($1::timestamptz, least((SELECT inserted_at FROM weir.outbox ORDER BY id LIMIT 1), ` + firstPackedSQL + `))),
search (low, high) AS (
    SELECT min(id), max(id) FROM weir.outbox
     UNION ALL
    SELECT CASE WHEN before THEN middle + 1 ELSE low END, CASE WHEN before THEN high ELSE middle END
      FROM search,
           LATERAL (SELECT low + (high - low) / 2 AS middle) m,
           LATERAL (SELECT inserted_at <= (SELECT since FROM start) AS before FROM weir.outbox WHERE id >= middle ORDER BY id LIMIT 1) o
     WHERE low < high),
span AS (SELECT low AS first, (SELECT max(id) FROM weir.outbox) AS last FROM search WHERE low = high)
SELECT coalesce(extract(epoch FROM max(step)), 0)::float8
  FROM (SELECT at - lag(at, 1, (SELECT since FROM start)) OVER (ORDER BY at) AS step
          FROM (SELECT $2::timestamptz AS at
                 UNION ALL
                SELECT o.inserted_at
                  FROM span, generate_series(0, 4095) n,
                       LATERAL (SELECT inserted_at FROM weir.outbox
                                 WHERE id >= first + ((last - first)::numeric * n / 4095)::bigint ORDER BY id LIMIT 1) o
                 WHERE o.inserted_at > (SELECT since FROM start) AND o.inserted_at < $2) t) s`

// served reports whether producers inserted without a gap longer than a restart takes. An old copy has such a gap: from
// when it was made until it was put to use. If no relay was ever seen, from is zero and the time counts from the first
// row; a new installation has no gap.
func (l Looker) served(ctx context.Context, from, to time.Time) (bool, error) {
	longest, err := fetch.Value[float64](ctx, l.DB, "home", servedSQL, zeronull.Timestamptz(from), to)
	return err == nil && longest <= pause(l.Horizon).Seconds(), err
}
