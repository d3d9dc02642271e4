package cli

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// The table has no creation time, so only a person knows whether its rows were set back.
func TestRowThatMayHaveBeenSentNeedsConsent(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.db.Exec(t, `
CREATE TABLE public.calls (id serial PRIMARY KEY, payload jsonb, sent bool);
INSERT INTO public.calls (payload)
SELECT jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', value, 'timestamp', now())
  FROM unnest('{1,10,100}'::int[]) value`)
	configure(t, b.cli, `
subscriptions:
  calls:
    table: public.calls
    pending: sent IS NULL
    order_by: id
    after_move: set sent = true
    items:
      stripe: {mode: test, tenant_key: "'acme'"}
`)
	confirmMigration(b.cli, "Has your old relay stopped")
	b.run("run", "--once").wants(exitOK)
	b.db.Exec(t, `UPDATE public.calls SET sent = NULL`)
	b.run("run", "--once")
	var ids []string
	const waiting = `SELECT array_agg(id::text ORDER BY id) FROM weir.items WHERE state = 'quarantined'`
	if err := b.db.Pool().QueryRow(t.Context(), waiting).Scan(&ids); err != nil || len(ids) != 3 {
		t.Fatalf("want 3 quarantined items, got %v: %v", ids, err)
	}
	b.run("queue").wants(exitOK, "weir abandon --state quarantined --reason-code maybe_sent_before", "subscription's key", "created_at")
	b.run("show", ids[0]).wants(exitOK, "weir abandon "+ids[0], "may be billed already")

	const refused = "may be billed twice, so nothing was done"
	replace := []string{"replace", ids[1], "--payload", `{"value": 20}`, "--reason", "a new event"}
	b.run("requeue", ids[0]).wants(exitOK, "can't recognise it as a duplicate", "Add --may-bill-twice")
	b.confirm("a new event", "requeue", "--reason-code", "maybe_sent_before").wants(exitUsage, refused)
	b.confirm("a new event", "requeue", ids[0]).wants(exitUsage, refused)
	b.yes(replace...).wants(exitUsage, refused)
	for _, verb := range []string{"hold", "release", "retry", "replay", "replace", "recover"} {
		b.run(verb, ids[0]).wants(exitFindings, "quarantine")
	}
	b.run("run", "--once")
	bills(t, b.sandbox, "tokens 111")

	b.run("requeue", "--yes", "--token", b.token("requeue", ids[0]), "--reason", "a new event", "--may-bill-twice").wants(exitOK)
	b.yes(append(replace, "--may-bill-twice")...).wants(exitOK)
	b.confirm("set back", "abandon", "--state", "quarantined", "--reason-code", "maybe_sent_before").wants(exitOK)
	b.run("run", "--once").wants(exitOK)
	bills(t, b.sandbox, "tokens 132")
	b.run("queue").wants(exitOK, "No item needs you")
}
