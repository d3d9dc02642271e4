package monitor

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Items that wait for their invoice are no problem, but verification that falls behind is.
func TestVerificationBehind(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
		INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads, invoices_next_at, invoices_progress)
		VALUES ('stripe', '', now(), 0, now(), '{"mode": "test"}');
		INSERT INTO weir.awaiting (exporter, mode, meter, customer, hour, oldest, items)
		VALUES ('stripe', 'test', 'm', 'c', now() - interval '50 days', now() - interval '50 days', '{1}');
		INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
		VALUES ('stripe', 'test', 'c', 'in_1', '', 'm', now(), now(), 'equal', '{}', '{}', 0)`)
	settings := &config.Config{Lanes: map[string]*config.Lane{"stripe": {Type: "stripe"}}}
	settings.Reconcile.Enabled = true
	for _, step := range []struct{ update, want string }{
		{update: `reconcilers SET invoices_problem = 'no permission'`, want: "sums_behind"},
		{update: `reconcilers SET invoices_at = now() - interval '2 days'`, want: "invoices_behind"},
		{update: `reconcilers SET invoices_at = now() - interval '1 hour'`},
		{update: `invoice_lines SET prove_at = now() - interval '2 days'`, want: "confirmation_behind"},
	} {
		db.Exec(t, `UPDATE weir.`+step.update)
		in := &Inspection{DB: db.Pool(), Settings: settings}
		got := ""
		for _, p := range in.run(t.Context(), []Check{{Of: "Verification", Run: checkVerification}}) {
			got += p.Case()
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.update, got, step.want)
		}
	}
}
