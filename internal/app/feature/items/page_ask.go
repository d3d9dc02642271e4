package items

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/reconcile"
)

// askForPreview handles POST /previews. The field "of" holds the act and what it is for, as a query: a button has only one
// value.
func (c *site) askForPreview(w http.ResponseWriter, r *http.Request) error {
	request, err := c.previewRequest(r)
	if err != nil && r.PostForm.Has("since") {
		c.Redirect(w, r, "/controls", replayFilter(r))
		return nil
	}
	if err != nil {
		return err
	}
	if err := c.Jobs.AllowPreview(request.Actor, time.Now()); err != nil {
		return err
	}
	name := rand.Text()
	j, err := c.Start("preview "+name, func(ctx context.Context, j *web.Job) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, web.KeepJobs)
		defer cancel()
		request.Progress = func(read int) { j.Progress.Store(int64(read)) }
		p, err := c.Act.Preview(ctx, request)
		if err != nil {
			return nil, err
		}
		return p.Token, nil
	})
	if err != nil {
		return err
	}
	web.Extend(w, time.Minute+c.Patience())
	c.Briefly(r.Context(), j)
	switch {
	case j.Running():
		c.Redirect(w, r, "/previewing/"+name)
	case j.Err != nil:
		return web.NotDone("There is no preview. Nothing has changed.", j.Err)
	default:
		c.Redirect(w, r, "/previews/"+j.Result.(string))
	}
	return nil
}

func (c *site) previewRequest(r *http.Request) (q admin.Request, err error) {
	of, err := url.ParseQuery(r.PostForm.Get("of"))
	if err != nil {
		return q, web.BadRequest("The form can't be read: %v.", err)
	}
	take := func(name string) string {
		defer of.Del(name)
		return of.Get(name)
	}
	q.Actor = web.UserOf(r).Name
	if q.Action, err = admin.ActionNamed(take("act"), take("as")); err != nil {
		return q, err
	}
	if q.Action == admin.Acknowledge || q.Action == admin.Missing {
		hour, err := parseHour(of.Get("hour"))
		q.Lane, q.Names = of.Get("lane"), of["id"]
		q.Hour = reconcile.Query{Customer: of.Get("customer"), Meter: of.Get("meter"), From: hour, To: hour.Add(time.Hour)}
		return q, err
	}
	for field, entered := range replayFilter(r) {
		of[field] = append(of[field], entered...)
	}
	ticked := r.PostForm.Has("ticked")
	if ticked {
		of["id"] = r.PostForm["id"]
	}
	q.Filter, err = c.filter(r, of)
	if err == nil && ticked && q.Filter.IDs == nil { // without ids, it would select all
		err = web.BadRequest("No item is ticked. Go back, and tick some or choose all that match.")
	}
	return q, err
}

// previewing shows how far a preview of many items has got, and then leads to it.
func (c *site) previewing(r *http.Request) (*web.View, error) {
	j := c.Jobs.Find("preview " + r.PathValue("name"))
	if j == nil {
		return nil, web.NotFound("This console isn't making that preview: it was restarted, or another console got your " +
			"request. Nothing has changed. Ask for the preview again.")
	}
	var p struct {
		Read int64
		Err  error
	}
	switch {
	case j.Running():
		p.Read = j.Progress.Load()
	case j.Err != nil:
		p.Err = j.Err
	default:
		return &web.View{Redirect: c.Link("/previews/" + j.Result.(string))}, nil
	}
	return &web.View{Title: "Preview", Data: p, Live: "main", Busy: p.Err == nil}, nil
}
