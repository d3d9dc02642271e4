package console

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Two databases have an event with the id. The button refunds the one that it stands beside.
func TestEventIsRefundedInItsOwnDatabase(t *testing.T) {
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	s := siteOn(t, "", fmt.Sprintf("databases:\n  eu: {url: %q}\n  us: {url: %q}\n", eu.URL(), us.URL()), "http.console.redact=user")
	for db, value := range map[*pgtest.DB]int{eu: 250, us: 40} {
		db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
		db.Exec(t, `SELECT weir.record_usage('cus_' || $1::int, 'tokens', $1::int, 'req-1', dimensions => '{"user": "ann"}')`, value)
	}
	s.reader().get("/search?q=req-1").is(http.StatusOK).has("2 events match req-1").lacks("user=ann")
	found := s.get("/search?q=req-1").has("user=ann", "Preview: refund 250 tokens", "Preview: refund 40 tokens")
	found.find(`formaction="([^"]*/db/us/decisions\?from=event)"`)

	const of = "do=usage+correct&event=req-1&source="
	s.reader().post("/db/us/decisions", "of", of).has("takes 40 tokens off", "acting needs the role operate").lacks("user=ann")
	preview := s.post("/db/us/decisions", "of", of)
	token := preview.find(`name="token" value="([^"]+)"`)
	s.reader().post("/db/us/decisions", "of", of, "token", token, "reason", "a test").is(http.StatusForbidden)
	s.post("/db/us/decisions", "of", of, "token", token, "reason", "a test").has("Done.")
	s.post("/db/us/decisions", "of", of).has("There is nothing to do.", "refunded already")
	s.get("/event?q=req-1").has("Preview: refund 250 tokens", "A refund of 40 tokens").lacks("Preview: refund 40 tokens")
	s.get("/db/eu/event?q=req-2").is(http.StatusNotFound).has("weir finds no event req-2.")
}
