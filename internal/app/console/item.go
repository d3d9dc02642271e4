package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// itemPage is one item's whole story.
type itemPage struct {
	itemRow
	Resent  string
	Failure string
	Advice  []string // the lines of weir show
	Story   []storyPart
	Life    *lifeLine // nil unless time decides whether sending it again is safe
	Offers  offers
	Intent  string
}

// findItem returns the id of the item with an id or identifier, or 0.
func (c *Console) findItem(ctx context.Context, name string) (int64, error) {
	id, err := machine.FindID(ctx, c.read, name)
	if _, malformed := errors.AsType[*machine.NameError](err); malformed || errors.Is(err, machine.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	found, err := machine.Records(ctx, c.read, machine.Filter{IDs: []int64{id}, Limit: 1, Brief: true})
	if len(found) == 0 {
		return 0, err
	}
	return id, nil
}

// namedItem returns the id of the item in a request's path.
func (c *Console) namedItem(r *http.Request) (int64, error) {
	name := r.PathValue("id")
	id, err := c.findItem(r.Context(), name)
	if id == 0 && err == nil {
		err = notFound("There is no item %s: it was never enqueued here, or retention has removed it.", name)
	}
	return id, err
}

func (c *Console) item(r *http.Request) (*view, error) {
	id, err := c.namedItem(r)
	if err != nil {
		return nil, err
	}
	it, err := c.read.Item(r.Context(), fmt.Sprint(id))
	if err != nil {
		return nil, err
	}
	p := &itemPage{
		itemRow: itemRow{it.Record, admin.UsageOf(it.Record)},
		Advice:  it.Next,
		Failure: it.LastFailure(),
		Resent:  it.Resent, Story: storyParts(it.Story), Offers: offersFor(it.Record), Intent: c.payloadFor(r, it.Payload),
	}
	p.Life = newLifeLine(it, c.read.Settings.Promises(it.Exporter))
	return &view{Title: fmt.Sprint("Item ", id), Data: p, Live: "main"}, nil
}

// Title says whether the item is billed.
func (p *itemPage) Title() string {
	says := map[machine.State]string{
		machine.Pending:     "waits to be sent.",
		machine.Leased:      "is being sent.",
		machine.Accepted:    "was accepted by the provider.",
		machine.Confirmed:   "is billed: the provider's sums confirm it.",
		machine.Uncertain:   "is uncertain.",
		machine.Rejected:    "isn't billed.",
		machine.Quarantined: "is quarantined.",
	}[p.State]
	if p.State == machine.Rejected && admin.MayBeBilled(p.Record) {
		says = "is rejected, but may be billed."
	}
	if p.AbandonedAt != nil {
		says = "is abandoned: weir will never send it."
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
	ID                 int64
	*count.Explanation // nil while they are read
	Err                error
}

// usageOfItem shows the rows behind an item. No index leads to them, so a job looks through all that are kept.
func (c *Console) usageOfItem(r *http.Request) (*view, error) {
	id, err := c.namedItem(r)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprint("rows ", id)
	j := c.jobs.find(name)
	if j == nil || !isLive(r) && !j.running() && time.Since(j.ended) > time.Minute {
		j, err = c.start(name, func(ctx context.Context, _ *job) (any, error) {
			ctx, cancel := context.WithTimeout(ctx, 24*c.patience())
			defer cancel()
			return count.Explain(ctx, c.act, id, 500)
		})
		if err != nil {
			return nil, err
		}
		c.briefly(r.Context(), j)
	}
	p := &itemRowsPage{ID: id}
	v := &view{Title: fmt.Sprint("Rows of item ", id), Data: p, Busy: j.running()}
	switch {
	case v.Busy:
		v.Live = "main"
	case isLive(r):
		v.Redirect = c.link(r.URL.Path)
	case j.err != nil:
		p.Err = j.err
	default:
		found := j.result.(count.Explanation)
		p.Explanation = new(found)
		p.Rows = nil
		for _, row := range found.Rows {
			row.Dimensions = c.payloadFor(r, []byte(row.Dimensions))
			p.Rows = append(p.Rows, row)
		}
	}
	return v, nil
}
