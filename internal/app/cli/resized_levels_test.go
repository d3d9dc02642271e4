package cli

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A volume has 20 GB for an hour, and then 100 for two.
func TestLevelsWithOneTime(t *testing.T) {
	pgtest.Long(t)
	const record = `INSERT INTO weir.usage (tenant_key, meter, key, at, value, dimensions)
		SELECT 'cus_c', 'storage', 'volume', $1, v, jsonb_build_object('region', 'eu', 'step', v) FROM unnest($2::int[]) v`
	for name, c := range map[string]struct {
		meter        string
		transactions [][]int
	}{
		"a resize replaces the row":     {storageMeter, [][]int{{0, 100}}},
		"with dimensions":               {"storage: {aggregate: time_weighted, event: tokens, dimensions: [region]}", [][]int{{0, 100}}},
		"twice":                         {storageMeter, [][]int{{0, 100}, {0, 100}}},
		"a correction comes either way": {storageMeter, [][]int{{0, 900}, {100}, {500}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			s.meters(c.meter)
			s.subscribe(0, "c", "classic", "tokens")
			s.work()
			s.db.Exec(t, record, s.zero.Add(s.fullHour(1)), []int{20})
			for _, levels := range c.transactions {
				s.db.Exec(t, record, s.zero.Add(s.fullHour(2)), levels)
			}
			s.db.Exec(t, record, s.zero.Add(s.fullHour(4)), []int{300, 0}) // it is made and deleted at once
			s.work()
			s.invoiced("c[{220}]")
		})
	}
}
