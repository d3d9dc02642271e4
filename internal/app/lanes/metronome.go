package lanes

import (
	"context"
	"errors"
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

func openMetronome(c *config.Config, lane string, s *metronome.Settings, log *slog.Logger) (Billing, error) {
	var uses []metronome.Use
	for name, event := range sorted.Map(events(c, lane)) {
		m := c.Usage.Meters[name]
		uses = append(uses, metronome.Use{Name: name, Aggregate: m.Aggregate, Event: event, Dimensions: m.Dimensions})
	}
	e, err := open(c, lane, log, func(exporter.Lane) (*metronome.Exporter, error) { return metronome.NewFor(*s, uses) })
	if err != nil {
		return Billing{}, err
	}
	env := environment.Of(e)
	b := Billing{
		Exporter: e,
		Records:  frommetronome.Of(e),
		On: func(db machine.DB, holds *periods.Holds) exporter.Exporter {
			return e.Holding(holds.Of(lane)).Limiting(maxValues(c, lane, db).Hold)
		},
		FindCustomer: func(ctx context.Context, id string) (Presence, error) {
			return presenceOf(env.Records().HasCustomer(ctx, id)) // events count once a customer gets their alias
		},
		Misfits: func(ctx context.Context) (found []string, _ error) {
			issues, err := env.Inspect(ctx)
			for _, issue := range issues {
				found = append(found, issue.What+": "+issue.Fix)
			}
			return found, err
		},
		Uninspected: "delivering anyway",
	}
	if !env.SendsUsage() {
		return b, nil
	}
	b.Inspect = func(ctx context.Context) (found []problem.Case, _ error) {
		issues, err := env.Inspect(ctx)
		if errors.Is(err, reconcile.ErrDenied) { // the token may still send
			return []problem.Case{accounts.MetersUnreadable.New(
				"correct metronome.token, unless you have limited that token to sending events on purpose",
				"the billable metrics aren't checked: %v", err)}, nil
		}
		for _, issue := range issues {
			found = append(found, accounts.Issue(issue.Code, issue.Severity == exporter.Error, issue.Event, issue.What, issue.Fix))
		}
		return found, err
	}
	return b, nil
}
