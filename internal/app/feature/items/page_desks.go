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
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/machine"
)

// deskPart is a feature's part of the queue.
type deskPart struct {
	kit.Desk
	Rows []kit.Case
	Err  error
}

// Full reports whether there may be more cases.
func (d deskPart) Full() bool { return len(d.Rows) >= kit.MostCases }

// Label returns the text of a choice's button.
func (d deskPart) Label(c kit.Choice) string {
	return strings.TrimSpace("Preview: " + d.Commands[c.Command].Verb + " " + c.Manner)
}

// readDesks returns those that have cases.
func (c *site) readDesks(ctx context.Context) (parts []deskPart) {
	for _, d := range c.desks {
		if rows, err := d.Cases(ctx, c.Read); len(rows) > 0 || err != nil {
			parts = append(parts, deskPart{Desk: d, Rows: rows, Err: err})
		}
	}
	return parts
}

// decisionPage shows what a feature's command would do, or has done.
type decisionPage struct {
	*kit.Transcript
	kit.Choice
	Command     *kit.Command
	Button      string
	From        string // the entry of the menu whose page has the button
	Refusal     string
	Reason      string
	ReasonWrong bool
	User        web.User
}

// decide handles POST /decisions. With a token it confirms, and otherwise it previews. The field "of" holds the
// command and its flags as a query, and "value" the flag that it asks for. Nothing is stored in between: the token
// stands for what the preview has shown.
func (c *site) decide(w http.ResponseWriter, r *http.Request) error {
	p, err := c.decision(r)
	if err != nil {
		return err
	}
	answer := action.Answer{By: machine.Operator{Actor: p.User.Name, Reason: p.Reason}}
	status := http.StatusOK
	switch confirms := r.PostForm.Has("token"); {
	case confirms && !p.User.MayAct():
		return web.ErrMayNotAct
	case confirms && admin.CheckReason(p.Reason) != nil:
		p.ReasonWrong = true
		status = http.StatusUnprocessableEntity
	case confirms:
		answer.Yes = true
		answer.Given = r.PostForm.Get("token")
	}
	if !answer.Yes {
		if err := c.Jobs.AllowPreview(p.User.Name, time.Now()); err != nil {
			return err
		}
	}
	j, err := c.Start("decision "+rand.Text(), func(ctx context.Context, _ *web.Job) (_ any, err error) {
		ctx, cancel := context.WithTimeout(ctx, web.KeepJobs)
		defer cancel()
		p.Transcript, err = kit.Perform(ctx, c.Act, p.Command, p.Choice, answer)
		return nil, err
	})
	if err != nil {
		return err
	}
	web.Extend(w, web.KeepJobs+c.Patience())
	<-j.Done
	if answer.Yes && !p.Done {
		if earlier := c.confirmedBefore(r.Context(), answer.Given); earlier != "" {
			http.Redirect(w, r, earlier, http.StatusSeeOther)
			return nil
		}
	}
	switch {
	case answer.Yes && p.Token != "" && p.Token != answer.Given:
		p.Refusal = "Something has changed since the preview."
		status = http.StatusConflict
	case j.Err != nil:
		p.Refusal = strings.TrimSpace(web.Capital(pgerr.Text(j.Err)) + ". " + web.Capital(pgerr.Fix(j.Err)))
		status = http.StatusConflict
	case p.Done:
		c.Log.Info("acted in the console", "action", p.Choice.Command, "user", p.User.Name)
	}
	v := &web.View{Template: "decision", Title: p.Button, Nav: p.From, Data: p, Status: status}
	c.Show(w, r, v)
	return nil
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
	if r.URL.Query().Get("from") == "controls" {
		return &web.View{Redirect: c.Link("/controls")}, nil
	}
	return &web.View{Redirect: c.Link("/queue")}, nil
}

// decision reads the form.
func (c *site) decision(r *http.Request) (*decisionPage, error) {
	flags, err := url.ParseQuery(r.PostForm.Get("of"))
	if err != nil {
		return nil, web.BadRequest("The form can't be read: %v.", err)
	}
	name := flags.Get("do")
	flags.Del("do")
	if asks := r.PostForm.Get("asks"); asks != "" {
		flags.Set(asks, strings.TrimSpace(r.PostForm.Get("value")))
	}
	offered, found := laneButtons[name]
	from := "Controls"
	for i := 0; i < len(c.desks) && !found; i++ {
		offered, found = c.desks[i].Commands[name]
		from = "Queue"
	}
	if !found {
		return nil, web.BadRequest("The console has no action %q.", name)
	}
	return &decisionPage{
		Transcript: &kit.Transcript{},
		Choice:     kit.Choice{Command: name, Flags: flags},
		Command:    offered.New(),
		Button:     web.Capital(offered.Verb),
		From:       from,
		Reason:     strings.Join(strings.Fields(r.PostForm.Get("reason")), " "),
		User:       web.UserOf(r),
	}, nil
}

// Back returns the page with the button, as its path and sentences name it.
func (p *decisionPage) Back() string { return strings.ToLower(p.From) }

// Explanation returns the first paragraph of the command's help.
func (p *decisionPage) Explanation() string {
	first, _, _ := strings.Cut(p.Command.Long, "\n\n")
	return first
}

// Column returns a heading of a command's table as pages write it.
func (*decisionPage) Column(heading string) string { return web.Capital(strings.ToLower(heading)) }
