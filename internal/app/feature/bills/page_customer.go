package bills

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/app/web/charts"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// customerPage answers why a customer is billed what it is billed.
type customerPage struct {
	*explain.Report // nil without a name, if nobody has it, or while it is Awaited
	Awaited         *awaitedReport
	Name            string
	Query           url.Values
	Day             time.Time // whose hours are shown; zero for none
	Item            bool      // the name is also an item's id

	List    []payers.Tenant // without a name
	More    string          // the tenant after which the list goes on; "" at its end
	ListErr error

	console *web.Site
}

var customerParameters = []string{"q", "at", "meter", "lane", "day", "hour", "skip", "rows", "next", "after"}

// queryOf returns what an address asks for.
func (c *site) queryOf(r *http.Request) (q explain.Query, err error) {
	given := r.URL.Query()
	q = explain.Query{Name: given.Get("q"), Meter: given.Get("meter"), Lane: given.Get("lane"), Next: given.Get("next")}
	var day time.Time
	for name, into := range map[string]*time.Time{"at": &q.At, "day": &day, "hour": &q.Hour} {
		if *into, err = explain.ParseTime(given.Get(name)); err != nil {
			return q, action.Inputf("%s: %v", name, err)
		}
	}
	if q.Skip, err = strconv.Atoi(cmp.Or(given.Get("skip"), "0")); err != nil {
		return q, web.WrongValue("skip", given.Get("skip"), "write a number")
	}
	if q.Rows, err = strconv.ParseBool(cmp.Or(given.Get("rows"), "false")); err != nil {
		return q, web.WrongValue("rows", given.Get("rows"), "write true or false")
	}
	q.Summarize = !given.Has("skip") && path.Ext(r.URL.Path) == "" // a file has the items
	if q.Hour.IsZero() {
		q.At = cmp.Or(q.At, day)
	}
	if c.Masks(r) {
		q.Hide = c.Settings.Redact
	}
	return q, nil
}

func (c *site) customer(r *http.Request) (*web.View, error) {
	p := &customerPage{Query: r.URL.Query(), console: c.Site}
	v := &web.View{Data: p}
	if p.Name = strings.TrimSpace(p.Query.Get("q")); p.Name == "" {
		p.list(r.Context())
		return v, nil
	}
	q, err := c.queryOf(r)
	if err != nil {
		return v.Refuse(err)
	}
	read, err := c.readReport(r, q)
	awaited := err == nil && read.report == nil
	switch {
	case web.IsLive(r): // the open page keeps its outline, until it can load itself with the answer
		if !awaited {
			v.Redirect = c.Link(r.URL.Path, p.Query)
		}
		return v, nil
	case awaited:
		p.Awaited = c.outline(r.Context(), q, read.job)
		return &web.View{Data: p, Title: p.Name, Live: "main", Partly: true, Busy: true}, nil
	case errors.Is(err, explain.ErrNotFound):
		v.Status = http.StatusNotFound
		return v, nil
	case err != nil:
		return v.Refuse(err)
	}
	p.Report = read.report
	p.Day, _ = explain.ParseTime(cmp.Or(p.Query.Get("hour"), p.Query.Get("day"))) // queryOf has refused what is no time
	p.Day, v.Title = p.Day.Truncate(24*time.Hour), p.Name
	return v, nil
}

// list reads a page of the tenants. Among several databases, each has its own list.
func (p *customerPage) list(ctx context.Context) {
	if p.console.Read == nil {
		return
	}
	p.List, p.ListErr = payers.ReadTenants(ctx, p.console.Read, p.Query.Get("after"), web.ListLength+1)
	if len(p.List) > web.ListLength {
		p.List = p.List[:web.ListLength]
		p.More = p.List[web.ListLength-1].Key
	}
}

// Databases returns the labels of those that have lists, on the page about all.
func (p *customerPage) Databases() []string {
	if p.console.Read != nil {
		return nil
	}
	return p.console.Config.Labels()
}

// reportFile returns a download that is made of the whole report, however long that takes to read.
func (c *site) reportFile(r *http.Request, write func(context.Context, io.Writer, *explain.Report) error) (*web.View, error) {
	q, err := c.queryOf(r)
	if err != nil {
		return nil, err
	}
	read, err := c.readReport(r, q)
	return &web.View{Write: func(ctx context.Context, w io.Writer) error {
		report, err := read.await(ctx)
		if err != nil {
			return asNotFound(err)
		}
		return write(ctx, w, report)
	}}, asNotFound(err)
}

func asNotFound(err error) error {
	if errors.Is(err, explain.ErrNotFound) {
		return web.NotFound("%v.", err)
	}
	return err
}

func (c *site) customerFile(r *http.Request) (*web.View, error) {
	return c.reportFile(r, func(_ context.Context, w io.Writer, report *explain.Report) error {
		if path.Ext(r.URL.Path) == ".csv" {
			return admin.ExportReport(w, report)
		}
		text, err := sanitize.JSON(report)
		if err == nil {
			_, err = w.Write(text)
		}
		return err
	})
}

// eventsFile exports the events of the bills. Exports take turns, since each keeps one of the console's few connections.
func (c *site) eventsFile(r *http.Request) (*web.View, error) {
	given := r.URL.Query().Get("all_columns")
	allColumns, err := strconv.ParseBool(cmp.Or(given, "false"))
	if err != nil {
		return nil, web.WrongValue("all_columns", given, "write true or false")
	}
	return c.reportFile(r, func(ctx context.Context, w io.Writer, report *explain.Report) error {
		select {
		case c.exporting <- struct{}{}:
			defer func() { <-c.exporting }()
		case <-ctx.Done():
			return web.ErrBusy
		}
		return exportOfEvents(allColumns)(ctx, w, report)
	})
}

// search leads to the page of a customer, a tenant, an invoice or an event, or else to the items. A number may be both.
func (c *site) search(r *http.Request) (*web.View, error) {
	name := strings.TrimSpace(r.URL.Query().Get("q"))
	items := &web.View{Redirect: c.Link("/items", "q", name)}
	if name == "" || strings.HasPrefix(name, "weir_") {
		return items, nil
	}
	v, err := c.customer(r)
	if err == nil && v.Status == http.StatusNotFound || err != nil && c.Read == nil { // that page names the databases that fail
		return c.eventOrItems(r, name), nil
	}
	if _, notNumber := strconv.ParseUint(name, 10, 63); notNumber == nil {
		if err != nil {
			return items, nil
		}
		var id int64
		if c.Read != nil {
			id, err = c.FindItem(r.Context(), name)
		}
		v.Data.(*customerPage).Item = id != 0 || c.Read == nil
	}
	return v, err
}

// Headline returns the page's answer.
func (p *customerPage) Headline() string {
	who := p.Name
	if p.Kind == "invoice" {
		who = "Invoice " + who
	}
	var agree, differ int
	for _, b := range p.Bills {
		if b.Agrees {
			agree++
		} else if b.Invoice != nil && !b.Invoice.Quantity.Equal(b.Total) {
			differ++
		}
	}
	switch {
	case len(p.Unread) > 0:
		return "The figures for " + p.Name + " are incomplete."
	case len(p.Unbilled.Uncounted().Names()) > 0 && p.Kind != "invoice":
		return who + " has usage that isn't billed, and isn't in the totals."
	case len(p.Unbilled.Uncounted()) > 0:
		return "The totals for " + p.Name + " may lack usage."
	case len(p.Bills) == 0 && len(p.Unbilled.Names()) > 0 && !p.Query.Has("at"):
		return who + " has usage that isn't billed."
	case len(p.Bills) == 0:
		return who + " has no usage in this period."
	case p.Unexplained() > 0:
		return who + " has a difference that weir can't explain."
	case slices.ContainsFunc(p.Bills, func(b *explain.Bill) bool { return b.Has(explain.NotCompared) }):
		return who + " has a difference that weir can't check."
	case differ > 0 && p.Kind == "invoice":
		return who + " differs from what was used. This is why."
	case differ > 0:
		return "The invoice of " + who + " differs from what was used. This is why."
	case agree == len(p.Bills) && p.Kind == "invoice":
		return who + " bills exactly what was used."
	case agree == len(p.Bills):
		return who + " was invoiced exactly what was used."
	case p.Kind == "invoice":
		return who + " matches the recorded usage, but weir hasn't confirmed that it is right."
	case slices.ContainsFunc(p.Bills, func(b *explain.Bill) bool { return b.NoInvoice != "" && !b.Free() }):
		return who + " has usage that no invoice bills."
	case slices.ContainsFunc(p.Bills, func(b *explain.Bill) bool { return b.Open }):
		return "This is what " + who + " has used so far."
	}
	return "This is what " + who + " has used."
}

// OwnUnbilled returns the unbilled usage that is known to be the customer's.
func (p *customerPage) OwnUnbilled() unbilled.Usage {
	return unbilled.Add(slices.DeleteFunc(p.Unbilled.Parts(), func(part unbilled.Part) bool { return part.Anybody }))
}

// AnybodysUnbilled returns the rest, of which weir can't tell whose it is.
func (p *customerPage) AnybodysUnbilled() unbilled.Usage {
	return unbilled.Add(slices.DeleteFunc(p.Unbilled.Parts(), func(part unbilled.Part) bool { return !part.Anybody }))
}

// Narrowed reports whether the page shows only a part of a period.
func (p *customerPage) Narrowed() bool { return p.Query.Has("meter") || !p.Day.IsZero() }

// EventsQuery returns the query for the events of the page's periods.
func (p *customerPage) EventsQuery() url.Values {
	pairs := []any{"q", p.Name, "at", p.At, "meter", p.Query.Get("meter"), "lane", p.Query.Get("lane")}
	query, _ := url.ParseQuery(web.QueryOf(pairs)) // it is just encoded
	return query
}

// Of returns the query for a bill alone.
func (p *customerPage) Of(b *explain.Bill) url.Values {
	name := p.Name
	if len(p.Customers) > 1 {
		name = cmp.Or(b.Customer, name)
	}
	query, _ := url.ParseQuery(web.QueryOf([]any{"q", name, "at", b.From, "meter", b.Meter, "lane", b.Lane})) // it is just encoded
	return query
}

// ItemLink returns the address of an item's page, or "" if this console doesn't show its database.
func (p *customerPage) ItemLink(i explain.Item) string {
	c, page := p.console.Front, "/items/"+web.PlainText(i.ID)
	switch {
	case c.Databases != nil:
		return c.Link("/db/" + i.Database + page)
	case i.Database == c.Config.Label():
		return c.Link(page)
	}
	return ""
}

// billPart is a bill on its page.
type billPart struct {
	*explain.Bill
	Page  *customerPage
	ID    string // of its section
	Query url.Values
	Chart *charts.Bars
	Day   *explain.Day // whose hours are shown, or nil
	Hours *charts.Bars
}

// Parts returns the bills, last those that agree with their invoice.
func (p *customerPage) Parts() (parts []billPart) {
	rank := map[bool]int{true: 1}
	for i, b := range slices.SortedStableFunc(slices.Values(p.Bills), func(a, b *explain.Bill) int { return rank[a.Agrees] - rank[b.Agrees] }) {
		part := billPart{Bill: b, Page: p, ID: "bill-" + strconv.Itoa(i+1), Query: p.Of(b)}
		link := func(name, value, anchor string) string {
			return p.console.Link("/customer", part.Query, name, value) + anchor
		}
		var days, hours []charts.Bar
		for at := b.From.Truncate(24 * time.Hour); at.Before(b.To) && len(days) < charts.MostBars || len(days) < len(b.Days); at = at.Add(24 * time.Hour) {
			day := charts.Bar{Name: at.Format("2 Jan"), Current: at.Equal(p.Day)}
			if n := len(days); n < len(b.Days) {
				if day.Quantity = &b.Days[n].Quantity; len(b.Days[n].Hours) > 0 {
					day.Link = link("day", at.Format(time.DateOnly), "#hours")
				}
				if day.Current {
					part.Day = &b.Days[n]
				}
			}
			days = append(days, day)
		}
		part.Chart = charts.NewBars(b.Meter+" by day", days)
		if part.Day != nil {
			for at := p.Day; len(hours) < 24; at = at.Add(time.Hour) {
				hours = append(hours, charts.Bar{Name: at.Format("15:04"), Current: b.Detail != nil && b.Detail.Hour.Equal(at)})
			}
			for j, h := range part.Day.Hours {
				hours[h.Hour.Hour()].Quantity, hours[h.Hour.Hour()].Link = &part.Day.Hours[j].Quantity, link("hour", h.Hour.Format("2006-01-02T15"), "#items")
			}
			part.Hours = charts.NewBars(b.Meter+" by hour", hours)
		}
		parts = append(parts, part)
	}
	return parts
}

// split is a total's parts by one kind of name.
type split struct {
	By     string
	Shares []explain.Share
	Bars   []float64 // in percent of the largest
}

// Splits returns the splits that tell something.
func (b billPart) Splits() (all []split) {
	most := 8
	if b.Page.Narrowed() {
		most = 200
	}
	for _, s := range []split{{By: "Dimensions", Shares: b.Dimensions}, {By: "Tenant", Shares: b.Tenants}, {By: "Database", Shares: b.Databases}} {
		if len(s.Shares) > 1 || len(s.Shares) == 1 && s.By == "Dimensions" {
			s.Shares = explain.First(s.Shares, most)
			top := slices.MaxFunc(s.Shares, func(a, b explain.Share) int { return a.Quantity.Cmp(b.Quantity) }).Quantity.InexactFloat64()
			for _, share := range s.Shares {
				s.Bars = append(s.Bars, charts.Percent(share.Quantity.InexactFloat64(), top))
			}
			all = append(all, s)
		}
	}
	return all
}

// Skip returns the value of the parameter skip for the hour's next or previous page of items.
func (b billPart) Skip(pages int) int { return max(0, b.Detail.Skipped+pages*explain.PageOfItems) }
