package reports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// Poller asks Stripe for the reports of each meter, for installations that webhooks can't reach. Reports of events
// whose meter doesn't exist belong to no meter, so it can't ask for those: the sums show them.
//
// weir.polls keeps the order, across restarts and for all relays: the meter that has waited longest comes first.
type Poller struct {
	DB reconcile.DB
	// Databases are all that bill to the account; a report may name items of any. Defaults to DB alone.
	Databases []reconcile.Database
	Lane      string
	Exporter  connection.Holder
	// Every is the time between two requests for a meter. Each counts towards the request budget. Defaults to an hour.
	Every  time.Duration
	Logger *slog.Logger
	// OnlyAfterStreaming leaves Stripe alone unless items have lately overflowed to its stream.
	OnlyAfterStreaming bool

	mu     sync.Mutex
	meters []string // ids
	listed time.Time
}

// dueMeter is a meter to poll, and the page to continue with.
type dueMeter struct{ Meter, Page string }

// Poll asks about the meters that are due. It makes at most budget requests, and returns how many it made.
func (p *Poller) Poll(ctx context.Context, budget int) (made int, err error) {
	every := cmp.Or(p.Every, time.Hour)
	p.mu.Lock()
	defer p.mu.Unlock()
	if budget < 1 {
		return 0, nil
	}
	if wanted, err := p.wanted(ctx); !wanted {
		return 0, err
	}
	if p.listed.IsZero() || time.Since(p.listed) >= every {
		made++
		meters, err := connection.Of(p.Exporter).Account.Meters(ctx)
		if err != nil {
			return made, fmt.Errorf("poll error reports: %w", err)
		}
		p.meters = p.meters[:0]
		for _, m := range meters {
			p.meters = append(p.meters, m.ID)
		}
		p.listed = time.Now()
	}
	due, err := p.due(ctx, every, budget-made)
	if err != nil {
		return made, err
	}
	for _, m := range due {
		if made >= budget {
			break
		}
		more, err := p.ask(ctx, m, budget-made)
		made += more
		if api.Refused(err, http.StatusForbidden) { // the sums can still be compared
			return made, noteRefusal(ctx, orOnly(p.Databases, p.DB), p.Lane, !p.OnlyAfterStreaming)
		}
		if err != nil {
			return made, fmt.Errorf("poll error reports of meter %s: %w", m.Meter, err)
		}
	}
	if len(due) == 0 {
		return made, nil
	}
	return made, noteRead(ctx, orOnly(p.Databases, p.DB), p.Lane)
}

// noteRefusal records that the lane's key may not read error reports. That ends the overflow of whichever relay sends.
func noteRefusal(ctx context.Context, all []reconcile.Database, lane string, needed bool) error {
	return all[0].Wrap(audit.NoteReportsRefused(ctx, all[0].DB, lane, needed))
}

// noteRead records that it may.
func noteRead(ctx context.Context, all []reconcile.Database, lane string) error {
	return all[0].Wrap(audit.NoteReportsRead(ctx, all[0].DB, lane))
}

// reportsWithin is how long after an event relays still ask for its report. With many meters, each has its turn only rarely.
const reportsWithin = 48 * time.Hour

// wanted reports whether there may be reports that nothing else would show.
func (p *Poller) wanted(ctx context.Context) (bool, error) {
	if !p.OnlyAfterStreaming {
		return true, nil
	}
	for _, d := range orOnly(p.Databases, p.DB) {
		if streamed, err := audit.StreamedWithin(ctx, d.DB, p.Lane, reportsWithin); streamed || err != nil {
			return streamed, d.Wrap(err)
		}
	}
	return false, nil
}

// due returns at most limit meters, those that have waited longest first. A meter with unread pages is due at once, but
// has no precedence.
func (p *Poller) due(ctx context.Context, every time.Duration, limit int) ([]dueMeter, error) {
	return fetch.Structs[dueMeter](ctx, p.DB, "find meters to poll", `
SELECT m.id, coalesce(p.page, '')
  FROM unnest($2::text[]) AS m (id)
  LEFT JOIN weir.polls p ON p.exporter = $1 AND p.meter = m.id
 WHERE p.asked_at IS NULL
    OR p.asked_at <= clock_timestamp() - $3 * interval '1 second'
    OR p.page <> ''
 ORDER BY p.asked_at NULLS FIRST, m.id
 LIMIT $4`, p.Lane, p.meters, every.Seconds(), limit)
}

// record records that a meter was polled, and the page to continue with.
func (p *Poller) record(ctx context.Context, m dueMeter) error {
	_, err := p.DB.Exec(ctx, `
INSERT INTO weir.polls (exporter, meter, page, asked_at)
VALUES ($1, $2, $3, clock_timestamp())
    ON CONFLICT (exporter, meter) DO UPDATE
   SET page = excluded.page,
       asked_at = excluded.asked_at`, p.Lane, m.Meter, m.Page)
	return fetch.Wrap("record the poll", err)
}

// ask reads a meter's reports back to a page without new ones, and handles the new ones.
//
// ORDER: for the first page, record the next page, then handle the reports: after a crash, the remaining ones are found
// from the top again. For any other page, handle the reports first: no later poll reads that page again.
func (p *Poller) ask(ctx context.Context, m dueMeter, budget int) (made int, err error) {
	resumed := m.Page != ""
	if err := p.record(ctx, m); err != nil { // a meter that fails must not hold up the others
		return 0, err
	}
	for made < budget {
		top := m.Page == ""
		made++
		page, next, err := connection.Of(p.Exporter).Records.ErrorReports(ctx, m.Meter, m.Page)
		if api.Unknown(err) && resumed {
			err = errors.Join(err, p.record(ctx, dueMeter{Meter: m.Meter})) // Stripe has forgotten the page: start from the top next time
		}
		if err != nil {
			return made, err
		}
		fresh, err := p.unknown(ctx, page)
		if err != nil {
			return made, err
		}
		if len(fresh) == 0 && !resumed {
			next = "" // older reports are known too
		}
		m.Page, resumed = next, false
		if top {
			if err := p.record(ctx, m); err != nil {
				return made, err
			}
		}
		more, all, err := p.handle(ctx, fresh, budget-made)
		made += more
		if err != nil || !all {
			return made, err
		}
		if !top {
			if err := p.record(ctx, m); err != nil {
				return made, err
			}
		}
		if next == "" {
			break
		}
	}
	return made, nil
}

// handle applies reports, the oldest first. If a list omits their data, each costs a request. It makes at least one
// request, so that polling always progresses; all is false if the budget didn't suffice.
func (p *Poller) handle(ctx context.Context, fresh []*evidence.ErrorReport, budget int) (made int, all bool, err error) {
	var refused stuckrows.RowErrors
	for _, r := range slices.Backward(fresh) {
		if len(r.Errors) == 0 {
			if made >= max(budget, 1) {
				return made, false, refused.Or(nil)
			}
			made++
			if r, err = connection.Of(p.Exporter).Records.ErrorReport(ctx, r.ID); err != nil {
				return made, false, err
			}
		}
		if err := applyEverywhere(ctx, orOnly(p.Databases, p.DB), connection.Of(p.Exporter).Destination(p.Lane), r, p.Logger); refused.Keep(err) != nil {
			return made, false, err
		}
	}
	return made, true, refused.Or(nil)
}

// unknown returns the reports that are of the key's mode and that a database has not handled.
func (p *Poller) unknown(ctx context.Context, page []*evidence.ErrorReport) ([]*evidence.ErrorReport, error) {
	page = slices.DeleteFunc(page, func(r *evidence.ErrorReport) bool { return r.Live != connection.Of(p.Exporter).Live() })
	ids := make([]string, len(page))
	for i, r := range page {
		ids[i] = r.ID
	}
	handled, all := map[string]int{}, orOnly(p.Databases, p.DB)
	for _, d := range all {
		known, err := inbox.Known(ctx, d.DB, Consumer(p.Lane), ids)
		if err != nil {
			return nil, fmt.Errorf("read handled reports: %w", d.Wrap(err))
		}
		for _, id := range known {
			handled[id]++
		}
	}
	return slices.DeleteFunc(page, func(r *evidence.ErrorReport) bool { return handled[r.ID] == len(all) }), nil
}
