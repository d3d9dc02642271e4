package cutover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file reads and changes weir.cutovers, which says who bills a meter's usage from which hour on.
//
// A cutover is at a full hour, so it divides no window and none of the provider's sums. Nothing is counted again:
// due.sql asks weir.address() for the biller of each window when that is due.

// Route is how the items of a meter reach a lane. The settings in weir.meters replace it while they name the same lane.
type Route struct {
	Lane           string            `json:"lane"`
	Account        string            `json:"account"`
	MappingVersion string            `json:"mapping_version"`
	Payload        map[string]string `json:"payload"` // the provider's meter, or a feature; never nil
	NeedsCustomer  bool              `json:"needs_customer"`
}

// Cutover is a row of weir.cutovers.
type Cutover struct {
	TenantKey string    `json:"tenant_key"`  // "": all tenants
	At        time.Time `json:"at,omitzero"` // zero: from the start
	Route     *Route    `json:"route"`       // nil: another reporter bills, and weir only counts
	Copy      *Route    `json:"copy"`        // a second lane that gets each item, and doesn't invoice
	DecidedAt time.Time `json:"decided_at"`
}

// Schedule is the cutovers of a meter, by time and tenant.
type Schedule struct {
	Meter     string    `json:"meter"`
	Aggregate string    `json:"aggregate"`
	Mode      string    `json:"mode"`
	Own       Route     `json:"settings"` // as weir.meters has it
	Cutovers  []Cutover `json:"cutovers"`
}

const schedulesSQL = `
SELECT m.meter, m.aggregate, m.mode,
       jsonb_build_object('lane', m.exporter, 'account', m.account, 'mapping_version', m.mapping_version, 'payload', m.payload, 'needs_customer', m.needs_customer),
       (SELECT coalesce(jsonb_agg(to_jsonb(c) || jsonb_build_object('at', nullif(c.at, '-infinity')) ORDER BY c.at, c.tenant_key), '[]')
          FROM weir.cutovers c
         WHERE c.meter = m.meter)
  FROM (` + store.LatestSQL + `) m
 ORDER BY m.meter`

// ReadSchedules returns the schedule of each meter.
func ReadSchedules(ctx context.Context, db store.Queryer) ([]Schedule, error) {
	all, err := fetch.Structs[Schedule](ctx, db, "read cutovers", schedulesSQL)
	for _, s := range all {
		for i := range s.Cutovers {
			s.Cutovers[i].At, s.Cutovers[i].DecidedAt = s.Cutovers[i].At.UTC(), s.Cutovers[i].DecidedAt.UTC()
		}
	}
	return all, err
}

// Same reports whether two schedules give all usage to the same billers.
func (s Schedule) Same(o Schedule) bool {
	return slices.EqualFunc(s.Cutovers, o.Cutovers, func(a, b Cutover) bool {
		return a.TenantKey == b.TenantKey && a.At.Equal(b.At) && reflect.DeepEqual(a.Route, b.Route) && reflect.DeepEqual(a.Copy, b.Copy)
	})
}

// Holding returns the cutovers that hold at a time, by tenant. That of "" holds for all others.
func (s Schedule) Holding(at time.Time) map[string]Cutover {
	holds := map[string]Cutover{}
	for _, c := range s.Cutovers {
		if c.At.After(at) {
			break
		}
		if c.TenantKey == "" {
			clear(holds)
		}
		holds[c.TenantKey] = c
	}
	return holds
}

// Shadow is a meter that weir counts now, but doesn't bill.
type Shadow struct {
	Meter string `json:"meter"`
	Some  bool   `json:"some_tenants"` // weir bills it for others
}

func (s Shadow) String() string {
	whose := "any tenant"
	if s.Some {
		whose = "some tenants"
	}
	return fmt.Sprintf("meter %s is in shadow mode: weir counts its usage, but doesn't bill that usage for %s", s.Meter, whose)
}

// Shadow reports whether another reporter bills the meter at a time, for any tenant.
func (s Schedule) Shadow(at time.Time) (shadow Shadow, is bool) {
	shadow.Meter = s.Meter
	for _, c := range s.Holding(at) {
		is, shadow.Some = is || c.Route == nil, shadow.Some || c.Route != nil
	}
	return shadow, is
}

// ReadShadows returns the meters that are in shadow mode now.
func ReadShadows(ctx context.Context, db store.Queryer) (all []Shadow, err error) {
	now, err := Now(ctx, db)
	if err != nil {
		return nil, err
	}
	schedules, err := ReadSchedules(ctx, db)
	for _, s := range schedules {
		if shadow, is := s.Shadow(now); is {
			all = append(all, shadow)
		}
	}
	return all, err
}

// Newest returns the one of a meter's schedules that a person has changed last. The others have missed that change.
func Newest(all []Schedule) Schedule {
	decided := func(s Schedule) (last time.Time) {
		for _, c := range s.Cutovers {
			if !c.At.IsZero() && c.DecidedAt.After(last) {
				last = c.DecidedAt
			}
		}
		return last
	}
	return slices.MaxFunc(all, func(a, b Schedule) int {
		return cmp.Or(decided(a).Compare(decided(b)), cmp.Compare(len(a.Cutovers), len(b.Cutovers)))
	})
}

// With returns the schedule with a cutover for each of the tenants, or for all if there are none. It replaces what was
// planned for them from that time on.
func (s Schedule) With(c Cutover, tenants []string) Schedule {
	next := s
	next.Cutovers = slices.DeleteFunc(slices.Clone(s.Cutovers), func(o Cutover) bool {
		return !o.At.Before(c.At) && (len(tenants) == 0 || slices.Contains(tenants, o.TenantKey))
	})
	if len(s.Cutovers) == 0 { // earlier usage stays with this lane, also when the meter's settings name another
		next.Cutovers = append(next.Cutovers, Cutover{Route: &s.Own, DecidedAt: c.DecidedAt})
	}
	if len(tenants) == 0 {
		tenants = []string{""}
	}
	for _, c.TenantKey = range slices.Compact(slices.Sorted(slices.Values(tenants))) {
		next.Cutovers = append(next.Cutovers, c)
	}
	slices.SortFunc(next.Cutovers, func(a, b Cutover) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.TenantKey, b.TenantKey)) })
	if next.Same(s) {
		return s
	}
	return next
}

// Effect is what a schedule changes in one database.
type Effect struct {
	Changed bool `json:"changed"`
	// Past reports that a lane gets time which is over, and which another reporter may have reported.
	Past bool `json:"past"`
	// Windows are those from the change on that have begun and that a lane will send, and Amount is their total.
	Windows int64  `json:"windows"`
	Amount  string `json:"amount"`
	// SentUntil is the end of the latest window that was sent to a lane which loses its time, or nil.
	SentUntil *time.Time `json:"sent_until"`
}

// ErrRescheduled is returned by Set if somebody else has changed the cutovers.
var ErrRescheduled = errors.New("somebody has changed the meter's cutovers since the preview: run the preview again")

const setCutoversSQL = `
SELECT changed, past, windows, trim_scale(amount)::text, sent_until
  FROM weir.set_cutovers($1, (SELECT coalesce(jsonb_agg(jsonb_build_object('meter', $1::text, 'at', '-infinity') || c), '[]')
                                FROM jsonb_array_elements($2::text::jsonb) c))`

// Set replaces a database's schedule was by s. Counting waits until tx ends.
func (s Schedule) Set(ctx context.Context, tx pgx.Tx, was Schedule) (e Effect, err error) {
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('weir.cutovers'))`); err != nil {
		return e, fmt.Errorf("lock the cutovers: %w", err)
	}
	stored, err := ReadSchedules(ctx, tx)
	if err != nil {
		return e, err
	}
	if !slices.ContainsFunc(stored, func(o Schedule) bool { return o.Meter == s.Meter && o.Same(was) }) {
		return e, ErrRescheduled
	}
	rows, _ := json.Marshal(s.Cutovers) // texts and times: it can't fail
	err = tx.QueryRow(ctx, setCutoversSQL, s.Meter, string(rows)).Scan(&e.Changed, &e.Past, &e.Windows, &e.Amount, &e.SentUntil)
	return e, fetch.Wrap("set the cutovers of "+s.Meter, err)
}

const fellowsSQL = `
WITH own AS (
    SELECT coalesce((SELECT customer FROM weir.customers WHERE tenant_key = t AND exporter = $1), t) AS customer FROM unnest($2::text[]) t
)
SELECT DISTINCT c.tenant_key
  FROM own o
  JOIN weir.customers c ON hashtext(c.customer) = hashtext(o.customer) AND c.customer = o.customer AND c.exporter = $1
 WHERE c.tenant_key <> ALL ($2)
 ORDER BY 1`

// Fellows returns the other tenants of these tenants' customers in a lane.
func Fellows(ctx context.Context, db store.Queryer, lane string, tenants []string) ([]string, error) {
	return fetch.Values[string](ctx, db, "find the tenants of the same customers", fellowsSQL, lane, tenants)
}

// Now returns the database's time.
func Now(ctx context.Context, db store.Queryer) (now time.Time, err error) {
	now, err = fetch.Value[time.Time](ctx, db, "read the database's time", `SELECT clock_timestamp()`)
	return now.UTC(), err
}

// Overdue is another reporter's usage that has arrived after weir took over from it. weir doesn't bill it.
type Overdue struct {
	TenantKey string    `json:"tenant_key"`
	Meter     string    `json:"meter"`
	From      time.Time `json:"from"`   // the start of its window
	Amount    string    `json:"amount"` // by how much it has changed the window's total
	ArrivedAt time.Time `json:"arrived_at"`
	Of        int64     `json:"-"` // how many such windows there are
}

const overdueSQL = `
SELECT tenant_key, meter, from_at, trim_scale(total - shadowed)::text, late_at, count(*) OVER ()
  FROM weir.windows
 WHERE late_at > now() - $1::float8 * interval '1 second'
 ORDER BY late_at DESC, tenant_key, meter, from_at
 LIMIT $2`

// ReadOverdue returns the latest windows that have got such usage within a time.
func ReadOverdue(ctx context.Context, db store.Queryer, within time.Duration, limit int) ([]Overdue, error) {
	return fetch.Structs[Overdue](ctx, db, "find usage from before a cutover that arrived late", overdueSQL, within.Seconds(), limit)
}

const strangersSQL = `
SELECT t
  FROM unnest($1::text[]) t
 WHERE NOT EXISTS (SELECT FROM weir.windows WHERE source = ANY (ARRAY(SELECT source FROM weir.cursors)) AND tenant_key = t)
   AND NOT EXISTS (SELECT FROM weir.customers WHERE tenant_key = t)
   AND NOT EXISTS (SELECT FROM weir.edges WHERE tenant_key = t)`

// Strangers returns those of the tenants that have no window, customer or edge.
func Strangers(ctx context.Context, db store.Queryer, tenants []string) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for the tenants", strangersSQL, tenants)
}
