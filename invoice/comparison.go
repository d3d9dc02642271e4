package invoice

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// comparison is the lines that are compared together.
type comparison struct {
	*Config
	report *Report
	items  ledger.Selection
	budget *Budget

	tallies   []*tally
	tenants   map[string]map[string]bool // by customer, those whose raw usage went there
	forgotten time.Time                  // up to then, items may have been removed
	unread    error                      // why the provider couldn't tell the terms of some line
}

func (c *Config) comparison(lines []Result, b *Budget) *comparison {
	return &comparison{
		Config: c, report: &Report{Lines: lines}, items: ledger.OfCustomers(namesOf(lines)), budget: b,
		tenants: map[string]map[string]bool{},
	}
}

// without returns the tallies that don't meet a condition.
func (c *comparison) without(meets func(*tally) bool) []*tally {
	return slices.DeleteFunc(slices.Clone(c.tallies), meets)
}

// terms asks the provider about a line, unless it has answered before.
func (c *comparison) terms(ctx context.Context, t *tally) (Terms, error) {
	if t.facts.Terms != nil {
		return *t.facts.Terms, nil
	}
	terms, err := c.Provider.Terms(ctx, &t.Line, c.budget)
	c.unread = cmp.Or(c.unread, err)
	if err == nil {
		t.facts.Terms = &terms
	}
	return terms, err
}
