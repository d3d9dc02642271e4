package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// Preview finds out what an action would do, and stores that for Confirm. It changes no item.
func (db *Database) Preview(ctx context.Context, q Request) (*Preview, error) {
	q.MaxRequests = cmp.Or(q.MaxRequests, 1000)
	d := newDraft(db, q)
	fill := d.ofItems
	if q.Action == Acknowledge || q.Action == Missing {
		fill = d.ofHour
	}
	var err error
	if d.types, err = db.laneTypes(ctx); err != nil {
		return nil, err
	}
	if err := fill(ctx); err != nil {
		return nil, err
	}
	p := d.Preview
	kept := stored{p.abridged(), action.Digests(d.shown), rand.Text()}
	text, err := json.Marshal(kept)
	if err != nil {
		return nil, err
	}
	if p.Token, err = action.TokenOfJSON(text); err != nil {
		return nil, err
	}
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) (err error) {
		p.At, err = action.KeepPreview(ctx, tx, p.Token, kept, d.shown)
		return err
	})
	if err != nil {
		return nil, err
	}
	p.Until = p.At.Add(previewLife)
	return p, nil
}

// ofItems fills the preview of an action on items.
func (d *draft) ofItems(ctx context.Context) error {
	act := d.request.Action
	f, err := d.db.choose(ctx, act, d.request.Names, d.request.Filter)
	if err != nil {
		return err
	}
	var replay *replayDraft
	if act == Replay {
		if replay, err = d.db.beginReplay(purpose.Lanes(d.types), &f); err != nil {
			return err
		}
	}
	d.Selection = FilterWords(f)
	if err := d.flushHeld(ctx, f); err != nil {
		return err
	}
	if f, err = monitor.BoundByTime(ctx, d.db, f); err != nil {
		return err
	}
	var sure []int64
	if act == ConfirmInDoubt {
		if sure, err = d.doubted(ctx, &f); err != nil {
			return err
		}
	}
	if act == Retry {
		if f, err = d.retried(ctx, f); err != nil {
			return err
		}
	} else if slices.Contains(f.States, machine.Pending) {
		f.States = append(slices.Clone(f.States), machine.Leased) // these are listed with a problem
	}
	var proven map[int64]reconcile.Proven
	if act == Recover {
		if proven, err = d.investigate(ctx, f); err != nil {
			return err
		}
	}
	if d.onWord() {
		if err := d.hear(ctx, f); err != nil {
			return err
		}
	}
	var standing []control.TenantHold
	if act == Requeue {
		if standing, err = control.ReadHolds(ctx, d.db); err != nil {
			return err
		}
	}
	var rejected *rejections
	if act == Resend {
		if rejected, err = d.db.rejections(ctx, f, d.types, &Correction{}); err != nil {
			return err
		}
	}
	missing, err := d.db.find(ctx, f, func(r *machine.Record) {
		result := act.consider(r, d.types.fate(r.Exporter))
		switch {
		case result.Problem != "":
		case slices.Contains(sure, r.ID):
			result.Problem = "it isn't in doubt after a failover, so you can't confirm it by hand: weir confirms it by the " +
				"provider's sums"
		case act == Resend:
			result = d.resent(r, result, rejected)
		case act == Replay:
			if !replay.take(r) {
				return
			}
			result.Problem = replay.problem(r)
			d.originals = append(d.originals, originalOf(r))
		case act == Recover:
			result.follow(r, proven[r.ID])
		case slices.ContainsFunc(standing, func(h control.TenantHold) bool { return h.Covers(r) }):
			result.Problem = "its tenant is on hold. First end the hold with weir release --tenant " +
				sanitize.Argument(r.TenantKey) + ", which also sends the items that are quarantined as held"
		case act == Requeue:
			result.Problem = d.causes.check(ctx, r)
		}
		d.add(r, result)
	})
	if err != nil {
		return err
	}
	for _, id := range missing {
		d.Items = append(d.Items, Result{ID: id, Problem: noSuchItem})
	}
	if act == Resend {
		if d.Uncertain, err = d.db.uncertainMessages(ctx, f, d.types, d.Items); err != nil {
			return err
		}
	}
	d.sum()
	if d.OutOfOrder, err = d.db.outOfOrder(ctx, act, d.keyed); err != nil {
		return err
	}
	if err := d.standing(ctx, f); err != nil {
		return err
	}
	if err := d.noteWithoutItem(ctx, f); err != nil {
		return err
	}
	if act == Replay {
		if err := d.checkReplay(ctx, f, replay); err != nil {
			return err
		}
	}
	return d.check(ctx)
}
