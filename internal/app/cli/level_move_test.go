package cli

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The tenant c renews tomorrow, 20 minutes after a full hour. Each provider would bill its level for a divided period.
func TestLastLevelMovesAtARenewal(t *testing.T) {
	pgtest.Long(t)
	r := newRedeployed(t)
	const settings = `
lanes:
  stripe: {stripe: {url: %[1]q, key: sk_test_admin}}
  other: {type: stripe, stripe: {url: %[1]q, key: sk_test_other, account: acct_other}}
usage: {meters: {disk: {aggregate: last, repeat: true}, tokens: {}}}`
	must(os.WriteFile(r.file, fmt.Appendf(nil, settings, r.url), 0o600))
	r.use(time.Hour, "c", "disk", 10)
	r.use(time.Hour, "c", "tokens", 10)
	r.work()
	renewal := time.Now().UTC().Truncate(time.Hour).Add(24*time.Hour + 20*time.Minute)
	r.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('cus_c', $1::timestamptz - interval '7 days'), ('cus_c', $1)`, renewal)
	hour := func(n time.Duration) string {
		return renewal.Truncate(time.Hour).Add(n * time.Hour).Format(time.RFC3339)
	}
	move := func(args ...string) []string {
		return append([]string{"usage", "cutover", "--reason", "a new provider", "--actor", "ann"}, args...)
	}

	early := move("disk", "--to", "other", "--at", hour(-1))
	advice := "--tenant cus_c --at " + hour(0)
	r.run(early...).wants(exitOK, "both providers", advice)
	r.yes(early...).wants(exitFailed, "both providers", advice)
	r.yes(move("disk", "--to", "other", "--at", hour(1))...).wants(exitFailed, "both providers")
	r.has("0", `SELECT count(*)::text FROM weir.cutovers`)

	r.yes(move("tokens", "--to", "other", "--at", hour(-1))...).wants(exitOK, "The cutover is made")
	r.yes(move("disk", "--to", "other", "--tenant", "cus_c", "--at", hour(0))...).wants(exitOK, "The cutover is made")
	r.yes(early...).wants(exitFailed, "both providers")
	r.yes(move("disk", "--to", "other", "--at", hour(1))...).wants(exitOK, "The cutover is made") // for all others
	r.yes(append(early, "--may-bill-twice")...).wants(exitOK, "The cutover is made")
}
