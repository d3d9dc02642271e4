package bills

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

// invoicesPage answers which lines of finalized invoices differ from weir's numbers, and why. It asks the provider nothing.
type invoicesPage struct {
	Lanes invoice.Lanes
	Total store.Summary
	Query url.Values
	Lines []store.Stored
	Next  int64
}

func (c *site) invoices(r *http.Request) (_ *web.View, err error) {
	p := &invoicesPage{Query: r.URL.Query()}
	v := &web.View{Data: p}
	f := store.Filter{Lane: p.Query.Get("lane"), Customer: p.Query.Get("customer"), Invoice: p.Query.Get("invoice"), Meter: p.Query.Get("meter"), Limit: web.ListLength + 1}
	switch status := verdict.Status(p.Query.Get("status")); status {
	case "unsettled":
		f.Unsettled = true
	case "", verdict.Equal, verdict.Differs, verdict.NotCompared:
		f.Status = status
	default:
		return v.Refuse(web.WrongValue("status", string(status), "write unsettled, differs, not_compared or equal"))
	}
	if f.Before, err = web.IDIn(p.Query, "before"); err != nil {
		return v.Refuse(err)
	}
	p.Query.Del("before")
	if p.Lanes, err = store.Summarize(r.Context(), c.Read.First()); err != nil {
		return nil, err
	}
	p.Total = p.Lanes.Total()
	if p.Lines, err = store.List(r.Context(), c.Read.First(), f); err != nil {
		return nil, err
	}
	if len(p.Lines) > web.ListLength {
		p.Lines, p.Next = p.Lines[:web.ListLength], p.Lines[web.ListLength-1].ID
	}
	return v, nil
}

// Headline returns the page's answer.
func (p *invoicesPage) Headline() string {
	switch t := p.Total; {
	case t.Differing() == 1:
		return "1 invoice line differs from the recorded usage."
	case t.Differing() > 1:
		return fmt.Sprintf("%s invoice lines differ from the recorded usage.", web.Number(t.Differing()))
	case t.Unpriced > 0:
		return "Some usage is on no invoice, since it has no subscription or no price."
	case t.Settling > 0:
		return "Relays are about to settle every open difference, as your settings allow."
	case t.Settled > 0:
		return "Every difference that weir has found is settled."
	case t.Equal > 0:
		return "Every invoice line that was compared equals the recorded usage."
	}
	return "No invoice line was compared yet."
}

// option is an entry of a select element.
type option struct{ Value, Label string }

// Results returns the choices for the parameter status.
func (*invoicesPage) Results() []option {
	return []option{
		{Value: "unsettled", Label: "not settled yet"},
		{Value: "differs", Label: "differs"},
		{Value: "not_compared", Label: "not compared"},
		{Value: "equal", Label: "equal"},
	}
}

// PlainNote words a line's policy note as weir invoices late does.
func (*invoicesPage) PlainNote(note string) string { return plainNote(note) }
