package invoice

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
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
	if _, err := audit.NoteRound(t.Context(), db.Pool(), "invoices/stripe", true); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ update, want string }{
		{update: `reconcilers SET invoices_problem = 'no permission'`, want: "sums_behind"},
		{update: `audits SET at = now() - interval '2 days'`, want: "invoices_behind"}, // although they never were compared
		{update: `reconcilers SET invoices_at = now() - interval '2 days'`, want: "invoices_behind"},
		{update: `reconcilers SET invoices_at = now() - interval '1 hour'`},
		{update: `invoice_lines SET prove_at = now() - interval '2 days'`, want: "confirmation_behind"},
	} {
		db.Exec(t, `UPDATE weir.`+step.update)
		in := Inspector{DB: relaytest.Pool(t, db), Confirms: map[string]bool{"stripe": true}}
		in.Relays = func(context.Context) ([]Verifier, error) { return nil, nil }
		got := ""
		for _, p := range problem.Find(t.Context(), in.Sources()...) {
			got += p.Name()
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.update, got, step.want)
		}
	}
}

func TestAdviceNamesOneCause(t *testing.T) {
	stored := func(err error) string { return words(fmt.Errorf("list invoices: %w", err)) }
	refused := func(state string) string { return stored(&pgconn.PgError{Code: state}) }
	old := Verifier{Version: "1"}
	denied := Verifier{Errors: []string{refused("42501")}}
	cases := []struct{ fix, want string }{
		{fix: invoicesFix(words(nil)), want: "first comparison"},
		{fix: invoicesFix(stored(feeds.ErrBudget)), want: "read_allowance"},
		{fix: invoicesFix(refused("42501")), want: "migrate roles"},
		{fix: invoicesFix(stored(feeds.ErrPermission)), want: "permission"},
		{fix: invoicesFix(stored(reconcile.ErrDenied)), want: "permission"},
		{fix: invoicesFix(refused("57014")), want: "status page"},
		{fix: confirmationFix(nil), want: "start a relay"},
		{fix: confirmationFix([]Verifier{old, denied}), want: "migrate roles"},
		{fix: confirmationFix([]Verifier{old, {}}), want: "upgrade"},
		{fix: confirmationFix([]Verifier{old}), want: "backlog"},
	}
	for _, c := range cases {
		for _, other := range cases {
			if strings.Contains(c.fix, other.want) != (other.want == c.want) {
				t.Errorf("want only %q, got %q", c.want, c.fix)
			}
		}
	}
}
