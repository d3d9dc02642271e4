package monitor

import (
	"context"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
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
	// Changes is Recorder.Changes. While it stands still, audits are rare.
	Changes func() int64
	// Events has the provider's event name of each meter of raw usage. If it is empty, usage isn't audited.
	Events map[string]string
	// Slot is the name of the relays' slot.
	Slot   string
	Logger *slog.Logger
}

const (
	longestRest = 12 * time.Hour
	auditWithin = 30 * time.Minute
)

func (a *Auditor) scans() []*machine.Scan {
	all := []*machine.Scan{{Kind: "problems", Least: 15 * time.Second, Most: longestRest, Idle: time.Minute, Run: func(ctx context.Context) (any, error) {
		return Inspection{DB: a.DB, Slot: a.Slot, Counts: len(a.Events) > 0}.Problems(ctx), ctx.Err()
	}}}
	if len(a.Events) > 0 {
		all = append(all, &machine.Scan{Kind: "usage", Least: 10 * time.Second, Most: longestRest, Idle: 10 * time.Minute, Run: func(ctx context.Context) (result any, err error) {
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
	scans, failing := a.scans(), map[string]bool{}
	var pruned time.Time
	for wait.For(ctx, 2*time.Second) == nil {
		for _, s := range scans {
			bounded, cancel := context.WithTimeout(ctx, auditWithin)
			made, err := s.Try(bounded, a.DB, time.Now(), a.Changes())
			if cancel(); err != nil && !failing[s.Kind] && ctx.Err() == nil {
				a.Logger.Warn("the console's audit wasn't made; delivery doesn't need it", append(pgerr.Attrs(err), "audit", s.Kind, "error", err)...)
			}
			failing[s.Kind] = err != nil || failing[s.Kind] && !made
		}
		if time.Since(pruned) > time.Hour {
			pruned = time.Now()
			if _, err := Prune(ctx, a.DB); err != nil && ctx.Err() == nil {
				a.Logger.Warn("old rollups not removed", "error", err)
			}
		}
	}
}

// Once makes the next audits now, whoever's turn it is.
func (a *Auditor) Once(ctx context.Context) error {
	for _, s := range a.scans() {
		if err := s.Make(ctx, a.DB); err != nil {
			return err
		}
	}
	return nil
}
