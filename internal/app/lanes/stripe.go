package lanes

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

func openStripe(c *config.Config, lane string, s *stripe.Settings, log *slog.Logger, with Running) (Billing, error) {
	e, err := Stripe(c, lane, log, func(settings *stripe.Config) {
		settings.Sparing = with.Sparing
		settings.Overflow = c.Overflows(lane)
		if with.Mismatches != nil {
			mismatch := with.Mismatches(lane)
			settings.OnModeMismatch = func(string) { mismatch() }
		}
	})
	if err != nil {
		return Billing{}, err
	}
	b := Billing{
		Exporter: e.Sender(),
		Records:  fromstripe.Of(e),
		On: func(db machine.DB, holds *periods.Holds) exporter.Exporter {
			connection.Of(e).Account.AddHistory(ledger.Part{DB: db, Lane: lane, Records: connection.Of(e).Records}.HasAmounts)
			on := e.On(machine.NewStore(db, c.Policy), &count.Aggregates{DB: db}, &account.Combinations{DB: db})
			return on.Holding(holds.Of(lane)).Limiting(maxValues(c, lane, db).Hold).InOrder(db).Sender()
		},
		Lookup: func(db machine.DB) Lookup {
			return &stripeLookup{Exporter: e, windows: &count.Aggregates{DB: db}, customers: map[string]bool{}}
		},
		FindCustomer: findAtStripe(e),
		Misfits: func(ctx context.Context) (found []string, _ error) {
			meters, err := StripeMeters(ctx, c, log, false)
			for _, m := range meters {
				if m.Lane == lane && m.Status != MeterOK {
					missing := "Stripe has no meter with the event_name " + m.Event + ": create it, or correct the name"
					found = append(found, cmp.Or(m.Problem, missing))
				}
			}
			return found, err
		},
		Inspect: func(ctx context.Context) ([]problem.Case, error) {
			return stripeProblems(connection.Of(e).Account.Inspect(ctx))
		},
		Uninspected: "delivering anyway, but sums of raw usage and negative values wait until weir can read the meters",
		Watch: func(ctx context.Context, report func([]problem.Case, error)) {
			connection.Of(e).Account.Watch(ctx, func(issues []account.Issue, err error) { report(stripeProblems(issues, err)) })
		},
	}
	if s.PollErrorReports || c.PollsWhileStreaming(lane) {
		b.Poll = func(r *reconcile.Config, db *connect.Pool) {
			poller := &reports.Poller{DB: db, Databases: r.Databases, Lane: lane, Exporter: e, Logger: log.With("lane", lane)}
			poller.OnlyAfterStreaming = !s.PollErrorReports && !s.Streams()
			r.Poll = poller.Poll
		}
	}
	if s.WebhookSecret.IsSet() {
		b.Webhook = &reports.Lane{Name: lane, Exporter: e, Secret: s.WebhookSecret.Reveal}
	}
	return b, nil
}

func stripeProblems(issues []account.Issue, err error) (found []problem.Case, _ error) {
	for _, issue := range issues {
		found = append(found, accounts.Issue(issue.Code, issue.Severity == account.Error, issue.Meter, issue.Detail, issue.Hint))
	}
	return found, err
}
