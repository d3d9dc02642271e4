package monitor

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A customer that is inserted without its lane goes to the lane stripe. That must not go unnoticed if the lane has another name.
func TestInspectionFindsCustomersOfNoLane(t *testing.T) {
	db := pgtest.Migrated(t)
	c := &config.Config{Lanes: map[string]*config.Lane{"billing": {}, "hooks": {}}}
	c.Usage.Meters = map[string]count.Meter{"tokens": {Lane: "billing"}, "seats": {Lane: "billing"}}
	after := func(sql string) []problem.Case {
		db.Exec(t, sql)
		return Inspection{DB: relaytest.Pool(t, db), Settings: c}.MeterProblems(t.Context())
	}
	if f := after(`INSERT INTO weir.customers VALUES ('a', 'hooks', 'A'), ('b', 'stripe', 'B'), ('b', 'billing', 'B')`); len(f) != 0 {
		t.Errorf("got %+v", f)
	}
	if f := after(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('c', 'C')`); len(f) != 1 || !f[0].Fails() || !strings.Contains(f[0].Text, `"c"`) {
		t.Errorf("got %+v", f)
	}
}
