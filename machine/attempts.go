package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// History is the setting that says which delivery attempts a lane records in weir.attempts. It is unrelated to
// Home.History. Whatever the setting, the database records each takeover: a claim of an item whose lease had expired.
//
//   - If a relay is killed, its attempt has no outcome. If the relay only hung, its late outcome is added to the
//     record, but doesn't change the item.
//   - No attempt is missing after a crash. But if weir.attempts can't be written, the relay logs a warning and keeps
//     delivering. weir show then names the missing attempts that counted towards policy.max_attempts.
//   - Releasing an item without sending it, as at a shutdown, isn't an attempt.
//   - If a provider refuses an item after accepting it, the item's history shows the reason but no time.
type History string

const (
	// Setbacks records every attempt, except a first attempt that succeeds: the item's own row has the time of that.
	Setbacks History = "setbacks"
	// AllAttempts also records a successful first attempt, with its relay and its duration.
	AllAttempts History = "all"
	// NoAttempts records none.
	NoAttempts History = "off"
)

// Histories are all values of History.
var Histories = []History{Setbacks, AllAttempts, NoAttempts}

// weir.attempts keeps only this many of an item's first and latest attempts. Nothing else would limit the rows of
// attempts that don't count towards Policy.MaxAttempts.
const (
	FirstAttemptsKept  = 10
	LatestAttemptsKept = 40
)

// Lost is the outcome of an attempt whose relay had recorded nothing by the time that the item was claimed again.
const Lost = "lost"

// Attempt is the result of one claim of an item. Its times are by the database's clock.
type Attempt struct {
	ItemID         int64     `json:"-"`
	Token          int64     `json:"-"`
	Number         int       `json:"number"` // from 1; unlike Item.Attempts, it counts every attempt
	Relay          string    `json:"relay"`
	ClaimedAt      time.Time `json:"claimed_at,omitzero"` // zero if it is Lost
	At             time.Time `json:"at"`                  // when it was recorded
	Seconds        float64   `json:"seconds,omitempty"`   // the call's duration; 0 without a call, or if it is Lost
	Outcome        string    `json:"outcome"`             // accepted, retry, uncertain, rejected, quarantined, or Lost
	Code           string    `json:"code,omitempty"`
	Detail         string    `json:"detail,omitempty"`
	ProviderRef    string    `json:"provider_ref,omitempty"`
	MayHaveArrived bool      `json:"may_have_arrived"`
	// TakenOverAt is when the item was claimed again because this attempt's lease had expired. The attempt's outcome
	// then didn't change the item.
	TakenOverAt time.Time `json:"taken_over_at,omitzero"`
}

// Took returns how long the call took.
func (a *Attempt) Took() time.Duration { return fromSeconds(a.Seconds) }

// noteSQL has no fence, because a late outcome should be recorded too: it changes no item, but it explains why the item
// was sent a second time. The commit is asynchronous, since the commit that settles the item comes next and flushes
// both.
var noteSQL = `
WITH noted AS (
    INSERT INTO weir.attempts (item_id, lease_token, claimed_at, seconds, may_have_arrived, outcome, code, detail, provider_ref,
                               relay, exporter, number)
    SELECT s.*, $11,
           (SELECT coalesce(max(a.number) FILTER (WHERE a.lease_token = s.token), max(a.number) + 1, 1)
              FROM weir.attempts a
             WHERE a.item_id = s.id)
      FROM unnest($1::bigint[], $2::bigint[], $3::timestamptz[], $4::float8[], $5::boolean[], $6::text[], $7::text[], $8::text[],
                  $9::text[], $10::text[]) AS s (id, token)
     WHERE ` + atHome("$12") + `
        ON CONFLICT DO NOTHING
    RETURNING item_id, number
), surplus AS (
    DELETE FROM weir.attempts
     WHERE ctid = ANY (ARRAY(
           SELECT unnest(ARRAY(SELECT a.ctid FROM weir.attempts a WHERE a.item_id = n.item_id AND a.number > $13 AND a.number <= n.number - $14))
             FROM noted n
            WHERE n.number - $14 > $13))
)
SELECT set_config('synchronous_commit', 'off', true)`

// Note records a lane's attempts in weir.attempts. Repeating a call adds no duplicates. It ignores the fields Number,
// At and TakenOverAt. Don't call it within a transaction: it makes the commit asynchronous.
//
// ORDER: call Note before settling the items. Then every saved outcome has its attempt, whenever the relay dies.
func (s *Store) Note(ctx context.Context, lane string, attempts []Attempt) error {
	_, err := s.db.Exec(ctx, noteSQL,
		column(attempts, func(a *Attempt) int64 { return a.ItemID }),
		column(attempts, func(a *Attempt) int64 { return a.Token }),
		column(attempts, func(a *Attempt) time.Time { return a.ClaimedAt }),
		column(attempts, func(a *Attempt) float64 { return a.Seconds }),
		column(attempts, func(a *Attempt) bool { return a.MayHaveArrived }),
		column(attempts, func(a *Attempt) string { return a.Outcome }),
		column(attempts, func(a *Attempt) string { return sanitize.Printable(a.Code, maxCode) }),
		column(attempts, func(a *Attempt) string { return sanitize.Printable(a.Detail, maxAttemptDetail) }),
		column(attempts, func(a *Attempt) string { return sanitize.Printable(a.ProviderRef, maxProviderRef) }),
		column(attempts, func(a *Attempt) string { return a.Relay }),
		lane, s.home.History, FirstAttemptsKept, LatestAttemptsKept)
	return fetch.Wrap("record attempts", err)
}
