package items

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// operationsPage is the record of what people have done.
type operationsPage struct {
	Acts              []*action.Act
	Query             url.Values
	Next              int64
	Asked, Done, Left int
}

func actFilter(query url.Values) (f action.ActFilter, err error) {
	f.Actor = query.Get("actor")
	if f.Item, err = web.IDIn(query, "item"); err == nil {
		f.Before, err = web.IDIn(query, "before")
	}
	return f, err
}

func (c *site) operations(r *http.Request) (*web.View, error) {
	p := &operationsPage{Query: r.URL.Query()}
	f, err := actFilter(p.Query)
	if err != nil {
		return (&web.View{Data: p}).Refuse(err)
	}
	p.Query.Del("before")
	f.Limit = web.ListLength + 1
	if p.Acts, err = action.Acts(r.Context(), c.Read, f); err != nil {
		return nil, err
	}
	if len(p.Acts) > web.ListLength {
		p.Acts, p.Next = p.Acts[:web.ListLength], p.Acts[web.ListLength-1].ID
	}
	c.maskActs(r, p.Acts...)
	for _, a := range p.Acts {
		p.Asked, p.Done, p.Left = p.Asked+a.Asked, p.Done+a.Done, p.Left+a.Left
	}
	return &web.View{Data: p}, nil
}

func (p *operationsPage) Oldest() *action.Act { return p.Acts[len(p.Acts)-1] }

func (c *site) operationsFile(r *http.Request) (*web.View, error) {
	f, err := actFilter(r.URL.Query())
	return &web.View{Write: func(ctx context.Context, w io.Writer) error {
		acts, err := action.Acts(ctx, c.Act, f)
		if err != nil {
			return err
		}
		c.maskActs(r, acts...)
		return admin.ExportActs(w, path.Ext(r.URL.Path)[1:], acts)
	}}, err
}

// operationPage is what has come of one act.
type operationPage struct {
	*action.Act
	Again   bool  // somebody has just sent its token again, maybe from a preview of their own
	Running bool  // in this console
	Err     error // why it has ended there, unless a person stopped it
	Lapsed  bool  // it can't be taken up any more
	MayAct  bool
}

func (c *site) operation(r *http.Request) (*web.View, error) {
	id, err := strconv.ParseInt(r.PathValue("n"), 10, 64)
	var found []*action.Act
	if err == nil && id > 0 {
		if found, err = action.Acts(r.Context(), c.Read, action.ActFilter{ID: id}); err != nil {
			return nil, err
		}
	}
	if len(found) == 0 {
		return nil, web.NotFound("There is no operation %s.", r.PathValue("n"))
	}
	p := &operationPage{Act: found[0], Again: r.URL.Query().Has("again"), MayAct: web.UserOf(r).MayAct() && !web.GlanceOf(r).ReadOnly}
	v := &web.View{Title: fmt.Sprint("Operation ", id), Data: p}
	if p.FinishedAt == nil {
		if j := c.Jobs.Find("act " + p.Token); j != nil {
			if p.Running = j.Running(); !p.Running && !errors.Is(j.Err, context.Canceled) {
				p.Err = j.Err
			}
		}
		switch preview, err := admin.Previewed(r.Context(), c.Read, p.Token); {
		case errors.Is(err, action.ErrNoPreview), errors.Is(err, action.ErrAltered):
			p.Lapsed = true
		case err != nil:
			return nil, err
		default:
			p.Act, p.Lapsed = preview.Act, preview.Lapsed // the job may have ended after the first read
		}
	}
	c.maskActs(r, p.Act)
	if p.FinishedAt == nil || web.IsLive(r) {
		v.Live, v.Busy = "main", p.Running
	}
	return v, nil
}

func (p *operationPage) Reached() int { return p.Done + p.Left }

var pastTense = map[string]string{
	"requeue": "requeued", "hold": "held back", "release": "released", "abandon": "abandoned", "recover": "recovered",
	"replace": "replaced", "missing": "taken as missing", "retry": "retried", "replay": "replayed",
}

// Outcome returns what has become of the usage that the action has settled, such as "billed". It is "" for an action on
// items.
func (p *operationPage) Outcome() string {
	for outcome := range p.Moved {
		if !slices.Contains(machine.States[:], outcome) {
			return string(outcome)
		}
	}
	return ""
}

// Present returns the page that shows how the act's subject stands now.
func (p *operationPage) Present() string {
	if _, onLane := laneButtons[p.Action]; onLane {
		return "/controls"
	}
	return "/queue"
}

// Title says what was changed.
func (p *operationPage) Title() string {
	done := cmp.Or(pastTense[p.Action], "changed")
	switch {
	case p.Again: // what the act has done may have been undone since
		return "This click changed nothing."
	case p.Action == admin.Acknowledge.Name:
		return "The difference is acknowledged."
	case p.Action == admin.MoveAction:
		return "The lane has a new destination."
	case p.Acknowledgement != 0:
		return fmt.Sprintf("Acknowledgement %d is taken back.", p.Acknowledgement)
	case p.Outcome() == "done":
		return "The action was confirmed."
	case p.Outcome() != "":
		return "This usage is " + p.Outcome() + "."
	case p.FinishedAt == nil:
		return fmt.Sprintf("%s of %s %s so far.", web.Number(p.Done), web.Plural(p.Asked, "item"), done)
	case p.Left > 0:
		return fmt.Sprintf("%s %s, and %s skipped.", web.Plural(p.Done, "item"), done, web.Number(p.Left))
	}
	return web.Plural(p.Done, "item") + " " + done + "."
}
