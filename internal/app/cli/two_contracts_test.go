package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// contracted is a site at Metronome whose customer acme has had a contract for three days.
type contracted struct {
	*metronomeSite
	customer string
	begins   time.Time
	older    string
}

func newContracted(t *testing.T, filter *metronome.UsageFilter) *contracted {
	t.Parallel()
	const settings = "usage: {meters: {tokens: {lane: billing, dimensions: [region], carry_forward: true, write_off_up_to: 50000}}}\n"
	c := &contracted{metronomeSite: onMetronome(t, settings, metronome.Summing("tokens"))}
	s := c.sandbox
	acme, _ := s.Customer("acme")
	c.customer = acme.ID
	c.begins = c.hour.AddDate(0, 0, -3)
	product := s.AddProduct(metronome.Product{Metric: s.Metrics()[0].ID})
	s.AddRate(metronome.Rate{Card: "list", Product: product, From: c.begins, Entitled: true, Price: 1})
	c.older = c.sign(c.begins, filter)
	c.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer, paying) VALUES ('t', 'billing', 'acme', true)`)
	return c
}

func (c *contracted) sign(from time.Time, filter *metronome.UsageFilter) string {
	schedule := metronome.Schedule{Frequency: "MONTHLY", Day: "CONTRACT_START"}
	return c.sandbox.AddContract(metronome.Contract{Customer: c.customer, Card: "list", From: from, Schedule: schedule, Filter: filter})
}

func (c *contracted) use(at time.Time, region string, value int) {
	c.db.Exec(c.t, `INSERT INTO weir.usage (tenant_key, meter, value, dimensions, at)
		VALUES ('t', 'tokens', $1, jsonb_build_object('region', $2::text), $3)`, value, region, at)
}

// work does what relays do within half an hour.
func (c *contracted) work() {
	c.t.Helper()
	for range 2 {
		c.db.Exec(c.t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/billing'`)
		c.db.Exec(c.t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
		c.db.Exec(c.t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
		c.run("run", "--once").wants(exitOK)
	}
}

// bills checks the quantities of all invoices so far, the older contract's first.
func (c *contracted) bills(older, newer int) {
	c.t.Helper()
	sums := map[bool]float64{}
	for _, in := range c.sandbox.Invoices(c.customer) {
		for _, line := range in.Items {
			sums[in.Contract == c.older] += *line.Quantity
		}
	}
	if sums[true] != float64(older) || sums[false] != float64(newer) {
		c.t.Fatalf("the contracts bill %v and %v, want %d and %d", sums[true], sums[false], older, newer)
	}
}

func TestSecondContractIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		fix          func(c *contracted, newer string, since time.Time) error
		older, newer int
	}{
		"the newer is archived": {
			fix:   func(c *contracted, newer string, _ time.Time) error { return c.sandbox.ArchiveContract(newer) },
			older: 1000,
		},
		"the older ends where the newer begins": {
			fix:   func(c *contracted, _ string, since time.Time) error { return c.sandbox.EndContract(c.older, since) },
			older: 400, newer: 600,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContracted(t, nil)
			since := c.hour.Add(-2 * time.Hour)
			newer := c.sign(since, nil)
			c.use(c.begins.Add(time.Hour), "eu", 400)
			c.use(c.hour, "eu", 600)
			c.work()
			c.bills(400, 0)
			c.run("doctor").wants(exitFindings, "acme has the contracts", "600 of tokens is held", "archive the newer contract, "+newer)

			must(tt.fix(c, newer, since))
			c.work()
			c.bills(tt.older, tt.newer)
			if out := c.run("doctor").stdout; strings.Contains(out, "pay twice") {
				t.Error(out)
			}
		})
	}
}

// A contract that is only ended keeps its draft for a day, and that would take the held usage too.
func TestHoldOutlastsTheDraftOfAnEndedContract(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		ended time.Duration // ago
		older int
	}{
		"its draft is open":        {ended: 4 * time.Hour},
		"its invoice is finalized": {ended: 26 * time.Hour, older: 600},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContracted(t, nil)
			c.sandbox.Advance(-48 * time.Hour)
			newer := c.sign(c.begins.Add(24*time.Hour), nil)
			c.sandbox.Advance(48 * time.Hour)
			c.use(c.begins.Add(30*time.Hour), "eu", 600)
			c.work()
			must(c.sandbox.EndContract(newer, time.Now().Add(-tt.ended).Truncate(time.Hour)))
			c.work()
			c.work()
			c.bills(tt.older, 0)
			c.run("doctor").wants(exitOK)
		})
	}
}

func TestContractsThatDivideTheUsageHoldNothing(t *testing.T) {
	pgtest.Long(t)
	only := func(region string) *metronome.UsageFilter {
		return &metronome.UsageFilter{Key: "region", Values: []string{region}}
	}
	for name, tt := range map[string]struct {
		filter       *metronome.UsageFilter // of the newer contract
		older, newer int
		doctor       int
	}{
		"another region":  {filter: only("us"), older: 60, newer: 30, doctor: exitOK},
		"the same region": {filter: only("eu"), doctor: exitFindings},
		"no filter":       {doctor: exitFindings},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContracted(t, only("eu"))
			c.sign(c.begins.Add(time.Hour), tt.filter)
			c.use(c.hour, "eu", 60)
			c.use(c.hour, "us", 30)
			c.work()
			c.bills(tt.older, tt.newer)
			c.run("doctor").wants(tt.doctor)
		})
	}
}

// Nobody acts until both invoices are finalized without the held usage.
func TestUsageThatTwoContractsHaveMissedIsCarriedOnce(t *testing.T) {
	pgtest.Long(t)
	c := newContracted(t, nil)
	must(c.sandbox.ArchiveContract(c.older))
	const earlier = 10 * 24 * time.Hour
	begins := c.hour.Add(-earlier)
	c.sandbox.Advance(-earlier)
	product := c.sandbox.AddProduct(metronome.Product{Metric: c.sandbox.Metrics()[0].ID})
	c.sandbox.AddRate(metronome.Rate{Card: "weekly", Product: product, From: begins, Entitled: true, Price: 1})
	weekly := metronome.Contract{Customer: c.customer, Card: "weekly", From: begins}
	weekly.Schedule = metronome.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}
	c.older = c.sandbox.AddContract(weekly)
	newer := c.sandbox.AddContract(weekly)
	c.sandbox.Advance(earlier)
	c.use(begins.Add(24*time.Hour), "eu", 600)
	c.work()
	c.bills(0, 0)

	must(c.sandbox.ArchiveContract(newer))
	c.work()
	c.work()
	c.bills(600, 0)
	c.run("doctor").wants(exitOK)
}
