package items

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// previewPage shows what an act would do, and asks for the reason.
type previewPage struct {
	*admin.Preview
	User     web.User
	ReadOnly bool // the console's database role is
	refusal
}

// refusal is why a confirmation was refused, and what the person had written.
type refusal struct {
	Reason      string
	ReasonWrong bool
	TickMissing bool
	Changed     *admin.ChangedError
	status      int
}

// refusalName is the name under which the console keeps the latest refusal of the request's user and preview.
func refusalName(r *http.Request, p *admin.Preview) string {
	return "refusal " + p.Token + " " + web.UserOf(r).Name
}

func (c *site) previewed(r *http.Request) (*admin.Preview, error) {
	p, err := admin.Previewed(r.Context(), c.Read, r.PathValue("token"))
	if errors.Is(err, action.ErrNoPreview) {
		return nil, web.NotFound("There is no preview with this token: it is mistyped, or more than a day old. Nothing was done.")
	}
	if err == nil {
		p.Selection = c.selectionFor(r, p.Selection)
	}
	return p, err
}

func (c *site) preview(r *http.Request) (*web.View, error) {
	p, err := c.previewed(r)
	if err != nil {
		return nil, err
	}
	page := &previewPage{Preview: p, User: web.UserOf(r), ReadOnly: web.GlanceOf(r).ReadOnly}
	unfinished := p.Act == nil || p.Act.FinishedAt == nil
	if j := c.Jobs.Find(refusalName(r, p)); j != nil && unfinished && r.URL.Query().Has("refused") {
		page.refusal = j.Result.(refusal)
	}
	return &web.View{Template: "preview", Title: "Preview " + p.Token, Nav: page.From(), Data: page, Status: page.status}, nil
}

// previewFile exports whom a preview concerns.
func (c *site) previewFile(r *http.Request) (*web.View, error) {
	p, err := c.previewed(r)
	return &web.View{Write: func(_ context.Context, w io.Writer) error { return admin.ExportBills(w, p.Bills) }}, err
}

// From returns the page on which such previews are asked for, and Back its path.
func (p *previewPage) From() string {
	if p.Hour != nil {
		return "Reconcile"
	}
	if p.Action == admin.Retry.Name || p.Action == admin.Replay.Name {
		return "Controls"
	}
	return "Queue"
}

func (p *previewPage) Back() string { return "/" + strings.ToLower(p.From()) }

// Button says what confirming does.
func (p *previewPage) Button() string { return web.Capital(p.does(web.Plural(p.Ready, "item"))) }

func (p *previewPage) does(items string) string {
	switch p.Action {
	case admin.Acknowledge.Name:
		return "acknowledge the difference"
	case admin.Missing.Name:
		return "take " + items + " as missing"
	}
	return p.Action + " " + items
}

// Title answers what would happen.
func (p *previewPage) Title() string {
	items := web.Plural(p.Matched, "item")
	switch {
	case p.Act != nil:
		return fmt.Sprintf("%s has confirmed this preview.", p.Act.Actor)
	case p.Changed != nil:
		return "The hour's sums have changed since this preview. Nothing was done."
	case p.Lapsed:
		return "This preview is older than 10 minutes. Nothing was done."
	case p.Ready == 0 && p.Changes():
		return "This would " + p.StandingWords() + p.WithoutItemWords() + ". Nothing has changed yet."
	case p.Matched == 0 && p.Action == admin.Retry.Name:
		return "No item waits for an attempt. Rejected and uncertain items are in the queue."
	case p.Matched == 0 && p.Action == admin.Replay.Name:
		return "No delivered message matches. There is nothing to replay."
	case p.Matched == 0:
		return "No item matches any more. There is nothing to " + p.Action + "."
	case p.Ready == 0:
		return fmt.Sprintf("There is nothing to %s: %s left out.", p.Action, items)
	case p.Ready < p.Matched:
		items = web.Number(p.Ready) + " of " + items
	}
	effect := ""
	if caveat := p.Caveat(); caveat != "" {
		effect = caveat
	} else if billed := p.valueTo(machine.Pending); billed != "" {
		effect = " and bill " + billed + p.Condition()
	} else if unbilled := p.valueTo(machine.Rejected, machine.Quarantined); unbilled != "" && p.Doubtful == 0 {
		effect = " and leave " + unbilled + " unbilled"
	}
	return "This would " + p.does(items) + effect + p.WithoutItemWords() + ". Nothing has changed yet."
}

// valueTo says how much usage would move to one of the states. It never adds up different meters.
func (p *previewPage) valueTo(states ...machine.State) string {
	sums := map[string]decimal.Decimal{}
	meter := ""
	for _, m := range p.Moves {
		if m.Meter != "" && !p.Messages && slices.Contains(states, m.To) {
			meter, sums[m.Meter] = m.Meter, sums[m.Meter].Add(m.Value)
		}
	}
	switch len(sums) {
	case 0:
		return ""
	case 1:
		return web.Number(sums[meter]) + " " + meter
	}
	return "usage of " + web.Plural(len(sums), "meter")
}

// Metered reports whether the page needs columns for usage.
func (p *previewPage) Metered() bool { return metered(p.Preview) }

// Whom returns the heading of the customers.
func (p *previewPage) Whom() string {
	billed, unbilled := p.valueTo(machine.Pending, machine.Accepted) != "", p.valueTo(machine.Rejected, machine.Quarantined) != ""
	switch {
	case billed == unbilled, unbilled && p.Doubtful > 0, p.Caveat() != "":
		return "Whose usage it is"
	case billed && (p.Late != "" || p.valueTo(machine.Pending) == ""): // no check has found an invoice for all of it
		return "Whose usage it is"
	case billed:
		return "Who is billed"
	}
	return "Who isn't billed"
}

// Largest returns the bills that the page lists.
func (p *previewPage) Largest() []admin.Bill { return p.Bills[:min(len(p.Bills), 20)] }

func (p *previewPage) Others() int { return p.Matched - p.Ready }

// Evidence returns the items that would move, and of which there is something to know. The caution of an abandonment is
// the same for all, and stands among the checks.
func (p *previewPage) Evidence() []admin.Result {
	return slices.DeleteFunc(slices.Clone(p.Items), func(r admin.Result) bool {
		return r.Problem != "" || r.Why+r.Caution == "" || p.Action == admin.Abandon.Name
	})
}
