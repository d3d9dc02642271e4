package items

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// confirm handles POST /previews/{token}. It answers when the act is done, or when the first of several batches is.
// A refusal has an address of its own too, so that Back and Reload send no form.
func (c *site) confirm(w http.ResponseWriter, r *http.Request) error {
	p, err := c.previewed(r)
	if err != nil {
		return err
	}
	user := web.UserOf(r)
	form := refusal{Reason: strings.Join(strings.Fields(r.PostForm.Get("reason")), " ")}
	refuse := func(status int) error {
		form.status = status
		c.Jobs.Keep(refusalName(r, p), form)
		c.Redirect(w, r, "/previews/"+p.Token, "refused", true)
		return nil
	}
	ticked := r.PostForm.Has("twice")
	if p.Act != nil {
		form.Reason, ticked = p.Act.Reason, true // it is taken up again
	}
	form.ReasonWrong, form.TickMissing = admin.CheckReason(form.Reason) != nil, p.Risky > 0 && !ticked
	switch {
	case p.Act != nil && p.Act.FinishedAt != nil:
		c.Redirect(w, r, fmt.Sprint("/operations/", p.Act.ID), "again", true)
		return nil
	case p.Lapsed:
		return refuse(http.StatusGone)
	case form.ReasonWrong || form.TickMissing:
		return refuse(http.StatusUnprocessableEntity)
	}

	web.Extend(w, 10*time.Minute)
	err = c.perform(r.Context(), p, admin.Confirmation{Token: p.Token, By: machine.Operator{Actor: user.Name, Reason: form.Reason}, MayBillTwice: ticked})
	if errors.As(err, &form.Changed) {
		return refuse(http.StatusConflict)
	}
	if err != nil {
		return web.NotDone("The action has failed. The page Record shows what it has done so far, and confirming it "+
			"again is safe.", err)
	}
	return c.toOperation(w, r)
}

// perform starts an act, and waits until there is a record of it to look at.
func (c *site) perform(ctx context.Context, p *admin.Preview, yes admin.Confirmation) error {
	long := make(chan struct{})
	isLong := sync.OnceFunc(func() { close(long) })
	yes.Progress = func(a *action.Act) {
		if a.FinishedAt == nil {
			isLong()
		}
	}
	j, err := c.Start("act "+p.Token, func(ctx context.Context, _ *web.Job) (any, error) {
		done, err := c.Act.Confirm(ctx, yes)
		if err == nil {
			err = c.Act.EndAtNewest(ctx, done)
		}
		if err == nil && done.Producers > 0 {
			c.Log.Warn("transactions that were open during an action may commit items that the action has missed",
				"action", p.Action, "operation", done.ID, "hint", "repeat the action when those transactions have ended")
		}
		if err != nil {
			c.Log.Warn("an action that was confirmed in the console has stopped before it finished",
				"action", p.Action, "user", yes.By.Actor, "error", err)
			return nil, err
		}
		c.Log.Info("acted in the console", "action", p.Action, "user", yes.By.Actor, "operation", done.ID, "done", done.Done, "left", done.Left)
		return nil, nil
	})
	if err != nil || p.Act != nil {
		return err
	}
	select {
	case <-j.Done:
		return j.Err
	case <-long:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stopAct handles POST /previews/{token}/stop. The batch in hand is done whole, or not at all.
func (c *site) stopAct(w http.ResponseWriter, r *http.Request) error {
	j := c.Jobs.Find("act " + r.PathValue("token"))
	if j == nil {
		return web.NotFound("This console isn't running that action, so it couldn't stop it. Go back, and reload the page.")
	}
	j.Stop()
	<-j.Done
	return c.toOperation(w, r)
}

// toOperation leads to what has come of the request's preview.
func (c *site) toOperation(w http.ResponseWriter, r *http.Request) error {
	p, err := c.previewed(r)
	switch {
	case err != nil:
		return err
	case p.Act == nil:
		c.Redirect(w, r, "/previews/"+p.Token)
	default:
		c.Redirect(w, r, fmt.Sprint("/operations/", p.Act.ID))
	}
	return nil
}
