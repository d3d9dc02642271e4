package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/billing/closing"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/unverified"
	"github.com/weir-relay/weir/machine"
)

// Safety is what tells whether the money is safe. Its counts end at Most.
type Safety struct {
	// Audited is when the last complete round through the items began. It is nil if there was none, or if no relay has
	// audited items for 26 hours.
	Audited  *time.Time `json:"audited"`
	Unstaged int64      `json:"unstaged"`           // rows of the outbox without a state
	Orphaned int64      `json:"orphaned,omitempty"` // rows of weir.deliveries without an item
	Unplaced int64      `json:"unplaced"`           // counted rows of usage that no window has; negative if windows have too many
	// UsageAudited reports that raw usage was audited in those 26 hours.
	UsageAudited bool `json:"usage_audited"`
	// Inspected is when the relays' latest look for Problems began, and Acted when a person last confirmed an action.
	Inspected time.Time `json:"inspected,omitzero"`
	Acted     time.Time `json:"acted,omitzero"`
	// Accepted is when the first item of any lane was accepted that no provider's sum has confirmed, or nil. If
	// the relays only send messages, it is the first one after the latest removed message, if there is any.
	Accepted *time.Time `json:"first_accepted"`
	// Twice are the items that the provider may have counted twice, as long as its sums don't show otherwise.
	Twice []int64 `json:"twice"`
	// Deadlines has one for each state and reason of the queue, unless no invoice awaits its items.
	Deadlines []Deadline `json:"deadlines"`
	// Resend has when the provider may forget the first uncertain item, by the items' reason.
	Resend map[string]time.Time `json:"resend_by"`
	reconcile.Findings
	// Compared are the lanes that are compared with their provider, and Unconfirmed is when the first item was accepted
	// that waits for it.
	Compared    []string          `json:"compared"`
	Unconfirmed *time.Time        `json:"unconfirmed"`
	Held        []count.HeldUsage `json:"held"`
	// Follows reports that the database follows tables, or has done so. Any role can tell that.
	Follows bool `json:"follows_tables,omitempty"`
	// Problems are those of the relays' latest inspection, or nil if the next one is overdue.
	Problems []problem.Case `json:"problems"`
}

// Deadline is when the first invoice closes for which one of the oldest items of a state and reason is meant.
type Deadline struct {
	State  machine.State `json:"state"`
	Reason string        `json:"reason"`
	Tenant string        `json:"tenant"` // whose invoice it is
	Closes time.Time     `json:"closes"`
}

// deadlinesSQL looks at 200 items of the queue. It takes the oldest of each reason in turn.
const deadlinesSQL = `
WITH RECURSIVE reasons (reason) AS (
    SELECT min(reason) FROM weir.attention
     UNION ALL
    SELECT (SELECT min(a.reason) FROM weir.attention a WHERE a.reason > r.reason) FROM reasons r WHERE r.reason IS NOT NULL
), oldest AS (
    SELECT a.*
      FROM (SELECT reason FROM reasons LIMIT 50) r,
           LATERAL (SELECT *, row_number() OVER (ORDER BY id) AS place
                      FROM (SELECT * FROM weir.attention WHERE reason = r.reason ORDER BY id LIMIT 200) a) a
     ORDER BY a.place
     LIMIT 200
)
SELECT json_agg(d)
  FROM (SELECT DISTINCT ON (u.state, u.reason) u.state, u.reason, u.tenant, prospect.closes
          FROM oldest u, LATERAL (` + closing.ProspectSQL + `) prospect
         WHERE NOT prospect.unsubscribed
         ORDER BY u.state, u.reason, prospect.closes, u.id) d`

// firstPackedSQL is the first acceptance of an unconfirmed item in the 200 packs that have waited longest.
const firstPackedSQL = `(
SELECT min(CASE WHEN unconfirmed = cardinality(id_steps) THEN accepted_from
                ELSE (SELECT min(accepted_at) FROM weir.packed_items WHERE pack = k.id AND confirmed_at IS NULL) END)
  FROM (SELECT * FROM weir.packs WHERE unconfirmed > 0 ORDER BY accepted_until LIMIT 200) k)`

// firstAcceptedSQL begins behind the removed messages, whose rows an old snapshot may keep.
const firstAcceptedSQL = `coalesce(
       (SELECT accepted_at FROM weir.deliveries
         WHERE confirmed_at IS NULL AND state = 'accepted'
           AND accepted_at > (SELECT max(u.value::timestamptz)
                                FROM weir.removals, jsonb_each_text(unconfirmed) u
                               WHERE u.key = ANY ($4::text[])
                                 AND NOT EXISTS (SELECT FROM weir.relays WHERE lanes - $4::text[] <> '{}'))
         ORDER BY accepted_at
         LIMIT 1),
       least((SELECT accepted_at FROM weir.deliveries
               WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL AND state = 'accepted'
               ORDER BY accepted_at
               LIMIT 1), ` + firstPackedSQL + `))`

const safetySQL = `
WITH audits AS (
    SELECT * FROM weir.audits WHERE kind IN ('usage', 'problems', 'meters') AND at > now() - interval '26 hours'
), latest AS ( -- what a round has found counts before the round ends
    SELECT at, result FROM weir.audits WHERE kind = 'items' AND next_at > now() - interval '26 hours'
), drifts AS (
    SELECT * FROM weir.drifts WHERE ` + inspect.DiffersSQL + ` LIMIT $1::integer
), dropped AS (
    SELECT events, reported_at FROM weir.suspects s WHERE settled_at IS NULL AND NOT ` + unverified.RowSQL + ` LIMIT $1::integer
), resent AS (
    SELECT item_id FROM weir.operations WHERE past_horizon AND at > now() - interval '35 days' ORDER BY at DESC LIMIT $1::integer
)
SELECT (SELECT at FROM latest) AS audited,
       (SELECT result -> 'unstaged' FROM latest) AS unstaged,
       (SELECT result -> 'orphaned' FROM latest) AS orphaned,
       (SELECT (result ->> 'rows')::bigint - (result ->> 'placed')::bigint FROM audits WHERE kind = 'usage') AS unplaced,
       EXISTS (SELECT FROM audits WHERE kind = 'usage') AS usage_audited,
       (SELECT result::jsonb FROM audits WHERE kind = 'problems' AND next_at > now() - interval '2 minutes')
       || coalesce((SELECT result::jsonb FROM audits WHERE kind = 'meters' AND next_at > now() - interval '20 minutes'), '[]') AS problems,
       (SELECT at FROM audits WHERE kind = 'problems') AS inspected,
       (SELECT at FROM weir.acts ORDER BY id DESC LIMIT 1) AS acted,
       ` + firstAcceptedSQL + ` AS first_accepted,
       ARRAY(SELECT p.item_id
               FROM resent p
              WHERE (SELECT d.state = 'accepted' AND ` + lostcommits.RepeatedSQL + ` IS NOT TRUE FROM weir.deliveries d
                      WHERE d.id = p.item_id AND d.exporter <> ALL ($4::text[]))
              UNION
             SELECT d.id
               FROM weir.leaders(ARRAY(TABLE resent)) l, LATERAL (
                    SELECT id FROM weir.packed_items
                     WHERE leader = l.leader AND unconfirmed > 0 AND id = ANY (l.ids) AND state = 'accepted'
                    OFFSET 0) d
              UNION -- only a second send makes an accepted item a candidate for a surplus
             SELECT (c ->> 'id')::bigint
               FROM drifts, jsonb_array_elements(candidates) c
              WHERE side = 'provider' AND formula <> 'last' AND c ->> 'state' = 'accepted' AND (c ->> 'value')::numeric > 0
              ORDER BY 1) AS twice,
       (` + deadlinesSQL + `) AS deadlines,
       (SELECT json_object_agg(reason, attempted + $3 * interval '1 second')
          FROM (SELECT reason, min((SELECT d.first_attempt_at FROM weir.deliveries d WHERE d.id = a.id)) AS attempted
                  FROM (SELECT id, reason FROM weir.attention WHERE state = 'uncertain' ORDER BY id LIMIT 1000) a
                 GROUP BY reason) a
         WHERE attempted IS NOT NULL) AS resend_by,
       (SELECT count(*) FROM drifts) AS differ,
       (SELECT min(found_at) FROM drifts) AS differ_since,
       (SELECT json_agg(json_build_object('meter', meter, 'customer', customer, 'surplus', surplus, 'refusal', refusal, 'closes', ` + closing.AtSQL + `))
          FROM (SELECT exporter AS lane, meter, customer, found - expected AS surplus, CASE side WHEN 'unclear' THEN why END AS refusal, hour AS since,
                       coalesce((SELECT tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(d.customer) AND c.customer = d.customer LIMIT 1), customer) AS tenant
                  FROM drifts d
                 ORDER BY hour, meter, customer
                 LIMIT 2) u) AS oldest_differences,
       (SELECT count(*)
          FROM (SELECT FROM weir.buckets
                 WHERE hour >= now() - interval '48 hours'
                   AND (exporter, mode, meter, customer, hour) NOT IN (SELECT exporter, mode, meter, customer, hour FROM drifts)
                 ORDER BY hour
                 LIMIT $1::integer) b) AS agree,
       (SELECT sum(greatest(events, 1)) FROM dropped) AS dropped,
       (SELECT min(reported_at) FROM dropped) AS dropped_since,
       (` + unverified.UsageSQL + `) AS unvouched,
       (` + audit.ReportsRefusalsSQL + `) AS reports_refused,
       ARRAY(SELECT exporter FROM weir.reconcilers ORDER BY exporter) AS compared,
       (SELECT min(oldest) FROM (SELECT oldest FROM weir.awaiting ORDER BY id LIMIT $1::integer) a) AS unconfirmed,
       pg_relation_size('weir.followed_meters') + pg_relation_size('weir.waiting_usage') > 0 AS follows_tables,
       (` + count.HeldSQL + `) AS held`

// ReadSafety reads whether the money is safe. Repeats in messageLanes bill nothing.
func ReadSafety(ctx context.Context, db machine.DB, p provider.Provider, messageLanes ...string) (*Safety, error) {
	return asjson.Row[*Safety](ctx, db, "read the results of audits and of comparisons with the provider",
		safetySQL, Most, p.InvoiceGrace.Seconds(), p.Remembers.Seconds(),
		append([]string{}, messageLanes...))
}

// Most is how many rows a read counts. A count that has reached it means: at least so many.
const Most = 5000
