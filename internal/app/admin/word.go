package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// word compares what a person says about uncertain items with the provider's records. The person decides all the same: they may
// have seen the event itself.
type word struct {
	proven map[int64]reconcile.Proven
	failed string // why there is no evidence at all

	against, unknown       int    // items
	whyAgainst, whyUnknown string // of the first
}

// wordTimeout limits the requests for a word: people also settle items while the provider is down.
const wordTimeout = 20 * time.Second

// hear reads what is known about the uncertain items of f, for a recovery on a person's word.
func (d *draft) hear(ctx context.Context, f inspect.Filter) (err error) {
	if d.risked, err = inspect.Risked(ctx, d.db); err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, wordTimeout)
	defer cancel()
	if d.word.proven, err = d.investigate(asking, f); err != nil {
		d.word.failed = sanitize.Detail(err.Error())
	}
	clear(d.Broken) // the answer says so
	return nil
}

// weigh returns a caution if the evidence contradicts moving the item to a state, else "".
func (w *word) weigh(r *machine.Record, to machine.State, provider string) string {
	var evidence Result
	evidence.follow(r, w.proven[r.ID])
	has := evidence.To == machine.Accepted
	switch {
	case evidence.To == machine.None:
		w.unknown, w.whyUnknown = w.unknown+1, cmp.Or(w.whyUnknown, w.failed, evidence.Why)
		return ""
	case has == (to == machine.Accepted):
		return ""
	}
	w.against, w.whyAgainst = w.against+1, cmp.Or(w.whyAgainst, evidence.Why)
	if has {
		return provider + "'s sum includes the item, so it is billed. If its usage is sent again, it may be billed twice."
	}
	return provider + "'s sum lacks the item. If you mark it as accepted, weir won't send it, and it stays unbilled."
}

func (w *word) answer(provider string) Answer {
	question := "Does " + provider + " agree?"
	switch {
	case w.against > 0:
		return Answer{question, fmt.Sprintf("No. Its sums contradict you for %s: %s.", units.Plural(w.against, "item"), w.whyAgainst), true}
	case w.unknown > 0:
		return Answer{question, fmt.Sprintf("Unknown for %s: %s.", units.Plural(w.unknown, "item"), w.whyUnknown), true}
	}
	return Answer{question, "Yes. Its sums show the same.", false}
}
