package admin

import (
	"context"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/machine"
)

// Prospect returns what weir knows of the invoice for one usage.
func (db *Database) Prospect(ctx context.Context, used prospect.Used) (prospect.Prospect, error) {
	all, err := db.prospects(ctx, db.Settings.Billing(used.Lane), used)
	if err != nil {
		return prospect.Prospect{}, err
	}
	return all[0], nil
}

// AskAboutMeter returns why the provider's meter wouldn't take an item, whatever its age. asked is false if the lane can't
// look that up with these settings, or the provider hasn't answered.
func (db *Database) AskAboutMeter(ctx context.Context, item *machine.Record) (p *payload.Problem, asked bool) {
	c := causes{db: db, lanes: map[string]lanes.Lookup{}}
	l := c.lane(item.Exporter)
	if l == nil {
		return nil, false
	}
	r := *item
	r.Now = UsageOf(item).At
	ev, p := l.Event(&r)
	if p != nil {
		return p, true
	}
	p, blind := l.Meter(ctx, &r, ev)
	return p, blind == ""
}
