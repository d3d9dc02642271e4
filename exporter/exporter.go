package exporter

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to one provider. The relay calls Deliver from several goroutines at once. An Exporter that has
// connections to close is an io.Closer; weir run closes it after the last call.
type Exporter interface {
	// Deliver sends items, at most Limits().Batch of them, and returns an outcome for each, in their order. There is no
	// error: what went wrong is part of each outcome.
	Deliver(ctx context.Context, items []machine.Item) []Outcome
	// Limits returns what the provider takes. The relay calls it once.
	Limits() Limits
}

// Keyed is an Exporter whose provider takes one call at a time for each key, such as a customer.
type Keyed interface {
	Exporter
	// Key returns the item's key: of two items with the same key, the second waits for the first. "" waits for none.
	Key(item *machine.Item) string
}

// Ordered is an Exporter that keeps order within a batch. In a lane with an order, its batches may have an item and,
// somewhere after it, the one that follows it (machine.Item.Follows). The second must arrive after the first, and never
// without it. If it isn't sent for that reason, its outcome is Behind().
//
// Other exporters, and Keyed ones, get an item only after the one that it follows was accepted.
type Ordered interface {
	Exporter
	// KeepsOrder gets the lane's exporter, and reports whether that is the receiver itself. So a type that embeds an
	// Ordered exporter, and has a Deliver of its own, doesn't inherit the promise.
	KeepsOrder(lane Exporter) bool
}

// Behind returns the outcome of an item that wasn't sent because the one that it follows wasn't accepted.
func Behind() Outcome {
	return Outcome{Kind: Retry, Health: NotCalled, Cost: machine.Unsent, Code: "handed_back",
		Detail: "not sent yet, because an earlier item with the same order_key wasn't accepted"}
}

// Scoped is an Exporter that can't send every item of its lane: its credentials are for one mode, or its mapping knows
// some versions. The relay leaves the others to relays on the same database that can send them.
type Scoped interface {
	Exporter
	// Scope returns which items it can send. It never changes. Raw usage for the lane is billed in its mode.
	Scope() machine.Scope
}

// Placed is an Exporter that knows where the usage goes. If relays on one database send a lane's usage to different
// places, only one of them sends.
type Placed interface {
	Exporter
	// Place returns what decides where the usage goes, such as url and account, by name and without secrets. It leaves
	// out what isn't known yet, what an item decides itself, and what only decides how the usage gets there. The relay
	// calls it repeatedly.
	Place() map[string]string
}

// Credentialed is a Placed exporter whose credentials decide the fact "account" of its place. While that can't be read,
// the lane sends live items only with credentials that have sent them before.
type Credentialed interface {
	Placed
	// Fingerprint returns a digest of the credentials, from which nobody can get them back.
	Fingerprint() string
}

// Billing is an Exporter whose provider bills what it receives, and ignores a repeated identifier only for some time. The
// relay doesn't send an item that is older than that, since another copy of the database may have sent it: see
// machine.Age. With Stripe's exporter, the provider's sums clear such items; otherwise a person does.
type Billing interface {
	Exporter
	// Remembers returns that time.
	Remembers() time.Duration
}

// Clocked is an Exporter that knows its provider's clock. Producers stamp usage by the database's clock; the provider
// judges and bills it by its own.
type Clocked interface {
	Exporter
	// Ahead returns by how much that clock is ahead of this machine's, to a few seconds. It isn't known before the
	// first response.
	Ahead() (ahead time.Duration, known bool)
}

// Coded is an Exporter that names the codes of its outcomes. Metrics count all other codes as "other", since a provider
// may invent any number of them.
type Coded interface {
	Exporter
	// Codes returns them. It may omit those of the form http_ and a status. The relay calls it once.
	Codes() []string
}

// Elastic is an Exporter whose Limits.Concurrency may be only where a lane begins.
type Elastic interface {
	Exporter
	// Stretches reports whether the lane may make more calls at once, if they are too slow to reach its rate otherwise.
	// It makes at most 1,024. The relay calls Stretches once.
	Stretches() bool
}

// Exclusive is an Exporter whose provider may limit an account, whoever calls. Then one of a database's relays sends at a
// time, with the whole Limits.Rate, and the others stand by. They take over only after Probed's check has passed.
type Exclusive interface {
	Exporter
	// Exclusive reports whether it does. The relay calls it once.
	Exclusive() bool
}

// Limits are what a provider takes.
type Limits struct {
	// Concurrency bounds the calls of Deliver in flight, but see Elastic. At least 1.
	Concurrency int
	// Initial is for a receiver that may be too small for Concurrency. The lane begins with so many calls at once, also
	// after an idle time, and adds more while responses are quick. It makes fewer if the receiver refuses some as full,
	// and probes with one call at a time. 0 is for a large provider, which gets Concurrency calls from the start.
	Initial int
	// Batch bounds the items of one call. At least 1.
	Batch int
	// Rate bounds the calls of Deliver a second. 0 means no bound.
	Rate float64
	// Timeout bounds one call of Deliver; the relay sets it as the context's deadline. The lease must be longer.
	Timeout time.Duration
	// Once says that the receiver would take a repeated item for a new one. An item whose lease has expired then becomes
	// uncertain without a call, and the lane claims no runs, since a crash would leave all their items uncertain.
	Once bool
}

// Kind is the transition that an outcome asks for.
type Kind uint8

// The kinds. The zero Kind is invalid, so that the relay notices an outcome that was left out.
const (
	Accepted    Kind = iota + 1 // the provider took the item
	Retry                       // send it again later
	Uncertain                   // the provider may have taken it, and a resend isn't safe
	Rejected                    // the provider refused it, and would again
	Quarantined                 // it must not be sent as it is
)

func (k Kind) String() string {
	switch k {
	case Accepted:
		return "accepted"
	case Retry:
		return "retry"
	case Uncertain:
		return "uncertain"
	case Rejected:
		return "rejected"
	case Quarantined:
		return "quarantined"
	}
	return "none"
}

// Health is what an outcome says about the provider rather than about the item. The lane's breaker and limit act on
// it.
type Health uint8

const (
	// Healthy: the provider works.
	Healthy Health = iota
	// Unreachable: there was no response, or one that reports the provider's own trouble. It counts towards the
	// breaker.
	Unreachable
	// RateLimited: the provider asks for fewer calls. The lane waits, or only the item's key.
	RateLimited
	// Unauthorized: the provider refuses the credentials. The lane pauses until they work, unless other items get
	// through. With the Cost Waived the refusal may be about the item, which then uses its attempts.
	Unauthorized
	// Blocked: something in front of the provider, such as a firewall, refused the call, probably for its content. The
	// item's key waits; the lane waits if that happens to dozens of keys and no call succeeds.
	Blocked
	// Busy: the provider works, but takes nothing for the item's key now. Only the item waits, or at a Billing
	// provider its key.
	Busy
	// NotCalled: the provider wasn't called, so the outcome says nothing about it.
	NotCalled
)

// Duplicate is the code of an accepted item that the provider already had.
const Duplicate = "duplicate"

// Outcome is what became of one item.
type Outcome struct {
	Kind   Kind
	Health Health
	// Ref is the provider's own name for the item. Only for Accepted.
	Ref string
	// Code names the cause in a word, such as "http_503" or the provider's own code. Accepted may have one too, such as
	// Duplicate, for metrics and logs.
	Code string
	// Detail explains the cause to a person, in one line without secrets. weir keeps up to 1,000 characters of it
	// with the attempt, and 200 in last_error.
	Detail string
	// After is the least delay before the next attempt; 0 means the policy's backoff. Only for Retry.
	After time.Duration
	// Wait says why the item waits, if that is on purpose and no failure. Only for Retry.
	Wait machine.Wait
	// Pause is how long the provider asked to wait, 0 if it didn't. Only with RateLimited.
	Pause time.Duration
	// All reports whether the provider asked for fewer calls in general, rather than perhaps for fewer for the item's
	// key. Only with RateLimited.
	All bool
	// Cost is what the attempt counts for. Only for Retry.
	Cost machine.Cost
	// Mendable reports that this attempt was refused, and that the same item may be taken once somebody has fixed the
	// destination or the lane's settings. A lane with an order tries such an item again: see InOrder.
	Mendable bool
}
