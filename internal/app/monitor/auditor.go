package monitor

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// Auditor reads in the background what takes too long for a page. The auditors of all relays take turns.
type Auditor struct {
	DB interface {
		machine.DB
		count.Queryer
		BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
	}
	Owner string
	// Changes is Recorder.Changes. While it stands still, audits are rare.
	Changes func() int64
	// Events has the provider's event name of each meter of raw usage. If it is empty, usage isn't audited.
	Events map[string]string
	// Slot is the name of the relays' slot.
	Slot   string
	Logger *slog.Logger
}

// audit is one kind of audit, and when this relay tries it next.
type audit struct {
	kind       string
	busy, idle time.Duration // the least time between two, if items have moved and if none has
	run        func(context.Context) (result any, err error)

	tried, next time.Time
	changes     int64
	failing     bool
}

const (
	// After an audit, all relays rest for restFactor times as long, and at most for longestRest.
	restFactor  = 100
	longestRest = 12 * time.Hour
	// auditWithin limits an audit.
	auditWithin = 30 * time.Minute
)

func (a *Auditor) audits() []*audit {
	all := []*audit{{kind: "items", busy: time.Minute, idle: time.Hour, run: a.items}}
	all = append(all, &audit{kind: "problems", busy: 15 * time.Second, idle: time.Minute, run: func(ctx context.Context) (any, error) {
		return Inspection{DB: a.DB, Slot: a.Slot, Counts: len(a.Events) > 0}.Problems(ctx), ctx.Err()
	}})
	if len(a.Events) > 0 {
		all = append(all, &audit{kind: "usage", busy: 10 * time.Second, idle: 10 * time.Minute, run: func(ctx context.Context) (result any, err error) {
			err = pgx.BeginTxFunc(ctx, a.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
				result, err = auditUsage(ctx, tx, a.Events)
				return err
			})
			return result, err
		}})
	}
	return all
}

// Run audits until ctx ends, and removes old rollups every hour.
func (a *Auditor) Run(ctx context.Context) {
	audits := a.audits()
	var pruned time.Time
	for wait.For(ctx, 2*time.Second) == nil {
		for _, k := range audits {
			err := a.try(ctx, k, time.Now())
			if err != nil && !k.failing && ctx.Err() == nil {
				k.failing = true
				a.Logger.Warn("the console's audit wasn't made; delivery doesn't need it", append(pgerr.Attrs(err), "audit", k.kind, "error", err)...)
			}
		}
		if time.Since(pruned) > time.Hour {
			pruned = time.Now()
			if _, err := Prune(ctx, a.DB); err != nil && ctx.Err() == nil {
				a.Logger.Warn("old rollups not removed", "error", err)
			}
		}
	}
}

// Once makes all audits now, whoever's turn it is.
func (a *Auditor) Once(ctx context.Context) error {
	for _, k := range a.audits() {
		if err := a.make(ctx, k); err != nil {
			return err
		}
	}
	return nil
}

// turnSQL returns whether the caller has the next audit, and if not, the seconds until it is due. If the caller dies,
// another relay has it after as long as the last result is old: at least a minute, at most an hour.
const turnSQL = `
WITH taken AS (
    INSERT INTO weir.audits AS a (kind, next_at)
    VALUES ($1, now() + interval '1 minute')
        ON CONFLICT (kind) DO UPDATE
       SET next_at = now() + least(greatest(now() - a.at, interval '1 minute'), interval '1 hour')
     WHERE a.next_at <= now()
 RETURNING 1
)
SELECT EXISTS (SELECT FROM taken),
       coalesce((SELECT extract(epoch FROM next_at - now())::float8 FROM weir.audits WHERE kind = $1), 0)
  FROM set_config('synchronous_commit', 'off', true)`

// try makes an audit if it is due, and this relay's turn.
func (a *Auditor) try(ctx context.Context, k *audit, now time.Time) error {
	changes := a.Changes()
	if now.Before(k.next) || changes == k.changes && now.Sub(k.tried) < k.idle {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, auditWithin)
	defer cancel()
	k.next = now.Add(k.busy)
	var ours bool
	var seconds float64
	rows, err := a.DB.Query(ctx, turnSQL, k.kind)
	if err := machine.One("audit", rows, err, &ours, &seconds); err != nil {
		return err
	}
	if !ours {
		k.next = now.Add(min(k.idle, time.Duration(seconds*float64(time.Second))))
		return nil
	}
	if err := a.make(ctx, k); err != nil {
		return err
	}
	k.tried, k.changes, k.failing = now, changes, false
	return nil
}

const resultSQL = `
INSERT INTO weir.audits (kind, at, next_at, result)
SELECT $1, now() - $2 * interval '1 second', now() + $3 * interval '1 second', $4::text::json
  FROM set_config('synchronous_commit', 'off', true)
    ON CONFLICT (kind) DO UPDATE
   SET at = excluded.at, next_at = excluded.next_at, result = excluded.result`

// make makes an audit, and keeps its result.
func (a *Auditor) make(ctx context.Context, k *audit) error {
	began := time.Now()
	result, err := k.run(ctx)
	took := time.Since(began)
	rest := min(max(k.busy, restFactor*took), longestRest)
	k.next = time.Now().Add(rest)
	var text []byte
	if err == nil {
		text, err = json.Marshal(result)
	}
	if err == nil {
		_, err = a.DB.Exec(ctx, resultSQL, k.kind, took.Seconds(), rest.Seconds(), string(text))
	}
	return machine.Wrap("audit "+k.kind, err)
}

// ItemAudit is the result of comparing weir.outbox with weir.deliveries.
type ItemAudit struct {
	Unstaged int64 `json:"unstaged"` // rows without a state, which are never sent
}

func (a *Auditor) items(ctx context.Context) (any, error) {
	var found ItemAudit
	_, err := machine.NewStore(a.DB, machine.DefaultPolicy()).Mismatches(ctx, func(m machine.Mismatch) { found.Unstaged += int64(len(m.Unstaged)) })
	if err == nil && found.Unstaged > 0 {
		text := fmt.Sprintf("Audit: %s of the outbox without a state.", units.Plural(int(found.Unstaged), "row"))
		err = Note(ctx, a.DB, Event{Kind: "audit", Level: Bad, Text: text, By: a.Owner})
	}
	return found, err
}
