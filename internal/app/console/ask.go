package console

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/reconcile"
)

// askForPreview handles POST /previews. The field "of" holds the act and what it is for, as a query: a button has only one
// value.
func (c *Console) askForPreview(w http.ResponseWriter, r *http.Request) error {
	request, err := c.previewRequest(r)
	if err != nil {
		return err
	}
	if err := c.jobs.allowPreview(request.Actor, time.Now()); err != nil {
		return err
	}
	name := rand.Text()
	j, err := c.start("preview "+name, func(ctx context.Context, j *job) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, keepJobs)
		defer cancel()
		request.Progress = func(read int) { j.progress.Store(int64(read)) }
		p, err := c.act.Preview(ctx, request)
		if err != nil {
			return nil, err
		}
		return p.Token, nil
	})
	if err != nil {
		return err
	}
	extend(w, time.Minute+c.patience())
	c.briefly(r.Context(), j)
	switch {
	case j.running():
		c.redirect(w, r, "/previewing/"+name)
	case j.err != nil:
		return notDone("There is no preview. Nothing has changed.", j.err)
	default:
		c.redirect(w, r, "/previews/"+j.result.(string))
	}
	return nil
}

func (c *Console) previewRequest(r *http.Request) (q admin.Request, err error) {
	of, err := url.ParseQuery(r.PostForm.Get("of"))
	if err != nil {
		return q, badRequest("The form can't be read: %v.", err)
	}
	take := func(name string) string {
		defer of.Del(name)
		return of.Get(name)
	}
	q.Actor = userOf(r).Name
	if q.Action, err = admin.ActionNamed(take("act"), take("as")); err != nil {
		return q, err
	}
	if q.Action == admin.Acknowledge || q.Action == admin.Missing {
		hour, err := parseHour(of.Get("hour"))
		q.Lane, q.Names = of.Get("lane"), of["id"]
		q.Hour = reconcile.Query{Customer: of.Get("customer"), Meter: of.Get("meter"), From: hour, To: hour.Add(time.Hour)}
		return q, err
	}
	ticked := r.PostForm.Has("ticked")
	if ticked {
		of["id"] = r.PostForm["id"]
	}
	q.Filter, err = c.filter(r, of)
	if err == nil && ticked && q.Filter.IDs == nil { // without ids, it would select all
		err = badRequest("No item is ticked. Go back, and tick some or choose all that match.")
	}
	return q, err
}

// previewing shows how far a preview of many items has got, and then leads to it.
func (c *Console) previewing(r *http.Request) (*view, error) {
	j := c.jobs.find("preview " + r.PathValue("name"))
	if j == nil {
		return nil, notFound("This console isn't making that preview: it was restarted, or another one has taken your request. Nothing has changed; ask for it again.")
	}
	var p struct {
		Read int64
		Err  error
	}
	switch {
	case j.running():
		p.Read = j.progress.Load()
	case j.err != nil:
		p.Err = j.err
	default:
		return &view{Redirect: c.link("/previews/" + j.result.(string))}, nil
	}
	return &view{Title: "Preview", Data: p, Live: "main", Busy: p.Err == nil}, nil
}
