package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// handledSQL adds records whose ids are their ages in days.
const handledSQL = `
INSERT INTO weir.inbox (consumer, message_id, received_at)
SELECT consumer, age::text, now() - age * interval '1 day'
  FROM unnest(ARRAY['billing', 'mail']) consumer, unnest(ARRAY[39, 41]) age`

// inboxHolds returns an error unless the inbox has exactly these records.
func inboxHolds(t *testing.T, db *pgtest.DB, want string) error {
	var got string
	err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(consumer || ' ' || message_id, ', ' ORDER BY consumer, message_id) FROM weir.inbox`).Scan(&got)
	if err == nil && got != want {
		err = fmt.Errorf("the inbox has %s, want %s", got, want)
	}
	return err
}

// inboxPage returns the code of docs/relay/inbox.md, by its language.
func inboxPage(t *testing.T) map[string]string {
	code := map[string]string{}
	for _, b := range blocks(t, repository+"/docs/relay/inbox.md", "") {
		code[b.language] = b.text
	}
	return code
}

func TestInboxPrune(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("inbox", "status").wants(exitOK, "empty")
	db.Exec(t, handledSQL)
	for args, says := range map[string]string{
		"":                                     "no consumer is selected",
		"billing":                              "add --keep",
		"billing --keep 0s":                    "above zero",
		"billing --keep 23h":                   "apply it twice",
		"billing --keep 40d --yes":             "--token",
		reports.Consumer("eu") + " --keep 30d": "apply it twice",
	} {
		c.run(strings.Fields("inbox prune "+args)...).wants(exitUsage, says)
	}
	c.run("config", "check", "--config", saved(t.TempDir(), "weir.yaml", "inbox: {consumers: {a: {keep: 2d}}}\nlanes: {slow: {type: null, horizon: 3d}}")).
		wants(exitUsage, "inbox.consumers.a.keep", "handle it twice")
	messages := saved(t.TempDir(), "weir.yaml", "lanes: {hooks: {type: webhook, horizon: 7d, webhook: {url: 'https://example.com'}}}")
	c.run("inbox", "prune", "billing", "--keep", "2d", "--config", messages).wants(exitUsage, "apply it twice")

	token := tokenIn(c.run("inbox", "prune", "billing", "--keep", "40d").wants(exitOK, "Would remove 1 handled message of billing").stdout)
	db.Exec(t, `INSERT INTO weir.inbox (consumer, message_id, received_at) VALUES ('billing', 'old since', now() - interval '960 hours')`)
	c.run("inbox", "prune", "billing", "--keep", "30d", "--yes", "--token", token).wants(exitFailed, "nothing was done")
	c.run("inbox", "prune", "mail", "--keep", "40d", "--yes", "--token", token).wants(exitFailed, "nothing was done")
	c.run("inbox", "prune", "billing", "--keep", "40d", "--yes", "--token", token).wants(exitOK, "Removed 1 handled message of billing")
	if err := inboxHolds(t, db, "billing 39, billing old since, mail 39, mail 41"); err != nil {
		t.Error(err)
	}
}

func TestInboxPageCommands(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, handledSQL)
	s := newShell(t, c.env...)
	saved(s.dir, "weir.yaml", inboxPage(t)["yaml"])
	out := s.paste("set -e\n" + inboxPage(t)["sh"])
	if !regexp.MustCompile(`billing +2 .* 960h\nmail +2 .* –\n`).MatchString(out) {
		t.Errorf("want both consumers in\n%s", out)
	}
	if err := inboxHolds(t, db, "billing 39, mail 39, mail 41"); err != nil {
		t.Error(err)
	}
}

// The page's statement applies each message once, with a consumer's privileges.
func TestInboxPageStatement(t *testing.T) {
	t.Parallel()
	s := newSite(t, []string{
		`GRANT USAGE ON SCHEMA weir TO weir_relay;`, // newSite puts its own role there
		`GRANT EXECUTE ON FUNCTION weir.receive TO weir_relay;`,
	}, func(s *site) string { return s.db.Name() })
	s.db.Exec(t, `CREATE TABLE invoices AS SELECT 'in_1' AS id, 0 AS paid; GRANT ALL ON invoices TO PUBLIC`)
	for _, message := range []string{"a", "a", "b", "a"} {
		err := pgx.BeginFunc(t.Context(), s.db.Pool(), func(tx pgx.Tx) error {
			if _, err := tx.Exec(t.Context(), `SET LOCAL ROLE `+s.role); err != nil {
				return err
			}
			_, err := tx.Exec(t.Context(), inboxPage(t)["sql"], message, []byte("500"), 500, "in_1")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.db.Pool().Exec(t.Context(), inboxPage(t)["sql"], "a", []byte("600"), 600, "in_1"); err == nil || !strings.Contains(err.Error(), "WR001") {
		t.Errorf("other content: got %v", err)
	}
	var paid int
	if err := s.db.Pool().QueryRow(t.Context(), `SELECT paid FROM invoices`).Scan(&paid); err != nil || paid != 1000 {
		t.Errorf("paid %d, %v; want 1000", paid, err)
	}
}

// A relay prunes the consumers of its settings and no others, with the documented privileges.
func TestRelayPrunesTheInbox(t *testing.T) {
	t.Parallel()
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	settings := "lanes: {stripe: {type: null}}\nreplication: {enabled: false}\n" + inboxPage(t)["yaml"]
	s.env = override(s.env, []string{"WEIR_CONFIG=" + saved(t.TempDir(), "weir.yaml", settings)})
	s.db.Exec(t, handledSQL)
	s.start()
	pgtest.Eventually(t, time.Minute, func() error { return inboxHolds(t, s.db, "billing 39, mail 39, mail 41") })
	pgtest.Eventually(t, time.Minute, func() error {
		return s.db.Pool().QueryRow(t.Context(), `SELECT FROM weir.events WHERE kind = 'retention' AND text LIKE '%inbox%'`).Scan()
	})
	s.db.Exec(t, `REVOKE DELETE ON weir.inbox FROM `+s.role)
	s.run("doctor", "--offline").wants(exitFindings, "lacks weir.inbox DELETE")
}
