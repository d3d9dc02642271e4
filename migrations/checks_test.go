package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Postgres parses a CHECK constraint again for every statement, so the tables that each item passes have none.
func TestItemsPassNoCheckConstraints(t *testing.T) {
	db := pgtest.Migrated(t)
	found := one[string](t, db, `SELECT coalesce(string_agg(conname, ' '), '') FROM pg_constraint
		WHERE contype = 'c' AND conrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)`)
	if found != "" {
		t.Errorf("move %s into weir.check_item() or weir.check_delivery()", found)
	}
}

// The triggers raise the errors of the constraints that they replace, also in a session that acts as a replica.
func TestChecksRaiseWhatTheConstraintsDid(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	const replica = `SET LOCAL session_replication_role = replica;`
	statements := []string{
		outbox() + ";" + outbox("source = ''") + " ON CONFLICT DO NOTHING",
		outbox("order_key = ''", "tenant_key = ''"),
		outbox("mode = 'x'", "source = ''"),
	}
	for name, all := range violations {
		if strings.HasPrefix(name, "outbox_tables_") { // another table, which has kept its constraints
			continue
		}
		table, _, _ := strings.Cut(name, "_")
		if (table == "outbox" || table == "deliveries") && !strings.HasSuffix(name, "key") {
			statements = append(statements, all...)
		}
	}
	for _, set := range []string{
		`state = 'leased'`, `state = 'uncertain'`, `state = 'quarantined'`, `attempts = 1`, `confirmed_at = now()`,
		`next_attempt_at = 'infinity'`, `abandoned_by = 'a'`, `last_error = repeat('e', 301)`,
		`state = 'paid'`, `state = ''`,
	} {
		statements = append(statements, outbox()+`; UPDATE weir.deliveries SET from_state = state, `+set)
	}
	type said struct{ code, message, schema, table, constraint string }
	hear := func() (all []said) {
		for _, statement := range statements {
			for _, session := range []string{"", replica} {
				// A replica stages nothing, so the session becomes one before the last statement.
				last := strings.LastIndex(statement, ";") + 1
				if strings.Contains(statement, "ROLE") {
					last = 0
				}
				pg := refusal(t, db, statement[:last]+session+statement[last:])
				if pg == nil {
					t.Fatalf("nothing refuses %s%s", session, statement)
				}
				all = append(all, said{pg.Code, pg.Message, pg.SchemaName, pg.TableName, pg.ConstraintName})
			}
		}
		return all
	}
	got := hear()
	db = pgtest.AtVersion(t, 47)                              // the last with those constraints
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER vet`) // it would quarantine these empty payloads
	for i, want := range hear() {
		if got[i] != want {
			t.Errorf("%s:\n got %v\nwant %v", statements[i/2], got[i], want)
		}
	}
}

// A restore with --disable-triggers leaves the checks on for every ordinary session, so a relay needn't complain.
func TestChecksAfterARestore(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, tt := range []struct {
		verb     string
		optional bool
	}{{"ENABLE", true}, {"DISABLE", false}} {
		db.Exec(t, `ALTER TABLE weir.outbox `+tt.verb+` TRIGGER write_delivery`)
		lacks, err := migrations.Lacks(t.Context(), pgtest.Open(t, db.URL(), nil))
		optional := true
		for _, p := range lacks {
			optional = optional && p.Optional()
		}
		if err != nil || optional != tt.optional {
			t.Errorf("%s: it lacks %+v, %v", tt.verb, lacks, err)
		}
	}
}
