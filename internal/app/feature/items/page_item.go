package items

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/machine"
)

// itemPage is one item's whole story.
type itemPage struct {
	itemRow
	Fate    admin.Fate
	Resent  string
	Failure string
	Earlier int64    // see admin.Item.WaitsFor
	Advice  []string // the lines of weir show
	Story   []storyPart
	Life    *lifeLine // nil unless time decides whether sending it again is safe
	Offers  offers
	Steps   []step // that correct the item
	Intent  string
}

// namedItem returns the id of the item in a request's path.
func (c *site) namedItem(r *http.Request) (int64, error) {
	name := r.PathValue("id")
	id, err := c.FindItem(r.Context(), name)
	if id == 0 && err == nil {
		err = web.NotFound("There is no item %s: it was never enqueued here, or retention has removed or merged it.", name)
	}
	return id, err
}

func (c *site) item(r *http.Request) (*web.View, error) {
	id, err := c.namedItem(r)
	if err != nil {
		return nil, err
	}
	it, err := c.Read.Item(r.Context(), fmt.Sprint(id))
	if err != nil {
		return nil, err
	}
	p := &itemPage{
		itemRow: itemRow{it.Record, admin.UsageOf(it.Record)},
		Fate:    it.Fate,
		Advice:  it.Next,
		Failure: it.LastFailure(),
		Earlier: it.WaitsFor,
		Resent:  it.Resent, Story: storyParts(it.Story), Offers: offersFor(it.Record), Intent: c.payloadFor(r, it.Payload),
	}
	if it.State == machine.Accepted && it.Fate == admin.Delivered && !it.CarriesUsage && !admin.HasUsage(it.Record) {
		p.Offers.Acts = append(p.Offers.Acts, offer{Act: admin.Replay.Name})
	}
	if it.WaitsFor != 0 { // a retry wouldn't let it pass the earlier item
		p.Offers.Acts = slices.DeleteFunc(p.Offers.Acts, func(o offer) bool { return o.Act == admin.Retry.Name })
	}
	if why := p.Waits(); why != nil {
		for _, m := range why.Remedies() {
			if m.Field != "" {
				p.Steps = append(p.Steps, correctionStep(m, url.Values{"id": {fmt.Sprint(id)}}))
			}
		}
	}
	if web.GlanceOf(r).ReadOnly {
		p.Offers = offers{}
		p.Steps = nil
	}
	p.Life = newLifeLine(it, c.Read.Settings.Promises(it.Exporter))
	return &web.View{Title: fmt.Sprint("Item ", id), Data: p, Live: "main"}, nil
}

// Waits returns why the item needs a person, in words that fit its lane, or nil.
func (p *itemPage) Waits() *admin.Reason {
	if why := p.itemRow.Waits(); why != nil {
		return new(why.ForFate(p.Fate))
	}
	return nil
}

// Overtaken returns the warning that later messages have overtaken the item, or "".
func (p *itemPage) Overtaken() string {
	for _, line := range p.Advice {
		if strings.HasPrefix(line, admin.OutOfOrderIfSent) {
			return line
		}
	}
	return ""
}

// Title says whether the item is billed.
func (p *itemPage) Title() string {
	says := map[machine.State]string{
		machine.Pending:     "waits to be sent.",
		machine.Leased:      "is being sent.",
		machine.Accepted:    "was accepted by the provider.",
		machine.Confirmed:   "is billed: the provider's sums confirm it.",
		machine.Uncertain:   "is uncertain.",
		machine.Rejected:    "isn't " + string(p.Fate) + ".",
		machine.Quarantined: "is quarantined.",
	}[p.State]
	if p.Fate == admin.Delivered && slices.Contains(admin.Replay.From, p.State) {
		says = "is delivered."
	}
	if p.State == machine.Rejected && admin.MayBeBilled(p.Record) {
		says = "is rejected, but may be " + string(p.Fate) + "."
	}
	if strings.HasPrefix(p.Advice[0], admin.OffInvoice) {
		says = "was accepted by the provider, but is on no invoice."
	}
	if strings.HasPrefix(p.Advice[0], admin.MaybeOffInvoice) {
		says = "was accepted by the provider, but may get on no invoice."
	}
	if p.Replaced {
		says = "was replaced by another item."
	} else if p.AbandonedAt != nil {
		says = "is abandoned: weir will never send it."
	} else if p.Earlier != 0 {
		says = fmt.Sprintf("waits for item %d.", p.Earlier)
	} else if p.LeaseExpired() {
		says = "waits for a relay to take it over."
	} else if why := p.Waits(); why != nil {
		says += " " + why.Words + "."
	}
	return fmt.Sprintf("Item %d %s", p.ID, says)
}

func (p *itemPage) Hour() time.Time { return p.Usage.At.Truncate(time.Hour) }

// itemRowsPage is the raw usage behind an item.
type itemRowsPage struct {
	ID                  int64
	*report.Explanation // nil while they are read
	Err                 error
}

// usageOfItem shows the rows behind an item. No index leads to them, so a job looks through all that are kept.
func (c *site) usageOfItem(r *http.Request) (*web.View, error) {
	id, err := c.namedItem(r)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprint("rows ", id)
	j := c.Jobs.Find(name)
	if j == nil || !web.IsLive(r) && !j.Running() && time.Since(j.Ended) > time.Minute {
		j, err = c.Start(name, func(ctx context.Context, _ *web.Job) (any, error) {
			ctx, cancel := context.WithTimeout(ctx, 24*c.Patience())
			defer cancel()
			return report.Explain(ctx, c.Act, id, 500)
		})
		if err != nil {
			return nil, err
		}
		c.Briefly(r.Context(), j)
	}
	p := &itemRowsPage{ID: id}
	v := &web.View{Title: fmt.Sprint("Rows of item ", id), Data: p, Busy: j.Running()}
	switch {
	case v.Busy:
		v.Live = "main"
	case web.IsLive(r):
		v.Redirect = c.Link(r.URL.Path)
	case j.Err != nil:
		p.Err = j.Err
	default:
		found := j.Result.(report.Explanation)
		p.Explanation = new(found)
		p.Rows = nil
		for _, row := range found.Rows {
			row.Dimensions = c.payloadFor(r, []byte(row.Dimensions))
			p.Rows = append(p.Rows, row)
		}
	}
	return v, nil
}
