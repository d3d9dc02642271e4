package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
)

// StripeMeter is a meter of usage.meters, and the meter at Stripe that gets its windows.
type StripeMeter struct {
	Meter     string `json:"meter"`
	Aggregate string `json:"aggregate"`
	Lane      string `json:"lane"`
	Mode      string `json:"mode"`
	Event     string `json:"event_name"`
	Formula   string `json:"formula"` // that Stripe's meter needs
	Status    string `json:"status"`  // one of the constants below
	ID        string `json:"id,omitempty"`
	Problem   string `json:"problem,omitempty"`
}

// The statuses of a StripeMeter.
const (
	MeterOK      = "ok"
	MeterCreated = "created"
	MeterMissing = "missing"
	MeterWrong   = "wrong"
)

// StripeMeters compares usage.meters with the meters at Stripe. With apply, it creates those that are missing. It never
// changes a meter that exists.
func StripeMeters(ctx context.Context, c *config.Config, log *slog.Logger, apply bool) ([]StripeMeter, error) {
	all := []StripeMeter{}
	for lane := range sorted.Map(c.Lanes) {
		uses := stripeUses(c, lane)
		if len(uses) == 0 || c.Promises(lane) != provider.Stripe {
			continue
		}
		e, err := Stripe(c, lane, log, nil)
		if err != nil {
			return all, err
		}
		found, err := metersOf(ctx, connection.Of(e).Account, lane, uses, apply)
		if all = append(all, found...); err != nil {
			return all, fmt.Errorf("lane %s: %w", lane, err)
		}
	}
	return all, nil
}

func metersOf(ctx context.Context, a *account.Account, lane string, uses []account.Use, apply bool) (all []StripeMeter, err error) {
	issues, err := a.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	for _, issue := range issues {
		if slices.Contains([]string{"credentials_refused", "account_mismatch", "livemode_mismatch"}, issue.Code) {
			return nil, fmt.Errorf("%s: %s", issue.Detail, issue.Hint)
		}
	}
	list, err := a.KnownMeters(ctx)
	if err != nil {
		return nil, err
	}
	meters := account.ByEvent(list)
	for _, u := range uses {
		s := StripeMeter{
			Meter: u.Name, Aggregate: u.Aggregate, Lane: lane, Mode: string(a.Mode()),
			Event: u.Event, Formula: account.FormulaFor(u.Aggregate), Status: MeterOK,
		}
		if i := slices.IndexFunc(uses, func(o account.Use) bool {
			return o.Event == u.Event && o != u && (o.Aggregate == "last" || u.Aggregate == "last")
		}); i >= 0 {
			s.Status, s.Problem = MeterWrong, fmt.Sprintf("usage.meters.%s goes to %s too, and a level (such as seats) can't share "+
				"a Stripe meter: give each of weir's meters an event of its own", uses[i].Name, u.Event)
			all = append(all, s)
			continue
		}
		if meters[u.Event] == nil && apply {
			made, err := a.CreateMeter(ctx, u)
			if err != nil {
				return all, err
			}
			meters[u.Event], s.Status = &made, MeterCreated
		}
		all = append(all, s.judged(meters[u.Event], u, a))
	}
	return all, nil
}

// judged returns s with what is wrong with Stripe's meter, which may be nil.
func (s StripeMeter) judged(m *account.Meter, u account.Use, a *account.Account) StripeMeter {
	if m == nil {
		s.Status = MeterMissing
		return s
	}
	s.ID = m.ID
	if why, fix := m.Unfit(u); why != "" {
		s.Status, s.Problem = MeterWrong, why+": "+fix
	} else if p := m.Problem(u.Event, a.Keys(u.Event)); p != nil {
		s.Status, s.Problem = MeterWrong, p.Detail
	}
	return s
}

// Stripe returns the exporter of a lane of type stripe, which knows the account too. prepare, if not nil, may first complete the
// lane's settings.
func Stripe(settings *config.Config, name string, log *slog.Logger, prepare func(*stripe.Config)) (*stripe.Exporter, error) {
	s, ok := settings.Lanes[name].Settings.(*stripe.Settings)
	if !ok {
		return nil, &SettingsError{name, fmt.Errorf("its type is %s, not stripe", settings.Lanes[name].Type)}
	}
	return open(settings, name, log, func(lane exporter.Lane) (*stripe.Exporter, error) {
		return s.ExporterWith(lane, func(c *stripe.Config) {
			c.Usage = stripeUses(settings, name)
			if prepare != nil {
				prepare(c)
			}
		})
	})
}

// stripeUses returns the meters of raw usage that a Stripe lane sends, in the order of their names.
func stripeUses(c *config.Config, lane string) (uses []account.Use) {
	for name, event := range sorted.Map(events(c, lane)) {
		uses = append(uses, account.Use{Name: name, Aggregate: c.Usage.Meters[name].Aggregate, Event: event})
	}
	return uses
}
