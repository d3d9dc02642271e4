package items

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// queuePage shows the cases and the items that need a person.
type queuePage struct {
	*admin.Waiting
	Title   string
	Fate    admin.Fate
	Now     time.Time
	LastAct *action.Act // if nothing waits

	Kinds    []kindOfCases      // those that the title and the badge count, except the problems of items
	dropped  []problem.Decision // about the customers that Stripe doesn't have
	NeedsErr error
	Usage    bool // some isn't billed, and is no item
	Unbilled unbilled.Usage
	ReadOnly bool

	Filter  url.Values // without the position in the list
	Words   string     // the same for people
	Fields  []filterField
	Matched int64
	Exact   bool
	Fresh   int64 // how many more match than when the page was opened; negative for fewer

	Rows      []itemRow
	Messages  bool // no row is usage
	Page      *admin.Page
	Size      string // of a page, if the address names one
	Offers    offers
	MayExport bool
	FormToken string
	ListErr   error
}

func (c *site) queue(r *http.Request) (*web.View, error) {
	ctx, query := r.Context(), r.URL.Query()
	seen, _ := strconv.ParseInt(query.Get("seen"), 10, 64) // only in the address of live updates
	query.Del("seen")
	f, err := c.filter(r, query)
	if err != nil {
		return c.refuseQueueFilter(ctx, query, err)
	}
	f.Attention = true
	all := unpaged(f)
	p := &queuePage{Fate: admin.Billed, Now: web.Now(r), Filter: admin.FilterValues(all), Words: admin.FilterWords(all), Size: query.Get("n"), MayExport: !c.Masks(r)}
	v := &web.View{Data: p, Partly: true}
	if n := web.GlanceOf(r).Attention; len(p.Filter) == 0 {
		p.Matched, p.Exact = min(n, inspect.GlanceLimit), n <= inspect.GlanceLimit
	} else {
		p.Matched, p.Exact, p.ListErr = admin.Count(ctx, c.Read, f)
	}
	if p.ListErr == nil {
		v.Live, v.Watch = "fresh", "/queue?"+web.QueryOf([]any{p.Filter, "seen", p.Matched})
	}
	if web.IsLive(r) {
		p.Fresh = p.Matched - seen
		return v, nil
	}
	if err := p.read(r, c.Site); err != nil {
		return nil, err
	}
	p.ReadOnly = web.GlanceOf(r).ReadOnly
	p.FormToken = web.UserOf(r).FormToken
	if p.Items == 0 {
		last, err := action.Acts(ctx, c.Read, action.ActFilter{Limit: 1})
		if len(last) > 0 {
			p.LastAct = last[0]
		}
		return v, err
	}
	p.Fields = p.fields()
	if p.ListErr == nil {
		p.Page, p.ListErr = admin.List(ctx, c.Read, f)
	}
	if p.ListErr == nil {
		p.Rows, p.Offers = itemRows(p.Page.Items), offersFor(p.Page.Items...)
		p.Messages = c.onlyMessages(ctx, p.Rows)
	}
	return v, nil
}

// refuseQueueFilter answers a wrong filter with the form, as it was filled in.
func (c *site) refuseQueueFilter(ctx context.Context, query url.Values, wrong error) (_ *web.View, err error) {
	p := &queuePage{Filter: url.Values{}}
	for name, values := range query {
		if values = slices.DeleteFunc(values, func(v string) bool { return v == "" }); len(values) > 0 {
			p.Filter[name] = values
		}
	}
	if p.Waiting, err = admin.Queue(ctx, c.Read); err != nil {
		return nil, err
	}
	p.Fields = p.fields()
	return (&web.View{Data: p}).Refuse(wrong)
}

// read reads what waits. The items can be settled even if the rest of the overview can't be read.
func (p *queuePage) read(r *http.Request, c *web.Site) error {
	o, err := c.Overview(r.Context(), web.GlanceOf(r))
	if err != nil {
		p.Title = admin.Unread
		p.NeedsErr = err
		p.Waiting, err = admin.Queue(r.Context(), c.Read)
		return err
	}
	p.Waiting = o.Queue
	p.Fate = admin.Fate(o.Outstanding())
	p.Unbilled = o.Usage
	p.Usage = len(o.Usage.BesidesQueue()) > 0
	p.NeedsErr = o.Err()
	p.Title = o.Needed()
	for _, need := range o.Needy() {
		if admin.OfItems(need) {
			p.dropped = append(p.dropped, need.Decisions...)
			continue
		}
		title := need.Kind().Title
		i := slices.IndexFunc(p.Kinds, func(k kindOfCases) bool { return k.Title == title })
		if i < 0 {
			i = len(p.Kinds)
			p.Kinds = append(p.Kinds, kindOfCases{Title: title})
		}
		p.Kinds[i].Cases = append(p.Kinds[i].Cases, need)
	}
	return o.QueueErr
}

// kindOfCases are the cases that have one title, the most urgent first.
type kindOfCases struct {
	Title string
	Cases []problem.Case
}

// shownCase is a case with the buttons of its decisions.
type shownCase struct {
	problem.Case
	Folds     bool // a phone shows its advice only on request, since the items follow
	Decisions []shownDecision
	FormToken string
}

type shownDecision struct {
	problem.Decision
	Buttons []button
}

type button struct {
	*problem.Answer
	Of string // see formOf
}

// Show prepares a case for the template.
func (p *queuePage) Show(c problem.Case) shownCase {
	shown := shownCase{Case: c, Folds: p.Items > 0, FormToken: p.FormToken}
	for _, d := range c.Decisions {
		var buttons []button
		for _, key := range d.Answers {
			if answer := problem.AnswerOf(key); answer != nil && !p.ReadOnly {
				buttons = append(buttons, button{Answer: answer, Of: formOf(answer, d.Args)})
			}
		}
		shown.Decisions = append(shown.Decisions, shownDecision{Decision: d, Buttons: buttons})
	}
	return shown
}

// Full reports whether the case may have more decisions.
func (c shownCase) Full() bool { return len(c.Decisions) >= problem.MostDecisions }

func (p *queuePage) Gone() int64 { return -p.Fresh }

// shownReason is the items that wait for one reason, with a button for each step that its advice names.
type shownReason struct {
	shownCase
	Group admin.Group
	Steps []step
	// Chosen reports that the page's filter names the reason.
	Chosen bool
}

// Reasons returns the groups of the queue, the most urgent first. They stand for the overview's problems of items,
// which the page leaves out.
func (p *queuePage) Reasons() (all []shownReason) {
	for i, c := range p.Cases() {
		g := p.Groups[i]
		if g.NeedsCustomer() {
			c.Decisions = p.dropped
		}
		reason := shownReason{shownCase: p.Show(c), Group: g, Chosen: slices.Contains(p.Filter["reason"], g.Code)}
		if !p.ReadOnly {
			reason.Steps = stepsOf(g)
		}
		all = append(all, reason)
	}
	slices.SortStableFunc(all, func(a, b shownReason) int { return b.Severity.Compare(a.Severity) })
	return all
}

// queueFile exports all items of the queue that match.
func (c *site) queueFile(r *http.Request) (*web.View, error) { return c.export(r, true) }

// itemsFile exports the items that a list has shown.
func (c *site) itemsFile(r *http.Request) (*web.View, error) {
	if r.URL.Query().Get("id") == "" {
		return nil, web.BadRequest("Name the items by id. weir list --format csv exports any others.")
	}
	return c.export(r, false)
}

func (c *site) export(r *http.Request, attention bool) (*web.View, error) {
	if c.Masks(r) {
		return nil, errMasked
	}
	f, err := c.filter(r, r.URL.Query())
	f.Attention = attention
	return &web.View{Write: func(ctx context.Context, w io.Writer) error {
		return admin.Export(ctx, c.Act, w, path.Ext(r.URL.Path)[1:], f)
	}}, err
}

// unpaged returns the filter of all pages of a list.
func unpaged(f inspect.Filter) inspect.Filter {
	f.Before, f.Limit = 0, 0
	return f
}

// filterField is a field of the queue's form.
type filterField struct {
	Name, Label, Example string
	Wide                 bool
	Options              []string // nil for free text
	Value                string
}

// fields returns the form's fields: the usual ones, and one for each further value in the address, so that none gets lost.
func (p *queuePage) fields() []filterField {
	var lanes, reasons []string
	for _, g := range p.Groups {
		lanes, reasons = append(lanes, g.Lanes...), append(reasons, g.Code)
	}
	options := func(name string, known ...string) []string {
		return slices.Compact(slices.Sorted(slices.Values(append(known, p.Filter[name]...))))
	}
	fields := []filterField{
		{Name: "state", Label: "State", Options: options("state", "quarantined", "rejected", "uncertain")},
		{Name: "lane", Label: "Lane", Options: options("lane", lanes...)},
		{Name: "reason", Label: "Reason", Wide: true, Options: options("reason", reasons...)},
		{Name: "tenant", Label: "Tenant"},
		{Name: "age", Label: "Waits at least", Example: "2h"},
		{Name: "subject", Label: "Subject contains", Wide: true},
		{Name: "source", Label: "Source"},
		{Name: "key", Label: "Order key"},
		{Name: "payload", Label: "Payload", Example: "key=value"},
	}
	for name, values := range sorted.Map(p.Filter) {
		for _, value := range values {
			if i := slices.IndexFunc(fields, func(f filterField) bool { return f.Name == name && f.Value == "" }); i >= 0 {
				fields[i].Value = value
			} else {
				fields = append(fields, filterField{Name: name, Label: web.Capital(name), Value: value})
			}
		}
	}
	return fields
}
