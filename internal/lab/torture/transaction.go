package torture

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/judge"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// Transaction is one transaction of a producer, as a seed plans it.
type Transaction struct {
	Pause    time.Duration // before it
	Items    []Item
	Undone   []Item        // enqueued after a savepoint, and rolled back to it
	Linger   time.Duration // between the last statement and the commit, so that ids commit late
	Rollback bool
	SQL      string // the documented statement that enqueues each item; "" for package outbox
	ViaTable bool   // the items that fit go through the plain outbox table
	Last     bool   // it comes after all faults
}

// flaw is what is wrong with an item.
type flaw string

const (
	sound     flaw = ""
	noValue   flaw = "invalid_value"    // the relay quarantines it
	wrongMode flaw = "mode_mismatch"    // likewise
	tooOld    flaw = "timestamp_window" // likewise
	staged    flaw = "attribution"      // the producer quarantines it
)

// Item is one item that a producer enqueues.
type Item struct {
	Ref      string
	Customer string
	Meter    string
	Value    int
	Key      string // order_key
	Source   string
	At       time.Time // of the usage
	Flaw     flaw
	Live     bool
	// NextVersion: it names a feature of the mapping version that a rolling deploy adds.
	NextVersion bool
}

// meters are the sandbox's meters.
var meters = []string{"api_requests", "storage_bytes"}

// customers have usage in each run, besides those of the large transaction and of the strikes.
const customers = 12

// burst is the number of items that a producer adds to one line at once.
const burst = 30

func (p *Plan) drawProducers(r *rand.Rand) [][]Transaction {
	made := 0
	item := func() Item {
		made++
		it := Item{
			Ref: fmt.Sprintf("%d/%d", p.Seed, made), Customer: fmt.Sprintf("cus_%d", r.IntN(customers)),
			Meter: meters[r.IntN(len(meters))], Value: 1 + r.IntN(1000), Key: fmt.Sprint(r.IntN(20)),
			Source: pick(r, "", "eu", "us", "asia"), At: p.At, Live: p.Live,
		}
		if r.IntN(40) == 0 {
			it.Flaw = pick(r, noValue, wrongMode, tooOld, staged)
		}
		return it
	}
	items := func(n int) (made []Item) {
		for range n {
			made = append(made, item())
		}
		return made
	}
	// Several producers enqueue these, some of them at the same moment.
	shared := items(10)
	producers := make([][]Transaction, 2+r.IntN(3))
	for i := range producers {
		for range 10 + r.IntN(20) {
			producers[i] = append(producers[i], drawTransaction(r, items, func() Item { return pick(r, shared...) }))
		}
	}
	if p.Order == machine.PerKey || p.Order == machine.PerSource {
		// Each producer has a burst in one line, which relays claim in runs. Its customers differ, and so their keys.
		for i, transactions := range producers {
			tx := &transactions[r.IntN(len(transactions))]
			for _, it := range items(burst) {
				it.Source, it.Key = "eu", fmt.Sprint(i)
				tx.Items = append(tx.Items, it)
			}
		}
	}
	if p.Bulk > 0 {
		large := items(p.Bulk)
		for i := range large {
			large[i].Customer = fmt.Sprintf("cus_bulk_%d", i%1000)
			large[i].Key, large[i].Source = "", ""
		}
		line := producers[0]
		line[r.IntN(len(line))].Items = large
	}
	return producers
}

// drawTransaction draws a transaction of new items. It may roll back, commit late, or enqueue a known item again.
func drawTransaction(r *rand.Rand, items func(n int) []Item, known func() Item) Transaction {
	tx := Transaction{Pause: upTo(r, 80*time.Millisecond), Items: items(1 + r.IntN(6)), ViaTable: true}
	switch r.IntN(12) {
	case 0:
		tx.Rollback = true
	case 1:
		tx.Undone = items(1 + r.IntN(3))
	case 2:
		tx.Linger = upTo(r, 500*time.Millisecond)
	case 3:
		tx.Items = append(tx.Items, known())
	}
	return tx
}

// outbox returns the item for package outbox.
func (it Item) outbox() outbox.Item {
	at := it.At
	o := outbox.Item{
		TenantKey: it.Customer, SubjectRef: it.Ref, Mode: mode(it.Live), MappingVersion: "1", OrderKey: it.Key, Source: it.Source,
	}
	value := fmt.Sprint(it.Value)
	switch it.Flaw {
	case noValue:
		value = "many"
	case wrongMode:
		o.Mode = mode(!it.Live)
	case tooOld:
		at = at.Add(-50 * 24 * time.Hour)
	case staged:
		o.QuarantineReason = string(staged)
	}
	fields := map[string]string{"customer": it.Customer, "meter": it.Meter, "value": value, "timestamp": at.UTC().Format(time.RFC3339)}
	if it.NextVersion {
		o.MappingVersion, fields["feature"] = "2", it.Meter
		delete(fields, "meter")
	}
	payload, err := json.Marshal(fields)
	if err != nil {
		panic(err) // strings only
	}
	o.Payload = json.RawMessage(payload)
	return o
}

func mode(live bool) string {
	if live {
		return "live"
	}
	return "test"
}

func (it Item) identifier() string { return outbox.Identifier(it.outbox()) }

// truth is what the producers know of their transactions. They repeat a commit whose response was lost, so in the end
// every outcome is known.
type truth struct {
	journal judge.Journal // each transaction, also in a plan with a blow, whose producers don't repeat them

	mu        sync.Mutex
	committed map[string]Item // by identifier
	undone    map[string]Item // rolled back, and not enqueued by anybody else
	removed   map[string]Item // committed, and then removed by force
}

func newTruth() *truth {
	return &truth{committed: map[string]Item{}, undone: map[string]Item{}, removed: map[string]Item{}}
}

// note records what was committed or rolled back.
func (t *truth) note(items []Item, outcome judge.Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, it := range items {
		switch outcome {
		case judge.Committed:
			t.committed[it.identifier()] = it
		case judge.RolledBack:
			t.undone[it.identifier()] = it
		}
	}
}

// requeued records that a person has sent a staged item.
func (t *truth) requeued(it Item) {
	t.mu.Lock()
	defer t.mu.Unlock()
	identifier := it.identifier()
	it.Flaw = sound
	t.committed[identifier] = it
}

// remove records that an item's intent was removed by force.
func (t *truth) remove(it Item) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.journal.Remove(it.Ref)
	delete(t.committed, it.identifier())
	delete(t.undone, it.identifier()) // a try before the one that committed
	t.removed[it.identifier()] = it
}

// of returns the committed item with an identifier.
func (t *truth) of(identifier string) (it Item, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	it, known = t.committed[identifier]
	return it, known
}

// size returns how many items were committed so far.
func (t *truth) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.committed)
}
