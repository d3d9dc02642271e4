package reports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/machine"
)

// Apply rejects the items that an error report names, and records failures that it can't settle, in one transaction. It
// changes only items that were sent to the destination from. The report may name items of other lanes, accounts or
// modes too: the reports of their own lanes settle those.
//
// If the database refuses to reject some items, Apply rejects the others and returns stuckrows.RowErrors. The report then
// counts as not handled, so that it is applied again.
func Apply(ctx context.Context, db reconcile.DB, from machine.Destination, report *evidence.ErrorReport, log *slog.Logger) (out Outcome, err error) {
	var named []machine.Refusal
	out, err = apply(ctx, db, from, report, log)
	if !errors.Is(err, errItems) {
		return out, err
	}
	for _, e := range report.Errors {
		for _, identity := range e.Identities {
			if e.Code != duplicate {
				named = append(named, machine.Refusal{Identity: identity, Code: e.Code, Detail: e.Message})
			}
		}
	}
	rejected, apart := machine.ReportApart(ctx, db, from, named)
	if apart != nil {
		return Outcome{Rejected: rejected}, fmt.Errorf("apply report %s: %w", report.ID, apart)
	}
	out, err = apply(ctx, db, from, report, log)
	out.Rejected = append(rejected, out.Rejected...)
	return out, err
}

// applyEverywhere applies a report in each database, since it may name items of any. Each records the failures that name no
// item. A database that fails doesn't keep the report from the others.
func applyEverywhere(ctx context.Context, all []reconcile.Database, from machine.Destination, report *evidence.ErrorReport, log *slog.Logger) error {
	errs := fanout.Each(ctx, all, fanout.Limits{}, func(ctx context.Context, _ int, d reconcile.Database) error {
		log := log
		if d.Label != "" {
			log = log.With("concerns", d.Label)
		}
		_, err := Apply(ctx, d.DB, from, report, log)
		return d.Wrap(err)
	})
	// Rows that a database refuses don't stop a caller, so they must not hide another failure.
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil && !errors.As(err, new(stuckrows.RowErrors)) }); i >= 0 {
		return errs[i]
	}
	return errors.Join(errs...)
}

// orOnly returns all, or else db as the only database.
func orOnly(all []reconcile.Database, db reconcile.DB) []reconcile.Database {
	if len(all) > 0 {
		return all
	}
	return []reconcile.Database{{DB: db}}
}

// errItems reports that a statement about the named items has failed.
var errItems = errors.New("its items")

// apply is Apply in one transaction.
func apply(ctx context.Context, db reconcile.DB, from machine.Destination, report *evidence.ErrorReport, log *slog.Logger) (out Outcome, err error) {
	lane := from.Exporter
	err = stuckrows.Try(ctx, db, stuckrows.Patience{Statement: 5 * time.Second, Lock: 2 * time.Second}, func(begun machine.DB) error {
		tx := begun.(pgx.Tx) // db can begin one
		out = Outcome{}
		if out.First, err = inbox.First(ctx, tx, Consumer(lane), report.ID); err != nil || !out.First {
			return err
		}
		why := map[[32]byte]evidence.FailureGroup{}
		var failures []reconcile.ReportedFailure
		for _, e := range report.Errors {
			if e.Code == duplicate {
				continue
			}
			for _, identity := range e.Identities {
				why[identity] = e
			}
			if rest := e.Count - int64(len(e.Identities)+e.Unnamed); rest > 0 {
				failures = append(failures, reportedFailure(lane, report, e, nil, rest))
			}
		}
		if len(report.Errors) == 0 {
			failures = append(failures, reportedFailure(lane, report, evidence.FailureGroup{Code: "unknown", Message: report.Summary}, nil, 0))
		}
		items, err := machine.LockReported(ctx, tx, from, slices.Collect(maps.Keys(why)))
		if err != nil {
			return fmt.Errorf("%w: %w", errItems, err)
		}
		var refusals []machine.Refusal
		for _, it := range items {
			e := why[it.Identity]
			switch it.State {
			case machine.Rejected:
			case machine.Accepted:
				refusals = append(refusals, machine.Refusal{Identity: it.Identity, Code: e.Code, Detail: e.Message})
			case machine.Confirmed:
				log.Error("stripe: Stripe reports that it has dropped an item that weir had already confirmed",
					"item", it.ID, "event", report.ID)
				fallthrough
			default: // not known to be accepted yet: the failure is recorded until it is
				failures = append(failures, reportedFailure(lane, report, e, &it.Identity, 1))
			}
		}
		out.Rejected, err = machine.NewStore(tx, machine.DefaultPolicy()).Report(ctx, from, refusals)
		if err != nil || len(out.Rejected) != len(refusals) {
			return fmt.Errorf("%w: %w", errItems, cmp.Or(err, stuckrows.ErrUnchanged))
		}
		out.Reported = len(failures)
		return reconcile.RecordReportedFailures(ctx, tx, failures)
	})
	if err != nil {
		return Outcome{}, fmt.Errorf("apply report %s: %w", report.ID, err)
	}
	if out.First {
		log.Warn("stripe: Stripe has dropped events after accepting them", "lane", lane, "event", report.ID,
			"meter", report.Meter, "summary", report.Summary, "rejected", out.Rejected, "recorded", out.Reported)
	}
	return out, nil
}

// Outcome is the result of Apply.
type Outcome struct {
	First    bool    // the report wasn't handled before
	Rejected []int64 // ids of the items that were rejected
	Reported int     // failures that were recorded, since they could not be settled at once
}

// Consumer returns the lane's name in weir.inbox. Stripe can send a report again for 30 days.
func Consumer(lane string) string { return "stripe:" + lane }

// duplicate is the error code of an event that Stripe already has.
const duplicate = "duplicate_meter_event"

func reportedFailure(lane string, r *evidence.ErrorReport, e evidence.FailureGroup, identity *[32]byte, events int64) reconcile.ReportedFailure {
	return reconcile.ReportedFailure{
		Exporter: lane, Event: r.ID, Code: e.Code, Detail: e.Message, Meter: r.Meter, Identity: identity, Events: events,
		From: r.From, To: r.To,
	}
}
