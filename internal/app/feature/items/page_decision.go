package items

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// decisionPage shows what an answer would do, or has done.
type decisionPage struct {
	*kit.Transcript
	Answer      *problem.Answer
	Args        problem.Args
	Command     *kit.Command
	From        string // the entry of the menu whose page has the button
	Refusal     string
	Reason      string
	ReasonWrong bool
	status      int

	// These depend on who looks at the page, and when.
	User      web.User
	Confirmed bool // the preview, since it was made
}

// decide handles POST /decisions. With a token it confirms, and otherwise it previews. The field "of" holds the answer's
// key and its arguments as a query, and "value" the argument that it asks for. The token stands for what the preview has
// shown, so any console can confirm it. The result has an address of its own, so that Back and Reload send no form.
func (c *site) decide(w http.ResponseWriter, r *http.Request) error {
	p, err := c.readDecision(r)
	if err != nil {
		return err
	}
	user := web.UserOf(r)
	said := action.Answer{By: machine.Operator{Actor: user.Name, Reason: p.Reason}}
	switch confirms := r.PostForm.Has("token"); {
	case confirms && !user.MayAct():
		return web.ErrMayNotAct
	case confirms && admin.CheckReason(p.Reason) != nil:
		p.ReasonWrong = true
		p.status = http.StatusUnprocessableEntity
	case confirms:
		said.Yes = true
		said.Given = r.PostForm.Get("token")
	}
	if !said.Yes {
		if err := c.Jobs.AllowPreview(user.Name, time.Now()); err != nil {
			return err
		}
	}
	name := rand.Text()
	j, err := c.Start("decision "+name, func(ctx context.Context, _ *web.Job) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, web.KeepJobs)
		defer cancel()
		c.runAnswer(ctx, p, said)
		return p, nil
	})
	if err != nil {
		return err
	}
	web.Extend(w, web.KeepJobs+c.Patience())
	if <-j.Done; j.Err != nil {
		return j.Err
	}
	if said.Yes && !p.Done {
		if earlier := c.confirmedBefore(r.Context(), said.Given); earlier != "" {
			http.Redirect(w, r, earlier, http.StatusSeeOther)
			return nil
		}
	}
	c.Redirect(w, r, "/decisions/"+name, "from", p.Back())
	return nil
}

// runAnswer runs the page's command, and notes what has come of it.
func (c *site) runAnswer(ctx context.Context, p *decisionPage, said action.Answer) {
	var err error
	p.Transcript, err = kit.Perform(ctx, c.Act, p.Command, p.Answer, p.Args, said)
	switch {
	case said.Yes && p.Token != "" && p.Token != said.Given:
		p.Refusal = "Something has changed since the preview."
		p.status = http.StatusConflict
	case err != nil:
		p.Refusal = strings.TrimSpace(web.Capital(pgerr.Text(err)) + ". " + web.Capital(pgerr.Fix(err)))
		p.status = http.StatusConflict
	case p.Done:
		c.Log.Info("acted in the console", "action", p.Answer.Action(), "user", said.By.Actor)
	}
}

// decision shows a result of decide, for as long as the console keeps it.
func (c *site) decision(r *http.Request) (*web.View, error) {
	j := c.Jobs.Find("decision " + r.PathValue("name"))
	if j == nil || j.Running() || j.Err != nil {
		return c.backToButton(r)
	}
	p := *j.Result.(*decisionPage)
	p.User = web.UserOf(r)
	p.Confirmed = !p.Done && p.Refusal == "" && c.confirmedBefore(r.Context(), p.Token) != ""
	return &web.View{Title: p.Button(), Nav: p.From, Data: &p, Status: p.status}, nil
}

// confirmedBefore returns the address of the record that has a token, or "" if none is known.
func (c *site) confirmedBefore(ctx context.Context, token string) string {
	keepers := []*web.Site{c.Site}
	if c.Front.Databases != nil { // the first keeps the decisions that concern all
		keepers = append(keepers, c.Front.Databases[0])
	}
	for _, s := range keepers {
		acts, _ := action.Acts(ctx, s.Read, action.ActFilter{Token: token, Limit: 1}) // the refusal is true without it
		if token != "" && len(acts) > 0 {
			return s.Link(fmt.Sprint("/operations/", acts[0].ID), "again", true)
		}
	}
	return ""
}

// backToButton answers a GET of an address that only takes forms, as after signing in again.
func (c *site) backToButton(r *http.Request) (*web.View, error) {
	if from := r.URL.Query().Get("from"); from == "controls" || from == "event" {
		return &web.View{Redirect: c.Link("/" + from)}, nil
	}
	return &web.View{Redirect: c.Link("/queue")}, nil
}

// readDecision reads the form.
func (c *site) readDecision(r *http.Request) (*decisionPage, error) {
	of, err := url.ParseQuery(r.PostForm.Get("of"))
	if err != nil {
		return nil, web.BadRequest("The form can't be read: %v.", err)
	}
	key := of.Get("do")
	of.Del("do")
	p := &decisionPage{Answer: laneButtons[key], Args: problem.Args{}, From: "Controls", status: http.StatusOK}
	p.Reason = strings.Join(strings.Fields(r.PostForm.Get("reason")), " ")
	if p.Answer == nil {
		p.Answer = problem.AnswerOf(key)
		p.From = "Queue"
	}
	if key == correctItems.Key() {
		p.Answer = correctItems
	}
	if key == event.Button.Key() {
		p.Answer = event.Button
		p.From = "Event"
	}
	if p.Answer == nil {
		return nil, web.BadRequest("The console has no action %q.", key)
	}
	for name := range of {
		p.Args[name] = of.Get(name)
	}
	if p.Answer.Asks != "" && r.PostForm.Has("value") {
		p.Args[p.Answer.Asks] = strings.TrimSpace(r.PostForm.Get("value"))
	}
	if err := c.checkSelection(r, p.Args["items"]); err != nil {
		return nil, err
	}
	switch p.Answer {
	case delivery.ChangeCustomer:
		p.Command = changeCustomerCommand()
	case correctItems:
		p.Command = correctItemsCommand()
	default:
		p.Command = c.features.Answering(p.Answer, p.Args)
	}
	if p.Command == nil {
		return nil, web.BadRequest("The console has no command for %q.", key)
	}
	return p, nil
}

// checkSelection refuses a decision's filter of items that the request's user may not use.
func (c *site) checkSelection(r *http.Request, items string) error {
	if items == "" {
		return nil
	}
	var f inspect.Filter
	if err := addAddress(&f, items); err != nil {
		return web.BadRequest("The form can't be read: %v.", err)
	}
	_, err := c.filter(r, admin.FilterValues(f))
	return err
}

// formOf returns the field "of" that gives an answer.
func formOf(answer *problem.Answer, args problem.Args) string {
	of := url.Values{"do": {answer.Key()}}
	for name, value := range args {
		of.Set(name, value)
	}
	return of.Encode()
}

// Of returns the field "of" of the confirmation.
func (p *decisionPage) Of() string { return formOf(p.Answer, p.Args) }

// Button returns the text of the button that confirms.
func (p *decisionPage) Button() string { return web.Capital(p.Answer.Verb) }

// Back returns the page with the button, as its path and sentences name it.
func (p *decisionPage) Back() string { return strings.ToLower(p.From) }

// Explanation returns the first paragraph of the command's help.
func (p *decisionPage) Explanation() string {
	first, _, _ := strings.Cut(p.Command.Long, "\n\n")
	return first
}

// Column returns a heading of a command's table as pages write it.
func (*decisionPage) Column(heading string) string { return web.Capital(strings.ToLower(heading)) }
