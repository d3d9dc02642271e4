package measure

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// SoakUsage is what only a soak of raw usage reports.
type SoakUsage struct {
	Provider  string  `json:"provider"`
	Every     float64 `json:"every_seconds"`
	Customers int     `json:"customers"`
	// Differing is the number of customers whose sum at the provider isn't what the producers have committed.
	Differing int `json:"differing_customers"`
	// Items is how many items the provider has got for the events, and ItemRate how many in a second.
	Items    int     `json:"items"`
	ItemRate float64 `json:"items_per_second"`
	Killed   bool    `json:"killed"`
	Outage   float64 `json:"outage_seconds"`
}

// soakUsage is the way from weir.usage to a provider. Event i has the value 1, and belongs to customer i % Customers.
type soakUsage struct {
	rig      *Rig
	options  SoakOptions
	provider usageProvider
	began    time.Time

	mu      sync.Mutex
	commits []usageCommit
}

// usageCommit is a producer's transaction, with the events in [from, to).
type usageCommit struct {
	from, to    int64
	transaction string
	at          time.Time // known after readCommitTimes
}

func customerName(number int) string { return "cus_" + strconv.Itoa(number) }

// The followed table has the columns of weir.usage that the producers fill.
const (
	requestsTable    = "public.weir_bench_requests"
	requestsTableSQL = `
CREATE TABLE ` + requestsTable + ` (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tenant_key text NOT NULL, meter text NOT NULL, value bigint NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
)`
	requestsSettings = "tables: {weir_bench_requests: {tenant: tenant_key, at: created_at, meters: {requests: {value: value}}}}"
)

func (r *Rig) openUsage(ctx context.Context, o SoakOptions) (soakWay, error) {
	if o.Followed {
		if _, err := r.Pool.Exec(ctx, requestsTableSQL); err != nil {
			return nil, fmt.Errorf("create the followed table: %w", err)
		}
	}
	return &soakUsage{rig: r, options: o, provider: r.serveUsageProvider(o), began: time.Now()}, nil
}

func (w *soakUsage) settings() RelaySettings {
	usage := fmt.Sprintf("meters: {requests: {lane: %s, every: %v}}", WeirLane, w.options.Every)
	if w.options.Followed {
		usage += ", " + requestsSettings
	}
	return RelaySettings{
		Lane:       w.provider.lane(),
		Usage:      "{" + usage + "}",
		reconciles: true,
	}
}

func (w *soakUsage) commit(ctx context.Context, from, to int64, _ time.Time) error {
	table := "weir.usage"
	if w.options.Followed {
		table = requestsTable
	}
	transaction, err := fetch.Value[string](ctx, w.rig.Pool, "insert usage", `
WITH inserted AS (
    INSERT INTO `+table+` (tenant_key, meter, value)
    SELECT 'cus_' || i % $3::bigint, 'requests', 1 FROM generate_series($1::bigint, $2::bigint - 1) i
)
SELECT pg_current_xact_id()::text`, from, to, w.options.Customers)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commits = append(w.commits, usageCommit{from: from, to: to, transaction: transaction})
	return nil
}

// faultPatience is how much longer the last usage may take after a kill or an outage. It covers a lease and a backoff.
const faultPatience = 5 * time.Minute

// finish flushes nothing, so the last events wait as long as the others. It also waits for items that the provider
// already has, since sending those again must bill nothing.
func (w *soakUsage) finish(ctx context.Context, events int) error {
	patience := w.options.Every + Patience
	if w.options.hasFaults() {
		patience += faultPatience
	}
	return AwaitOrGiveUp(ctx, patience, 500*time.Millisecond, func() (bool, error) {
		billed, err := w.provider.billed()
		if err != nil {
			return false, err
		}
		var sum int64
		for _, usage := range billed {
			sum += usage.quantity
		}
		settled, err := w.rig.settled(ctx)
		return sum >= int64(events) && settled, err
	})
}

func (w *soakUsage) judge(ctx context.Context, s *Soak, timed func(timedEvent)) error {
	if err := w.readCommitTimes(ctx); err != nil {
		return err
	}
	billed, err := w.provider.billed()
	if err != nil {
		return err
	}
	accepted, err := w.accepted(ctx)
	if err != nil {
		return err
	}
	s.Usage = &SoakUsage{
		Provider:  w.options.Provider,
		Every:     w.options.Every.Seconds(),
		Customers: w.options.Customers,
		Items:     len(billed),
		ItemRate:  Ratio(float64(len(billed)), max(w.options.Duration, arrivalSpan(billed)).Seconds()),
		Killed:    w.options.Kill,
		Outage:    w.options.Outage.Seconds(),
	}
	for _, excess := range excesses(w.commits, w.options.Customers, billed) {
		s.Usage.Differing++
		s.Lost += int(max(0, -excess))
		s.Twice += int(max(0, excess))
	}
	timeUsage(w.commits, w.options.Customers, billed, timed)
	var untilAccepted Histogram
	timeUsage(w.commits, w.options.Customers, accepted, func(event timedEvent) { untilAccepted.Add(event.took) })
	s.Accepted = untilAccepted.Summary()
	return nil
}

// readCommitTimes asks Postgres when the producers have committed, and sorts the commits by that.
func (w *soakUsage) readCommitTimes(ctx context.Context) error {
	transactions := make([]string, len(w.commits))
	for i, c := range w.commits {
		transactions[i] = c.transaction
	}
	times, err := fetch.Values[time.Time](ctx, w.rig.Pool, "read commit times", `
SELECT pg_xact_commit_timestamp(id::xid8::xid)
  FROM unnest($1::text[]) WITH ORDINALITY AS transactions (id, place)
 ORDER BY place`, transactions)
	if err != nil {
		return err
	}
	for i, at := range times {
		w.commits[i].at = at
	}
	slices.SortFunc(w.commits, func(a, b usageCommit) int { return a.at.Compare(b.at) })
	return nil
}

// accepted returns the items of this run for which weir has saved the provider's answer.
func (w *soakUsage) accepted(ctx context.Context) ([]receivedUsage, error) {
	rows := fetch.Rows(ctx, w.rig.Pool, "read the accepted items", `
SELECT o.payload ->> 'customer', (o.payload ->> 'value')::bigint, d.accepted_at
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id)
 WHERE d.exporter = $1
   AND d.accepted_at >= $2`, WeirLane, w.began)
	return fetch.Fields(rows, func(u *receivedUsage) []any { return []any{&u.customer, &u.quantity, &u.at} })
}

// excesses returns how much more was billed than committed, for each customer whose two sums differ.
func excesses(commits []usageCommit, customers int, billed []receivedUsage) map[string]int64 {
	committed := make([]int64, customers)
	for _, c := range commits {
		for event := c.from; event < c.to; event++ {
			committed[event%int64(customers)]++
		}
	}
	excess := map[string]int64{}
	for number, sum := range committed {
		excess[customerName(number)] = -sum
	}
	for _, usage := range billed {
		excess[usage.customer] += usage.quantity
	}
	maps.DeleteFunc(excess, func(_ string, difference int64) bool { return difference == 0 })
	return excess
}

// arrivalSpan returns the time from the first item to the last. Behind a rate limit, items still arrive after the load.
func arrivalSpan(received []receivedUsage) time.Duration {
	if len(received) == 0 {
		return 0
	}
	byTime := func(a, b receivedUsage) int { return a.at.Compare(b.at) }
	return slices.MaxFunc(received, byTime).at.Sub(slices.MinFunc(received, byTime).at)
}

// timeUsage calls timed for each event that was received. A sum doesn't say which events it contains, so a customer's
// nth event counts as received once that customer's items add up to n. The commits must be in the order of their times.
func timeUsage(commits []usageCommit, customers int, received []receivedUsage, timed func(timedEvent)) {
	byName := map[string][]receivedUsage{}
	for _, usage := range slices.SortedFunc(slices.Values(received), func(a, b receivedUsage) int { return a.at.Compare(b.at) }) {
		byName[usage.customer] = append(byName[usage.customer], usage)
	}
	queues := make([][]receivedUsage, customers)
	for number := range queues {
		queues[number] = byName[customerName(number)]
	}
	for _, c := range commits {
		for event := c.from; event < c.to; event++ {
			customer := event % int64(customers)
			queue := queues[customer]
			for len(queue) > 0 && queue[0].quantity <= 0 {
				queue = queue[1:]
			}
			queues[customer] = queue
			if len(queue) > 0 {
				queue[0].quantity--
				timed(timedEvent{at: c.at, took: queue[0].at.Sub(c.at)})
			}
		}
	}
}

func (u *SoakUsage) hasFaults() bool { return u.Killed || u.Outage > 0 }

func (u *SoakUsage) rows() [][]string {
	return [][]string{
		{"items at " + u.Provider, fmt.Sprint(u.Items), fmt.Sprintf("%.0f/s", u.ItemRate), fmt.Sprintf("with every: %gs", u.Every)},
		{"customers whose sums differ", fmt.Sprintf("%d of %d", u.Differing, u.Customers), "must be 0"},
	}
}
