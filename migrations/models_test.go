package migrations_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const modelPayload = `'{"customer": "cus_Q1", "meter": "tokens", "value": "5", "timestamp": "2026-03-01T14:00:00Z"}'`

// An ORM's statements work with a producer's privileges. A retry returns the same rows, and bills nothing.
func TestModelsInsertAsAProducer(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	app := asDocumented(t, db)["app"]
	statements := strings.Split(strings.ReplaceAll(page(t, "testdata/models.sql"), "PAYLOAD", modelPayload), "\n\n")[1:]
	for _, sql := range statements {
		var answers []string
		for range 2 {
			results, err := session(t, db, levels[0]).PgConn().Exec(t.Context(), `SET ROLE `+app+`;`+sql+`COMMIT`).ReadAll()
			if err != nil {
				t.Fatalf("%v:\n%s", err, sql)
			}
			answer := results[1].CommandTag.String()
			for _, row := range results[1].Rows {
				answer += fmt.Sprintf(" %s", row[0])
			}
			answers = append(answers, answer)
		}
		if answers[0] != answers[1] || answers[0] == "INSERT 0 0" {
			t.Errorf("got %q:\n%s", answers, sql)
		}
	}
	got := one[string](t, db, `
SELECT concat_ws(' ', string_agg(subject_ref, ' ' ORDER BY id), (SELECT sum(value) FROM weir.usage))
  FROM weir.items
 WHERE (state, subject_kind, exporter, destination_account, mapping_version) = ('pending', 'usage', 'stripe', '', '1')
   AND inserted_at > now() - interval '1 hour'`)
	if want := "s1 s2 s3 t2 t3 d2 d3 a2 a3 r1 p1 20"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}

// What fails for a producer in production fails for the owner in a test too, and neither sees a row.
func TestModelsAreTheSameForTheOwner(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	app := asDocumented(t, db)["app"]
	insert := func(column, value string) string {
		return `INSERT INTO weir.new_items (tenant_key, subject_ref, mode, payload, ` + column + `)
			OVERRIDING SYSTEM VALUE VALUES ('acme', 'r', 'test', ` + modelPayload + `, ` + value + `)`
	}
	db.Exec(t, insert("id", "NULL")+`; INSERT INTO weir.new_usage (tenant_key, meter) VALUES ('acme', 'tokens')`)
	for sql, code := range map[string]string{
		insert("id", "1"):                     "428C9",
		insert("identity", `'\x00'`):          "428C9",
		insert("due_at", "now()"):             "428C9",
		insert("row_created_at", "now()"):     "428C9",
		`UPDATE weir.new_usage SET value = 2`: "55000",
		`DELETE FROM weir.new_items`:          "55000",
	} {
		owner, producer := refusal(t, db, sql), as(t, db, app, sql)
		if owner == nil || producer == nil || owner.Code != code || producer.Code != code {
			t.Errorf("%s: want %s; the owner gets %v, and a producer %v", sql, code, owner, producer)
		}
	}
	if n := one[int](t, db, `SELECT (SELECT count(*) FROM weir.new_items) + (SELECT count(*) FROM weir.new_usage)`); n != 0 {
		t.Errorf("the views show %d rows", n)
	}
}
