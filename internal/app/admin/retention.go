package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/reports"
	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/retention"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/machine"
)

// Remove does what weir gc asks for: it removes the items that finished longer than r.Keep ago, and the old weir.inbox
// records of weir's own consumers. Without a token, it only counts them. With the token of such a
// count, it removes exactly these: because items finish all the time, the token contains the time of the count.
func (db *Database) Remove(ctx context.Context, r machine.Retention, token string) (out *Removal, err error) {
	if r.At, err = db.previewedAt(ctx, token); err != nil {
		return nil, err
	}
	store := machine.NewStore(db, db.Settings.Policy)
	out = &Removal{}
	if out.Detail, err = store.Removable(ctx, r, 0, math.MaxInt64); err != nil {
		return nil, err
	}
	// Without its record, a message would be handled again, and Stripe sends a report again for up to 30 days.
	before := r.At.Add(-max(r.Keep, config.LeastKeep))
	if out.Consumers, err = db.handled(ctx, before); err != nil {
		return nil, err
	}
	out.Token = tokens.At(r.At, db.here("gc"), r.Keep, r.Accepted, out.Detail, out.Consumers)
	if yes, err := tokens.Confirms(token, out.Token); err != nil {
		return nil, err
	} else if yes {
		return db.remove(ctx, store, r, before, out.Consumers)
	}
	out.Detail, out.Consumers = append([]machine.Removable{}, out.Detail...), append([]Handled{}, out.Consumers...)
	for _, found := range out.Detail {
		out.Items += found.Items
	}
	for _, h := range out.Consumers {
		out.Messages += h.Messages
	}
	return out, nil
}

// Removable calls show with the items that Remove would remove now, a page at a time, oldest first.
func (db *Database) Removable(ctx context.Context, r machine.Retention, show func([]*machine.Record) error) error {
	store := machine.NewStore(db, db.Settings.Policy)
	for after := int64(0); ; {
		page, err := store.RemovableRecords(ctx, r, after, pageSize)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := show(page); err != nil {
			return err
		}
		after = page[len(page)-1].ID
	}
}

// previewedAt returns the time in a token of tokens.At, or without a token, the database's time.
func (db *Database) previewedAt(ctx context.Context, token string) (time.Time, error) {
	if token == "" {
		return machine.Now(ctx, db)
	}
	at, err := tokens.Time(token)
	if err != nil {
		return at, InputError{err}
	}
	return at, nil
}

// Rule says which items of a lane relays remove, and how many are old enough.
type Rule struct {
	Lane   string `json:"lane"`
	Remove string `json:"remove"`
	Keep   string `json:"keep"`
	retention.Old
}

// Retention returns the rules of the lanes that remove items.
func (db *Database) Retention(ctx context.Context) ([]Rule, error) {
	rules := []Rule{}
	removals, _, err := db.Settings.RemovalsIn(ctx, db)
	if err != nil {
		return nil, err
	}
	for _, r := range removals {
		old, err := retention.Count(ctx, machine.NewStore(db, db.Settings.Policy), r, 0)
		if err != nil {
			return nil, err
		}
		rules = append(rules, Rule{r.Lane, db.Settings.Lanes[r.Lane].Remove, units.Duration(r.Keep), old})
	}
	return rules, nil
}

// removedSpan is the number of ids that one transaction covers.
const removedSpan = 5000

// Handled counts the records of a consumer in weir.inbox that are old enough to be removed.
type Handled struct {
	Consumer string `json:"consumer"`
	Messages int64  `json:"messages"`
}

// Removal says what is old enough to be removed, or what was.
type Removal struct {
	Consumers []Handled           `json:"consumers,omitzero"`
	Detail    []machine.Removable `json:"detail,omitzero"`
	Items     int64               `json:"items"`
	Messages  int64               `json:"messages"`
	Performed bool                `json:"performed"`
	Token     string              `json:"token,omitempty"`
}

// handled counts the old records of weir's own consumers.
func (db *Database) handled(ctx context.Context, before time.Time) (found []Handled, err error) {
	var consumers []string
	for name, lane := range db.Settings.Lanes {
		if provider.Of(lane.Type).Reports {
			consumers = append(consumers, reports.Consumer(name))
		}
	}
	slices.Sort(consumers)
	for _, name := range consumers {
		n, err := inbox.CountBefore(ctx, db, name, before)
		if pgerr.Missing(err) {
			return nil, nil // a role that handles no reports needs no right to read weir.inbox
		}
		if err != nil {
			return nil, err
		}
		if n > 0 {
			found = append(found, Handled{name, n})
		}
	}
	return found, nil
}

// remove removes them in short transactions.
func (db *Database) remove(ctx context.Context, store *machine.Store, r machine.Retention, before time.Time, old []Handled) (*Removal, error) {
	done := &Removal{Performed: true}
	var err error
	var refused machine.RowErrors
	if done.Items, err = store.RemoveAll(ctx, r, removedSpan); refused.Keep(err) != nil {
		return nil, fmt.Errorf("gc: stopped after removing %s: %w", units.Plural(int(done.Items), "item"), err)
	}
	for _, h := range old {
		n, err := inbox.ForgetBefore(ctx, db, h.Consumer, before)
		done.Messages += n
		if err != nil {
			return nil, fmt.Errorf("gc: stopped after removing %s: %w", units.Plural(int(done.Messages), "handled message"), err)
		}
	}
	if len(refused) > 0 {
		return nil, fmt.Errorf("gc: removed %s, but %w", units.Plural(int(done.Items), "item"), refused)
	}
	return done, nil
}
