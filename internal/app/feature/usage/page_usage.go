package usage

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/app/web/charts"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/balance"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// usagePage answers whether all raw usage is counted and billed, and where the rest is.
type usagePage struct {
	count.Counting
	report.Filter
	Now        time.Time
	Span, Path string
	Provider   string
	Query      url.Values
	Earlier    time.Time // the start of the period before

	Balances    []sheet
	BalancesErr error
	Shown       *sheet // the meter of the address, or the first
	Rows        *charts.Chart
	Counter     *count.Status // of a relay that counts, first of one that fails
	Windows     []report.Window
	WindowsErr  error
	Unbilled    unbilled.Usage
	UnbilledErr error
	Tables      []follow.Comparison
	TablesErr   error
}

// mostWindows limits the list of a tenant's windows.
const mostWindows = 200

func (c *site) usage(r *http.Request) (*web.View, error) {
	ctx := r.Context()
	p, err := newUsagePage(r)
	if err != nil {
		return (&web.View{Data: p}).Refuse(err)
	}
	p.Provider = c.Config.Provider("")
	if p.Counting, err = count.ReadCounting(ctx, c.Read, c.Read.Settings.Billing("")); err != nil {
		return nil, err
	}
	fleet, err := monitor.ReadFleet(ctx, c.Read)
	if err != nil {
		return nil, err
	}
	p.Tables, p.TablesErr = c.Read.Comparisons(ctx)
	p.Unbilled, p.UnbilledErr = c.Read.UnbilledRawUsage(ctx, fleet)
	for _, member := range fleet.Relays {
		if s := cmp.Or(member.Report, &monitor.Report{}).Usage; s != nil && (p.Counter == nil || s.Drift || s.Error != "") {
			p.Counter = s
		}
	}
	var meters []balance.Meter
	if p.Audit != nil {
		meters, p.BalancesErr = balance.Read(ctx, c.Read, p.From, p.To)
	}
	for _, m := range meters {
		b := c.sheet(m)
		if p.Balances = append(p.Balances, b); p.Shown == nil && (p.Meter == "" && m.Aggregate != "" && b.Adds || p.Meter != "" && p.Meter == m.Name) {
			p.Shown = &b
		}
	}
	if p.Meter != "" && p.Shown == nil && !slices.Contains(p.Meters, p.Meter) && !slices.ContainsFunc(p.Held, func(h count.HeldUsage) bool { return h.Meter == p.Meter }) {
		return nil, web.NotFound("There is no meter %q: it isn't configured, and has no usage in this period.", p.Meter)
	}
	if p.TenantKey != "" {
		p.Windows, p.WindowsErr = report.ReadWindows(ctx, c.Read, p.Filter, mostWindows)
	}
	t, err := charts.ReadTimeline(c.Site, r, "1h")
	if err != nil {
		return nil, err
	}
	p.Rows = t.Chart(t.Of(""), charts.RowsCurve)
	return &web.View{Data: p, Live: "counted", Partly: p.TenantKey != ""}, nil
}

// newUsagePage reads the address. With an error, the page has enough for its form.
func newUsagePage(r *http.Request) (*usagePage, error) {
	q := r.URL.Query()
	p := &usagePage{Now: web.Now(r), Query: q, Span: cmp.Or(q.Get("span"), "month")}
	p.Filter = report.Filter{Meter: r.PathValue("meter"), TenantKey: q.Get("tenant"), Dimensions: map[string]string{}}
	p.Path = web.Below("/usage", p.Meter)
	for key := range q {
		if name, ok := strings.CutPrefix(key, "dim."); ok {
			if p.Dimensions[name] = q.Get(key); p.TenantKey == "" {
				return p, web.WrongValue("tenant", "", "name a tenant, since "+key+" selects windows of one tenant")
			}
		}
	}
	at, err := web.TimeParameter(q, "from")
	if err != nil {
		return p, err
	}
	switch at = cmp.Or(at, p.Now).UTC(); p.Span {
	case "hour":
		p.From = at.Truncate(time.Hour)
		p.Earlier, p.To = p.From.Add(-time.Hour), p.From.Add(time.Hour)
	case "day":
		p.From = at.Truncate(24 * time.Hour)
		p.Earlier, p.To = p.From.AddDate(0, 0, -1), p.From.AddDate(0, 0, 1)
	case "month":
		p.From = time.Date(at.Year(), at.Month(), 1, 0, 0, 0, 0, time.UTC)
		p.Earlier, p.To = p.From.AddDate(0, -1, 0), p.From.AddDate(0, 1, 0)
	default:
		return p, web.WrongValue("span", p.Span, "write hour, day or month")
	}
	return p, nil
}

// Headline returns the page's answer.
func (p *usagePage) Headline() string {
	switch {
	case p.Counter != nil && p.Counter.Drift, p.Audit != nil && p.Audit.Rows != p.Audit.Placed,
		slices.ContainsFunc(p.Balances, func(b sheet) bool { return b.Unexplained }):
		return "The recorded usage differs from what weir has counted. Run `weir usage audit`."
	case p.Counter != nil && p.Counter.Error != "":
		return "Usage isn't being counted. The rows are kept."
	case len(p.Unbilled.Uncounted()) > 0:
		return "Some usage isn't counted: " + p.Unbilled.Uncounted().Words() + "."
	case slices.ContainsFunc(p.Tables, follow.Comparison.Differs):
		return "One of your tables differs from the usage recorded for it."
	case len(p.Meters) == 0 && p.Uncounted == nil:
		return "No raw usage is counted: no meter is configured."
	case p.Counter == nil:
		return "No running relay is counting usage. The rows are kept."
	case p.Uncounted != nil && p.Now.Sub(*p.Uncounted) > time.Minute && p.Now.Sub(p.CutAt) > time.Minute:
		return "Rows have waited for " + web.Span(p.Now.Sub(*p.Uncounted)) + " to be counted."
	case p.Audit == nil || p.BalancesErr != nil || p.UnbilledErr != nil:
		return "Usage is being counted. Its sums aren't known yet."
	}
	return "Every committed row is counted. Usage that isn't at " + p.Provider + " yet is explained below."
}

// Why explains a reason for which usage is held.
func (*usagePage) Why(reason string) count.Hold { return count.HeldFor(reason) }

// Top returns the series that have gained most, of the page's meter if it has one.
func (p *usagePage) Top() []balance.Gain {
	top := slices.DeleteFunc(slices.Clone(p.Audit.Top), func(g balance.Gain) bool { return p.Meter != "" && g.Meter != p.Meter })
	return top[:min(10, len(top))]
}

// More reports whether the tenant may have more windows than are listed.
func (p *usagePage) More() bool { return len(p.Windows) == mostWindows }

// Pairs writes a window's dimensions, a JSON object of strings, as name=value.
func (*usagePage) Pairs(dimensions string) string {
	return strings.NewReplacer(`{}`, "none", `{"`, "", `": "`, "=", `", "`, ", ", `"}`, "").Replace(dimensions)
}

func (c *site) usageFile(r *http.Request) (*web.View, error) {
	p, err := newUsagePage(r)
	if err != nil {
		return nil, err
	}
	meters, err := balance.Read(r.Context(), c.Read, p.From, p.To)
	return &web.View{Write: func(_ context.Context, w io.Writer) error { return admin.ExportBalances(w, p.From, p.To, meters) }}, err
}
