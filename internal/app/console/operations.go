package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"strconv"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/machine"
)

// listLength is how many rows a list shows at a time.
const listLength = 50

// operationsPage is the record of what people have done.
type operationsPage struct {
	Acts              []*machine.Act
	Query             url.Values
	Next              int64
	Asked, Done, Left int
}

// idIn reads a parameter that is an id, or absent.
func idIn(query url.Values, name string) (int64, error) {
	id, err := strconv.ParseInt(cmp.Or(query.Get(name), "0"), 10, 64)
	if err != nil || id < 0 {
		return 0, badRequest("%s %q: write a number, 1 or more.", name, query.Get(name))
	}
	return id, nil
}

func actFilter(query url.Values) (f machine.ActFilter, err error) {
	f.Actor = query.Get("actor")
	if f.Item, err = idIn(query, "item"); err == nil {
		f.Before, err = idIn(query, "before")
	}
	return f, err
}

func (c *Console) operations(r *http.Request) (*view, error) {
	p := &operationsPage{Query: r.URL.Query()}
	f, err := actFilter(p.Query)
	if err != nil {
		return nil, err
	}
	p.Query.Del("before")
	f.Limit = listLength + 1
	if p.Acts, err = machine.Acts(r.Context(), c.read, f); err != nil {
		return nil, err
	}
	if len(p.Acts) > listLength {
		p.Acts, p.Next = p.Acts[:listLength], p.Acts[listLength-1].ID
	}
	c.maskActs(r, p.Acts...)
	for _, a := range p.Acts {
		p.Asked, p.Done, p.Left = p.Asked+a.Asked, p.Done+a.Done, p.Left+a.Left
	}
	return &view{Data: p}, nil
}

func (p *operationsPage) Oldest() *machine.Act { return p.Acts[len(p.Acts)-1] }

func (c *Console) operationsFile(r *http.Request) (*view, error) {
	f, err := actFilter(r.URL.Query())
	return &view{Write: func(ctx context.Context, w io.Writer) error {
		acts, err := machine.Acts(ctx, c.act, f)
		if err != nil {
			return err
		}
		c.maskActs(r, acts...)
		return admin.ExportActs(w, path.Ext(r.URL.Path)[1:], acts)
	}}, err
}

// operationPage is what has come of one act.
type operationPage struct {
	*machine.Act
	Again   bool  // it was confirmed once more
	Running bool  // in this console
	Err     error // why it has ended there, unless a person stopped it
	Lapsed  bool  // it can't be taken up any more
	MayAct  bool
}

func (c *Console) operation(r *http.Request) (*view, error) {
	id, err := strconv.ParseInt(r.PathValue("n"), 10, 64)
	var found []*machine.Act
	if err == nil && id > 0 {
		if found, err = machine.Acts(r.Context(), c.read, machine.ActFilter{ID: id}); err != nil {
			return nil, err
		}
	}
	if len(found) == 0 {
		return nil, notFound("There is no operation %s.", r.PathValue("n"))
	}
	p := &operationPage{Act: found[0], Again: r.URL.Query().Has("again"), MayAct: userOf(r).MayAct()}
	v := &view{Title: fmt.Sprint("Operation ", id), Data: p}
	if p.FinishedAt == nil {
		if j := c.jobs.find("act " + p.Token); j != nil {
			if p.Running = j.running(); !p.Running && !errors.Is(j.err, context.Canceled) {
				p.Err = j.err
			}
		}
		switch preview, err := admin.Previewed(r.Context(), c.read, p.Token); {
		case errors.Is(err, machine.ErrNoPreview), errors.Is(err, machine.ErrAltered):
			p.Lapsed = true
		case err != nil:
			return nil, err
		default:
			p.Act, p.Lapsed = preview.Act, preview.Lapsed // the job may have ended after the first read
		}
	}
	c.maskActs(r, p.Act)
	if p.FinishedAt == nil || isLive(r) {
		v.Live, v.Busy = "main", p.Running
	}
	return v, nil
}

func (p *operationPage) Reached() int { return p.Done + p.Left }

var pastTense = map[string]string{
	"requeue": "requeued", "hold": "held back", "release": "released", "abandon": "abandoned", "recover": "recovered",
	"replace": "replaced", "missing": "taken as missing",
}

// Title says what was changed.
func (p *operationPage) Title() string {
	done := cmp.Or(pastTense[p.Action], "changed")
	switch {
	case p.Action == admin.Acknowledge.Name:
		return "The difference is acknowledged."
	case p.Action == admin.MoveAction:
		return "The lane has a new destination."
	case p.Acknowledgement != 0:
		return fmt.Sprintf("Acknowledgement %d is taken back.", p.Acknowledgement)
	case p.FinishedAt == nil:
		return fmt.Sprintf("%s of %s %s so far.", number(p.Done), plural(p.Asked, "item"), done)
	case p.Left > 0:
		return fmt.Sprintf("%s %s. %s had moved, and stayed untouched.", plural(p.Done, "item"), done, number(p.Left))
	}
	return plural(p.Done, "item") + " " + done + "."
}
