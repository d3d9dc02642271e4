package cli

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The table is so large that its last comparison has used up the budget for the next hours.
func TestSurplusOfALargeTableReachesNoInvoice(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct{ slip, invoiced string }{
		"young rows are restored": {`CREATE TABLE backup AS TABLE requests; DELETE FROM requests; INSERT INTO requests TABLE backup`, "c[{3000}]"},
		"the unit changes":        {`ALTER TABLE requests ALTER tokens TYPE int USING tokens * 1000; INSERT INTO requests VALUES (0, 10000)`, "c[{3010}]"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			s.subscribe(0, "c", "classic", "tokens")
			s.db.Exec(t, `CREATE TABLE requests (id int PRIMARY KEY, tokens int, account text DEFAULT 'cus_c', at timestamptz DEFAULT now())`)
			configure(t, s.cli, `usage: {meters: {tokens: {every: 30s}}, tables: {requests: {tenant: account, at: at, meters: {tokens: {value: tokens}}}}}`)
			s.run("migrate", "up").wants(exitOK)
			s.db.Exec(t, `INSERT INTO requests SELECT generate_series(1, 300), 10`)
			s.work()
			s.db.Exec(t, `UPDATE weir.comparisons
			                 SET pages = 1000000, took = '1 min', began_at = began_at - interval '10 min', compared_at = compared_at - interval '10 min'`)

			s.db.Exec(t, tt.slip)
			s.work()
			s.invoiced(tt.invoiced)
		})
	}
}
