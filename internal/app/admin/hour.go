package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// ofHour fills the preview of Acknowledge or Missing, for the only differing hour that the request selects. It fails if
// the action would.
func (d *draft) ofHour(ctx context.Context) error {
	q := d.request.Hour
	q.MaxRequests = cmp.Or(q.MaxRequests, d.request.MaxRequests)
	found, err := d.db.Compare(ctx, d.request.Lane, q, false)
	if err != nil {
		return err
	}
	for _, l := range found {
		for _, c := range l.Comparisons {
			if c.Status != reconcile.Differs && !(d.request.Action == Missing && c.Lacks()) {
				continue
			}
			if d.Hour != nil {
				return action.Inputf("weir's and the provider's sums differ in more than one hour: select one with --lane, " +
					"--customer, --meter, --from and --to")
			}
			d.Lane, d.Hour = l.Lane, &c
		}
	}
	h := d.Hour
	if h == nil {
		return errors.New("no hour differs from the provider's sums: there is nothing to acknowledge or reject")
	}
	if d.request.Action == Missing {
		err = d.ofMissing(ctx)
	} else {
		err = h.Acknowledgeable()
		d.Matched, d.Ready = 1, 1
		d.Checks = []Answer{
			{"What is billed?", fmt.Sprintf("Nothing changes at %s: the customer is billed for %s, which is %s more than weir has sent.", d.provider().Name, h.Found, h.Found.Sub(h.Expected)), false},
			{"What follows?", fmt.Sprintf("From now on, weir expects that sum. The next comparison confirms %s.", units.Plural(h.Items, "item")), false},
			{"Can it be undone?", "Yes, with weir reconcile --undo.", false},
			{"Can it bill twice?", "Only if you later record the extra usage in weir too, for example to restore rows that a " +
				"failover has lost. If you can still restore them, don't acknowledge the hour.", false},
		}
	}
	d.Selection, d.Fingerprint = Place(h.Key), h.Fingerprint(d.Action)
	return err
}

func (d *draft) ofMissing(ctx context.Context) error {
	f, err := d.db.choose(ctx, Missing, d.request.Names, inspect.Filter{})
	if err != nil {
		return err
	}
	if d.Dropped = f.IDs; d.Dropped == nil {
		return action.Inputf("--missing: give the ids of the items that %s lacks", d.provider().Name)
	}
	reconciler, err := d.db.Reconciler(d.db.Pool, d.Lane)
	if err != nil {
		return err
	}
	rest, err := reconciler.Rest(ctx, d.Hour, d.Dropped)
	if err != nil {
		return err
	}
	if _, err := d.db.find(ctx, f, func(r *machine.Record) { d.add(r, Missing.consider(r, Billed)) }); err != nil {
		return err
	}
	d.sum()
	provider := d.provider().Name
	const addsUp = "Does it add up?"
	switch h := d.Hour; {
	case h.Status == reconcile.Unclear:
		d.warn(addsUp, "Only if "+provider+" has counted none of these items. It gives no sum for the hour: "+h.Why)
	case !rest.IsZero():
		d.warn(addsUp, fmt.Sprintf("Not with these items alone: %s lacks %s more. Mark the hour's items in the other "+
			"databases as missing too.",
			provider, rest))
	default:
		yes := fmt.Sprintf("Yes. These items add up to exactly the %s that %s lacks.", h.Expected.Sub(h.Found), provider)
		d.Checks = []Answer{{Question: addsUp, Answer: yes}}
	}
	d.warn("Can it be undone?", "No, and nothing is sent. To bill the usage, run weir replace afterwards.")
	d.warn("Can it bill twice?", "Yes, if you send the usage again, and the first event was only delayed. "+
		"First get an error report from "+provider+", or an answer from its support.")
	return nil
}

// ChangedError is returned if an hour has changed since its preview. Nothing was done.
type ChangedError struct {
	Provider string
	Token    string
	Hour     *reconcile.Comparison // as it is now; nil if it has no usage
}

func (e *ChangedError) Error() string {
	if e.Hour == nil {
		return action.Changed(e.Token).Error()
	}
	return fmt.Sprintf("the hour has changed since this preview, so nothing was done: now weir has sent %s, and %s has %s: run the preview again", e.Hour.Expected, e.Provider, e.Hour.Found)
}

// decision asks the provider for the previewed hour again. It returns the step that performs the action, or that fails if the
// hour has changed.
func (db *Database) decision(ctx context.Context, p *Preview, by machine.Operator) (action.Step, error) {
	k := p.Hour.Key
	found, err := db.Compare(ctx, p.Lane, reconcile.Query{Meter: k.Meter, Customer: k.Customer, From: k.Hour, To: k.Hour.Add(time.Hour), MaxRequests: 2}, false)
	if err != nil {
		return nil, err
	}
	var now *reconcile.Comparison
	for _, c := range found[0].Comparisons {
		if c.Mode == k.Mode {
			now = &c
		}
	}
	return func(tx pgx.Tx, a *action.Act) error {
		if now == nil || now.Fingerprint(p.Action) != p.Fingerprint {
			return &ChangedError{db.Settings.Provider(p.Lane), p.Token, now}
		}
		reconciler, err := db.Reconciler(tx, p.Lane)
		if err != nil {
			return err
		}
		if p.Action == Missing.Name {
			a.Moved[machine.Rejected] = len(p.Dropped)
			return reconciler.RejectMissing(ctx, now, p.Dropped, by)
		}
		a.Acknowledgement, err = reconciler.Acknowledge(ctx, now, by)
		return err
	}, nil
}
