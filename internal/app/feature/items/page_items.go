package items

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// itemsPage finds items, and answers why a customer was billed something.
type itemsPage struct {
	Query  url.Values // without the position in the list
	Who    string     // a customer, tenant, subject or key
	Hour   time.Time  // zero for any
	Words  string
	States []machine.State
	Bill   *hourBill // if the query names a customer, a meter and an hour

	Rows      []itemRow
	Next      int64 // where the list goes on; 0 at its end
	Partial   bool  // only the items from Next on were looked through
	MayExport bool  // and search payloads
	Err       error

	Item         int64     // whose id is Who, or 0
	SearchedFrom time.Time // when the oldest item of a partial search was enqueued
	Billing      bool      // the form has the fields for usage
	Messages     bool      // no row is usage
	TableNotes   []string  // on rows that wait in outbox tables

	Offers    []offer // for all that match
	Selection url.Values
}

// searchRange is how many ids one page looks through where no index helps.
const searchRange = 20_000

func parseHour(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15"} {
		if at, err := time.Parse(layout, text); err == nil {
			return at.UTC().Truncate(time.Hour), nil
		}
	}
	return time.Time{}, web.WrongValue("hour", text, "write it like 2026-11-29T19, in UTC")
}

func (c *site) items(r *http.Request) (*web.View, error) {
	ctx, query := r.Context(), r.URL.Query()
	p := &itemsPage{Query: r.URL.Query(), Who: strings.TrimSpace(query.Get("q")), States: machine.States[:], MayExport: !c.Masks(r)}
	p.Query.Del("before")
	query.Del("q")
	query.Del("hour")
	f, err := c.filter(r, query)
	if hour := p.Query.Get("hour"); err == nil && hour != "" {
		p.Hour, err = parseHour(hour)
	}
	if err != nil {
		p.Billing = !c.Read.OnlyMessages(ctx)
		return (&web.View{Data: p}).Refuse(err)
	}
	f.Abandoned, p.Words = true, admin.FilterWords(unpaged(f))
	if p.Who != "" && p.Words == "" && p.Hour.IsZero() && f.Before == 0 {
		if p.Item, err = c.FindItem(ctx, p.Who); err != nil {
			return nil, err
		}
	}
	toItem := &web.View{Redirect: c.Link(fmt.Sprint("/items/", p.Item))}
	if p.Item != 0 && !c.Read.OnlyMessages(ctx) { // the keys and subjects of messages are often numbers too
		return toItem, nil
	}
	if p.Who != "" && len(f.Meters) == 1 && !p.Hour.IsZero() {
		if p.Bill, err = c.readHourBill(ctx, p.Who, f.Meters[0], p.Hour); err != nil {
			return nil, err
		}
	}
	if p.Bill != nil && len(p.Bill.Windows) > 0 {
		f.IDs, f.Meters = p.Bill.ids(), nil
		p.Err = p.list(ctx, c.Read, web.ListLength, f)
	} else if f.Since.IsZero() && f.Until.IsZero() {
		p.Err = p.search(ctx, c.Read, f)
	} else { // the person has asked for a whole range, which may take longer than a page's statement
		patient, cancel := context.WithTimeout(ctx, c.Patience()*4/5)
		defer cancel()
		p.Err = p.search(patient, c.Act, f)
	}
	if p.Item != 0 && !slices.ContainsFunc(p.Rows, func(row itemRow) bool { return row.ID != p.Item }) {
		return toItem, nil
	}
	if p.Filtered() || len(p.Rows) == 0 {
		p.TableNotes = c.Read.TableNotes(ctx)
	}
	p.Messages = c.onlyMessages(ctx, p.Rows)
	p.Billing = !p.Messages || !c.Read.OnlyMessages(ctx)
	if !web.GlanceOf(r).ReadOnly {
		p.offer(f)
	}
	return &web.View{Data: p}, nil
}

// offer adds the buttons for all items that match, if the filter alone says which those are.
func (p *itemsPage) offer(f inspect.Filter) {
	if p.Words == "" || p.Who != "" || !p.Hour.IsZero() || f.Preview != "" {
		return
	}
	p.Selection = admin.FilterValues(unpaged(f))
	has := func(state machine.State) bool {
		return slices.ContainsFunc(p.Rows, func(r itemRow) bool { return r.State == state })
	}
	if has(machine.Pending) {
		p.Offers = append(p.Offers, offer{Act: admin.Retry.Name})
	}
	if has(machine.Accepted) && p.Messages {
		p.Offers = append(p.Offers, offer{Act: admin.Replay.Name})
	}
}

// search finds the items of a query that no window answers.
func (p *itemsPage) search(ctx context.Context, db machine.DB, f inspect.Filter) error {
	f, err := monitor.BoundByTime(ctx, db, f)
	if err != nil {
		return err
	}
	open := len(f.States) > 0 && !slices.ContainsFunc(f.States, func(s machine.State) bool { return !s.Open() })
	if indexed := open && p.Who == "" || f.Act != 0 || f.Preview != "" || p.Who+p.Words == ""; !indexed && f.Since.IsZero() {
		newest, err := inspect.Records(ctx, db, inspect.Filter{Abandoned: true, Before: f.Before, Limit: 1, Brief: true})
		if len(newest) == 0 {
			return err
		}
		if f.After = max(0, newest[0].ID-searchRange); f.After > 0 {
			p.Next, p.Partial = f.After+1, true
			oldest, err := inspect.Records(ctx, db, inspect.Filter{Abandoned: true, After: f.After, OldestFirst: true, Limit: 1, Brief: true})
			if len(oldest) == 0 {
				return err
			}
			p.SearchedFrom = oldest[0].InsertedAt
		}
	}
	filters := []inspect.Filter{f}
	if p.Who != "" {
		filters = append(filters, f)
		filters[0].Tenants, filters[1].Customers = []string{p.Who}, []string{p.Who}
	}
	most := web.ListLength
	if !p.Hour.IsZero() { // a payload may write its time in several ways, which only weir reads
		most *= 20
	}
	err = p.list(ctx, db, most, filters...)
	if err == nil && p.Partial && p.Who != "" {
		err = p.older(ctx, db, most, filters[1])
	}
	if err == nil && p.Who != "" && len(p.Rows) == 0 {
		err = p.list(ctx, db, most, bySubjectOrKey(f, p.Who)...)
	}
	if p.Hour.IsZero() {
		return err
	}
	p.SearchedFrom = time.Time{}
	p.Rows = slices.DeleteFunc(p.Rows, func(row itemRow) bool { return !row.Usage.At.Truncate(time.Hour).Equal(p.Hour) })
	p.Partial = p.Next != 0
	p.cut(web.ListLength)
	return err
}

// bySubjectOrKey returns the filters for a text that is neither a tenant nor a customer.
func bySubjectOrKey(f inspect.Filter, text string) (filters []inspect.Filter) {
	if len(f.SubjectParts) == 0 {
		bySubject := f
		bySubject.SubjectParts = []string{text}
		filters = append(filters, bySubject)
	}
	if len(f.OrderKeys) == 0 {
		f.OrderKeys = []string{text}
		filters = append(filters, f)
	}
	return filters
}

// older adds a customer's items from before the range that f has searched, by index. If the name is only a tenant's, the
// search stays partial.
func (p *itemsPage) older(ctx context.Context, db machine.DB, most int, f inspect.Filter) error {
	known, err := inspect.CountItems(ctx, db, inspect.Filter{Customers: f.Customers, Abandoned: true, Limit: 1})
	if known == 0 {
		return err
	}
	f.After, f.Before, p.Next, p.Partial = 0, f.After+1, 0, false
	return p.list(ctx, db, most, f)
}

// list reads the newest items that fit any of the filters.
func (p *itemsPage) list(ctx context.Context, db machine.DB, most int, filters ...inspect.Filter) error {
	for _, f := range filters {
		f.Limit = most + 1
		found, err := inspect.Records(ctx, db, f)
		if err != nil {
			return err
		}
		p.Rows = append(p.Rows, itemRows(found)...)
	}
	slices.SortFunc(p.Rows, func(a, b itemRow) int { return cmp.Compare(b.ID, a.ID) })
	p.Rows = slices.CompactFunc(p.Rows, func(a, b itemRow) bool { return a.ID == b.ID })
	p.cut(most)
	return nil
}

func (p *itemsPage) cut(most int) {
	if len(p.Rows) > most {
		p.Rows, p.Next, p.Partial = p.Rows[:most], p.Rows[most-1].ID, false
	}
}

// Filtered reports whether the query selects anything.
func (p *itemsPage) Filtered() bool { return p.Who+p.Words != "" || !p.Hour.IsZero() }

func (p *itemsPage) IDs() (ids []int64) {
	for _, row := range p.Rows {
		ids = append(ids, row.ID)
	}
	return ids
}
