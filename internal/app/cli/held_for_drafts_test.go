package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestUsageThatIsHeldForDraftsNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters)
	d.subscribe(0, "twice", "flexible", "tokens")
	d.work()
	d.db.Exec(t, `
		UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{overlaps}', jsonb_build_array(jsonb_build_object(
		       'customer', 'cus_twice', 'holds', true, 'over', true, 'renewed', now(),
		       'doubled', jsonb_build_array(jsonb_build_object('meter', 'tokens', 'event', 'tokens', 'since', $1::timestamptz)))))::json
		 WHERE kind = 'periods/stripe'`, d.zero) // as after a renewal of two subscriptions, and the end of one
	d.enqueueTokens(time.Hour, "twice", 600)
	d.db.Exec(t, `SET LOCAL session_replication_role = replica; UPDATE weir.outbox SET inserted_at = now() - interval '20 minutes'`)
	d.relay()
	status := d.comesToSay("status", "holds back a customer's usage, because two subscriptions", "Nothing needs you")
	if strings.Contains(status, "Act now") || strings.Contains(status, "is behind") {
		t.Error(status)
	}
	d.has("", sentSQL)
}
