package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/internal/base/units"
)

// Consumer is a line of weir inbox status.
type Consumer struct {
	inbox.Consumer
	Keep string `json:"keep,omitempty"` // from the settings; "" if relays don't prune it
}

// Consumers returns the consumers that have records in weir.inbox.
func (db *Database) Consumers(ctx context.Context) ([]Consumer, error) {
	found, err := inbox.Consumers(ctx, db)
	all := make([]Consumer, len(found))
	for i, c := range found {
		all[i].Consumer = c
		if set, ok := db.Settings.Inbox.Consumers[c.Name]; ok {
			all[i].Keep = units.Duration(set.Keep)
		}
	}
	return all, err
}

// Pruning says which records of weir.inbox are old enough to be removed, or which were.
type Pruning struct {
	Consumers []Pruned `json:"consumers"`
	Performed bool     `json:"performed"`
	Token     string   `json:"token"`
}

// Pruned counts a consumer's records from before a time.
type Pruned struct {
	Handled
	Before time.Time `json:"before"`
}

// Prune counts the records of the consumers that are older than keep. With the token of such a count, it removes them.
// The settings stand in for no consumers, and for a keep of 0.
func (db *Database) Prune(ctx context.Context, consumers []string, keep time.Duration, token string) (*Pruning, error) {
	keeps, err := db.keeps(consumers, keep)
	if err != nil {
		return nil, err
	}
	at, err := db.previewedAt(ctx, token)
	if err != nil {
		return nil, err
	}
	// The token leaves out the counts: a relay may have removed some of these records since.
	p := &Pruning{Token: tokens.At(at, db.here("inbox prune"), keeps)}
	if p.Performed, err = tokens.Confirms(token, p.Token); err != nil {
		return nil, err
	}
	do := inbox.CountBefore
	if p.Performed {
		do = inbox.ForgetBefore
	}
	for _, name := range slices.Sorted(maps.Keys(keeps)) {
		before := at.Add(-keeps[name]).UTC()
		n, err := do(ctx, db, name, before)
		if err != nil {
			return nil, fmt.Errorf("prune: %w", err)
		}
		p.Consumers = append(p.Consumers, Pruned{Handled{name, n}, before})
	}
	return p, nil
}

// keeps returns how long the records of each consumer stay.
func (db *Database) keeps(consumers []string, keep time.Duration) (map[string]time.Duration, error) {
	set := db.Settings.Inbox.Consumers
	if len(consumers) == 0 {
		consumers = slices.Sorted(maps.Keys(set))
	}
	if len(consumers) == 0 {
		return nil, inputf("no consumer is selected: name one, or set inbox.consumers; weir inbox status lists them")
	}
	keeps := map[string]time.Duration{}
	for _, name := range consumers {
		keeps[name] = cmp.Or(keep, set[name].Keep)
		if keeps[name] == 0 {
			return nil, inputf("consumer %q is not in inbox.consumers: add --keep", name)
		}
		if repeats := db.Settings.Repeats(name); keeps[name] <= repeats {
			return nil, inputf("--keep %s: a message of %q may come again for %s, and would take effect twice: lengthen it",
				units.Duration(keep), name, units.Duration(repeats))
		}
	}
	return keeps, nil
}
