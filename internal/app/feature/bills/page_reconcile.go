package bills

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// reconcilePage answers which hours differ from the provider's sums, and why they may. It asks the provider nothing.
type reconcilePage struct {
	Provider    string
	Now         time.Time
	Query       url.Values
	Filtered    bool
	Drifts      []driftRow
	More        bool
	Unclear     int
	Several     bool   // weir's sums are the totals of several databases
	NotCompared string // why relays don't know those totals, or ""

	Calendar    monitor.Calendar
	CalendarErr error
	Reports     []reconcile.ReportedItem
	ReportsErr  error
	Axis        []time.Time
}

const (
	mostDrifts    = 50
	calendarHours = 48
)

func hourFilter(q url.Values) (f monitor.HourFilter, err error) {
	f = monitor.HourFilter{Lane: q.Get("lane"), Customer: q.Get("customer"), Meter: q.Get("meter")}
	if f.From, err = web.TimeParameter(q, "from"); err == nil {
		f.To, err = web.TimeParameter(q, "to")
	}
	return f, err
}

func (c *site) reconcile(r *http.Request) (*web.View, error) {
	p := &reconcilePage{Provider: c.Config.Provider(""), Now: web.Now(r), Query: r.URL.Query()}
	f, err := hourFilter(p.Query)
	if err != nil {
		return (&web.View{Data: p}).Refuse(err)
	}
	drifts, err := monitor.ReadDrifts(r.Context(), c.Read, f, mostDrifts+1)
	if err != nil {
		return nil, err
	}
	named := strings.Fields(strings.ReplaceAll(p.Query.Get("items"), ",", " "))
	p.Query.Del("items")
	p.Reports, p.ReportsErr = reconcile.ReportedFailures(r.Context(), c.Read, reconcile.Listing{Exporter: f.Lane, Limit: mostDrifts})
	if p.Several = c.Read.Settings.Several(); p.Several {
		flow, err := c.Read.Flow(r.Context())
		if err != nil {
			return nil, err
		}
		p.NotCompared = flow.NotCompared()
	}
	p.Filtered, p.More = f != monitor.HourFilter{}, len(drifts) > mostDrifts
	for _, d := range drifts[:min(len(drifts), mostDrifts)] {
		if p.Drifts = append(p.Drifts, driftRow{d, named}); d.Side == "unclear" && !d.Refused() {
			p.Unclear++
		}
	}
	if f.To.IsZero() && !f.From.IsZero() {
		f.To = f.From.Add(calendarHours * time.Hour)
	}
	f.To = cmp.Or(f.To, p.Now.Add(time.Hour)).Truncate(time.Hour)
	f.From = f.To.Add(-calendarHours * time.Hour)
	p.Calendar, p.CalendarErr = monitor.ReadCalendar(r.Context(), c.Read, f)
	for at := f.From; !at.After(f.To); at = at.Add(12 * time.Hour) {
		p.Axis = append(p.Axis, at)
	}
	return &web.View{Data: p}, nil
}

// Headline returns the page's answer.
func (p *reconcilePage) Headline() string {
	var differ []string
	for _, d := range p.Drifts {
		if d.Differs() {
			sides := map[string]string{"provider": " more", "weir": " fewer", "unclear": " fewer, or returns no sum"}
			differ = append(differ, d.Amount()+sides[d.Side])
		}
	}
	switch n := len(differ); {
	case p.More && p.Unclear == 0:
		return fmt.Sprintf("More than %d hours differ from %s's sums.", mostDrifts, p.Provider)
	case n == 1:
		return "1 hour differs: " + p.Provider + " has " + differ[0] + "."
	case n == 2:
		return "2 hours differ: " + p.Provider + " has " + strings.Join(differ, " in one, ") + " in the other."
	case n > 2:
		return fmt.Sprintf("%d hours differ from %s's sums.", n, p.Provider)
	case p.Unclear > 0:
		return "weir can't tell whether " + p.Provider + " has the right usage for " + web.Plural(p.Unclear, "hour") + "."
	case p.NotCompared != "":
		return "Hours aren't being compared with " + p.Provider + "'s sums."
	case p.Filtered:
		return "No hour that matches the filter differs."
	case p.CalendarErr == nil && len(p.Calendar.Passes)+len(p.Drifts) == 0 && p.Calendar.Agree == 0:
		return "No hour was compared with " + p.Provider + "'s sums lately."
	}
	return "No hour differs from " + p.Provider + "'s sums."
}

// Paths returns the cells of a row of the calendar, by class.
func (*reconcilePage) Paths(hours map[int]reconcile.Status) map[string]string {
	classes := map[reconcile.Status]string{reconcile.Agrees: "ok", reconcile.Differs: "diff", reconcile.Unclear: "unclear", reconcile.InFlight: "later", "": "nil"}
	paths := map[string]string{}
	for i := range calendarHours {
		shape := "M%d.75 5h8.5v12h-8.5z"
		if hours[i] == reconcile.Differs || hours[i] == reconcile.Unclear { // by shape too, not by colour alone
			shape = "M%d.75 1h8.5v20h-8.5z"
		}
		paths[classes[hours[i]]] += fmt.Sprintf(shape, 10*i)
	}
	return paths
}

type driftRow struct {
	monitor.Drift
	Named []string // the items that a person takes for missing
}

// Filter selects the hour on this page.
func (d driftRow) Filter() url.Values {
	return url.Values{"lane": {d.Exporter}, "customer": {d.Customer}, "meter": {d.Meter}, "from": {web.PlainText(d.Hour)}, "to": {web.PlainText(d.Hour.Add(time.Hour))}}
}

// Color returns the class by which the console shows the hour.
func (d driftRow) Color() string {
	switch {
	case d.Explained:
		return ""
	case d.Side == "unclear" && !d.Refused():
		return "warn"
	}
	return "bad"
}

// Amount returns the size of the difference.
func (d driftRow) Amount() string { return web.Number(d.Found.Sub(d.Expected).Abs()) }

// Address names the hour for a preview.
func (d driftRow) Address() url.Values {
	return url.Values{"lane": {d.Exporter}, "customer": {d.Customer}, "meter": {d.Meter}, "hour": {web.PlainText(d.Hour)}}
}

// Uncertain reports whether a candidate is uncertain, and has to be settled first.
func (d driftRow) Uncertain() bool {
	return slices.Contains(slices.Collect(maps.Values(d.States)), machine.Uncertain)
}

// Lacks reports whether items of the hour can be taken as missing.
func (d driftRow) Lacks() bool {
	return (d.Side == "weir" || d.LacksCredit()) && d.Formula != ledger.Last && !d.Explained
}

// LacksCredit reports whether the provider's surplus may be a negative item that it has dropped.
func (d driftRow) LacksCredit() bool {
	isCredit := func(c reconcile.Candidate) bool { return c.State == machine.Accepted && c.Value.IsNegative() }
	return d.Side == "provider" && d.Formula == ledger.Sum && slices.ContainsFunc(d.Candidates, isCredit)
}

func (c *site) driftsFile(r *http.Request) (*web.View, error) {
	f, err := hourFilter(r.URL.Query())
	if err != nil {
		return nil, err
	}
	drifts, err := monitor.ReadDrifts(r.Context(), c.Read, f, math.MaxInt32)
	return &web.View{Write: func(_ context.Context, w io.Writer) error { return admin.ExportDrifts(w, drifts) }}, err
}
