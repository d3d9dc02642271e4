package cli

import (
	"context"
	"encoding/json"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// block is one that a document shows as code.
type block struct{ language, text string }

// blocks are those of the document's section, or of all of it where heading is "".
func blocks(t *testing.T, path, heading string) (found []block) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	if heading != "" {
		_, rest, ok := strings.Cut(page, "\n"+heading+"\n")
		if !ok {
			t.Fatalf("%s has no %s", path, heading)
		}
		page, _, _ = strings.Cut(rest, "\n## ")
	}
	for _, m := range regexp.MustCompile("(?ms)^```([a-z]*)\n(.*?)^```$").FindAllStringSubmatch(page, -1) {
		found = append(found, block{m[1], m[2]})
	}
	return found
}

// libpqURL is the database's without what older psqls don't know.
func libpqURL(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	q := u.Query()
	q.Del("require_auth")
	u.RawQuery = q.Encode()
	return u.String()
}

// The configurations that docs/operate/configuration.md shows are read as they stand there, and its variables too.
func TestDocumentedConfiguration(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	secret := func(dir string) string {
		path := filepath.Join(dir, "stripe")
		if err := os.WriteFile(path, []byte("sk_test_weir\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, path := range []string{repository + "/docs/operate/configuration.md", repository + "/docs/destinations/stripe.md", repository + "/README.md"} {
		for _, b := range blocks(t, path, "") {
			if b.language == "sh" && path == repository+"/docs/operate/configuration.md" {
				db := pgtest.Migrated(t)
				s := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t), "WEIR_STRIPE_URL=http://127.0.0.1:1")
				s.serve(strings.NewReplacer("postgres://weir:…@db.internal/app", sanitize.Argument(db.URL()), "rk_live_…", "rk_test_weir", "weir run", "exec weir run").Replace(b.text))
			}
			if b.language != "yaml" {
				continue
			}
			s := newShell(t, "WEIR_STRIPE_KEY=", "WEIR_DATABASE_URL=postgres://localhost/app")
			text := regexp.MustCompile(`/run/secrets/stripe\w*`).ReplaceAllString(b.text, secret(s.dir))
			if !strings.Contains(text, "key_file") || strings.Contains(text, "stripe: {}") {
				s.env = append(s.env, "WEIR_STRIPE_KEY=sk_test_weir")
			}
			if err := os.WriteFile(filepath.Join(s.dir, "weir.yaml"), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			s.paste("weir config check")
			var settings []struct{ Origin string }
			if err := json.Unmarshal([]byte(s.paste("weir config show --json")), &settings); err != nil {
				t.Error(err)
			}
			if !strings.Contains(s.paste("weir config show"), "weir.yaml") {
				t.Errorf("%s: nothing comes from this file:\n%s", path, text)
			}
		}
	}
}

// The manual's INSERT means the same item in every session: whoever runs it again for the same time, from wherever, bills it once.
func TestDocumentedInsertIsOneItemInEverySession(t *testing.T) {
	t.Parallel()
	insert := blocks(t, repository+usageWaysIn, "## An outbox row")[0].text
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // nothing is to be kept
	for _, session := range []string{
		`TimeZone = 'UTC'`, `TimeZone = 'Asia/Kolkata'`, `TimeZone = 'America/St_Johns'`, `TimeZone = 'Pacific/Kiritimati'`,
		`DateStyle = 'German'`, `DateStyle = 'SQL, DMY'`, `DateStyle = 'Postgres, MDY'`, `IntervalStyle = 'sql_standard'`,
		`extra_float_digits = -15`, `lc_time = 'C'`, `lc_numeric = 'C'`, `bytea_output = 'escape'`,
	} {
		for _, sql := range []string{`SET LOCAL ` + session, insert} {
			if _, err := tx.Exec(t.Context(), sql); err != nil {
				t.Fatalf("%s: %v", session, err)
			}
		}
		var items int
		var state string
		if err := tx.QueryRow(t.Context(), `SELECT count(*), min(state) FROM weir.items`).Scan(&items, &state); err != nil || items != 1 || state != "pending" {
			t.Fatalf("%s: %d items, %s, %v; want one that is pending", session, items, state, err)
		}
	}
}

// dated returns an example of the manual with the present time as that of its event.
func dated(sql string) string {
	return strings.ReplaceAll(sql, "2026-03-01T14:00:00Z", time.Now().UTC().Format(time.RFC3339))
}

const usageWaysIn = "/docs/guide/2-ways-in.md"

// The README's statements and gauges are those of the guide, which TestRelayQuickStart and TestWaysInRecordUsage run.
// Package docs checks its Go, and TestDocumentedConfiguration its settings.
func TestREADMEQuotesTheGuide(t *testing.T) {
	page := textOf(repository+outboxQuickStart) + textOf(repository+usageWaysIn)
	for _, b := range blocks(t, repository+"/README.md", "") {
		if b.language != "sql" && b.language != "text" || strings.HasPrefix(b.text, "POST ") { // only the sandbox sees the request
			continue
		}
		for line := range strings.Lines(b.text) {
			if !strings.Contains(page, line) {
				t.Errorf("the guide lacks %q", line)
			}
		}
	}
}

// The INSERT of each way in works as it stands there.
func TestWaysInRecordUsage(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, tutorial(t)[0].text)
	for _, way := range []string{"## An outbox row", "## Raw usage", "## A followed table"} {
		db.Exec(t, blocks(t, repository+usageWaysIn, way)[0].text)
	}
	finds(t, db, `SELECT sum(value)::text FROM weir.usage WHERE meter = 'tokens'`, "1734")
	finds(t, db, `SELECT payload->>'value' FROM weir.items WHERE state = 'pending'`, "1734")
	finds(t, db, `SELECT (input_tokens + output_tokens)::text FROM requests`, "1734")
}
