package attach

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// apply runs a plan as weir does.
func apply(t *testing.T, db *pgtest.DB, p *Plan, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(t.Context(), db.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context()) //nolint:errcheck // its work is done
	if err := Apply(t.Context(), conn, p, func(string) {}); err != nil {
		t.Fatalf("%v:\n%s", err, strings.Join(p.Steps, "\n"))
	}
}

// fresh returns connections on which no statement is prepared for columns that have changed since.
func fresh(t *testing.T, db *pgtest.DB) *connect.Pool { return pgtest.Open(t, db.URL(), nil) }

// cutAll counts a source until nothing is left, and then has the windows emit.
func cutAll(t *testing.T, db *pgtest.DB, source string) (rows int64) {
	t.Helper()
	for _, name := range []string{source, store.Own} {
		c := pass.Cutter{DB: relaytest.Pool(t, db), Source: name}
		for more := true; more; {
			done, err := c.Cut(t.Context())
			if err != nil && !errors.Is(err, store.ErrBusy) {
				t.Fatal(err)
			}
			rows += done.Rows
			more = err != nil || done.More
		}
	}
	return rows
}

// text returns the one text that a query finds.
func text(t *testing.T, db *pgtest.DB, sql string) (found string) {
	t.Helper()
	if err := db.Pool().QueryRow(t.Context(), sql).Scan(&found); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return found
}

const itemsSQL = `SELECT coalesce(string_agg(concat_ws(' ', tenant_key, regexp_replace(subject_ref, '/@[0-9a-f]{16}', ''), payload ->> 'value', payload ->> 'dimensions'), E'\n' ORDER BY id), '') FROM weir.outbox`

// Rows count from the moment on in which their table is attached, whenever their transaction began, and each of them
// once. They are billed as those of weir.usage are, and go on to be after the table is detached.
func TestAttach(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, dimensions) VALUES ('calls', 'sum', 'test', '0', '{model}')`)
	db.Exec(t, `CREATE SCHEMA "The App"`)
	db.Exec(t, `CREATE TABLE "The App"."Calls" (id bigserial, "accountId" int, tokens int, model text,
		created_at timestamp DEFAULT timezone('UTC', now()))`)
	const insert = `INSERT INTO "The App"."Calls" ("accountId", tokens, created_at, model) VALUES (7, $1, '2026-03-10 12:30', $2)`
	db.Exec(t, insert, 1000, "before")
	mapping := map[string]string{"tenant_key": "accountId", "value": "tokens * 2", "at": "created_at", "dimensions.model": "model"}
	if _, err := With(t.Context(), fresh(t, db), `"The App"."Calls"`, Options{Mapping: mapping}); err == nil || !strings.Contains(err.Error(), "can't name a source") {
		t.Errorf("want another name asked for, got %v", err)
	}
	plan, err := With(t.Context(), fresh(t, db), `"The App"."Calls"`, Options{Source: "calls", Mapping: mapping})
	apply(t, db, plan, err)
	if _, err := With(t.Context(), fresh(t, db), `"The App"."Calls"`, Options{Source: "again", Mapping: mapping}); err == nil || !strings.Contains(err.Error(), "would count twice") {
		t.Errorf("it can be attached twice: %v", err)
	}
	late, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := late.Exec(t.Context(), insert, 1, "late"); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, insert, 10, "x")
	if n := cutAll(t, db, "calls"); n != 1 {
		t.Errorf("want 1 row counted, got %d", n)
	}
	if err := late.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `UPDATE "The App"."Calls" SET id = -id`) // moves every row
	if n := cutAll(t, db, "calls"); n != 1 {
		t.Errorf("want the late row counted, got %d", n)
	}
	got := text(t, db, itemsSQL)
	for _, want := range []string{`7 calls/calls/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/`, ` 20 {"model": "x"}`, ` 2 {"model": "late"}`} {
		if !strings.Contains(got, want) {
			t.Errorf("want %s in the items, got\n%s", want, got)
		}
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 1 || audits[0].Drift() || audits[0].Rows != 2 || audits[0].ItemsValue != "22" {
		t.Errorf("audit: got %+v, %v", audits, err)
	}

	// A rest that isn't counted keeps the table attached.
	db.Exec(t, insert, 3, "x")
	plan, err = Detach(t.Context(), fresh(t, db), "calls", false)
	if err != nil || len(plan.Steps) != 2 {
		t.Fatalf("got %+v, %v", plan, err)
	}
	db.Exec(t, plan.Steps[0])
	db.Exec(t, insert, 4, "x")
	if _, err := db.Pool().Exec(t.Context(), plan.Steps[1], pgx.QueryExecModeSimpleProtocol); err == nil || !strings.Contains(err.Error(), "aren't counted yet") {
		t.Errorf("it can be detached with rows that aren't counted: %v", err)
	}
	if n := cutAll(t, db, "calls"); n != 1 {
		t.Errorf("want the last row counted, got %d", n)
	}
	plan, err = Detach(t.Context(), fresh(t, db), "calls", false)
	apply(t, db, plan, err)
	if n := text(t, db, `SELECT count(*)::text FROM pg_attribute WHERE attname = 'weir_xact' AND attrelid = '"The App"."Calls"'::regclass`); n != "0" {
		t.Error("the column is still there")
	}
	if _, err := With(t.Context(), fresh(t, db), `"The App"."Calls"`, Options{Source: "calls", Mapping: mapping}); err == nil || !strings.Contains(err.Error(), "another name") {
		t.Errorf("want its old name refused before anything is changed, got %v", err)
	}
	plan, err = With(t.Context(), fresh(t, db), `"The App"."Calls"`, Options{Source: "again", Mapping: mapping})
	apply(t, db, plan, err)
}

// A row that can't be counted is held, and keeps no other one from being counted.
func TestInvalidRowsAreHeld(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('m', 'sum', 'test', '0')`)
	db.Exec(t, `CREATE TABLE public.facts (tenant_key text, meter text, value double precision, at timestamptz, dimensions json, key text)`)
	plan, err := With(t.Context(), fresh(t, db), "public.facts", Options{})
	apply(t, db, plan, err)
	db.Exec(t, `INSERT INTO facts VALUES
		('t', 'm', 1.5, '2026-03-10T12:30:00Z', '{}', NULL), (NULL, 'm', 1, '2026-03-10T12:30:00Z', '{}', NULL), ('t', NULL, 1, '2026-03-10T12:30:00Z', '{}', NULL),
		('t', 'm', 'NaN', '2026-03-10T12:30:00Z', '{}', NULL), ('t', 'm', NULL, '2026-03-10T12:30:00Z', '{}', NULL), ('t', 'm', 1, 'infinity', '{}', NULL),
		('t', 'm', 1, NULL, '{}', NULL), ('t', 'm', 1, '2026-03-10T12:30:00Z', '[1]', NULL), (repeat('t', 3000), 'm', 1, '2026-03-10T12:30:00Z', '{}', NULL),
		('t', 'm', 1, '2026-03-10T12:30:00Z', '{}', repeat('k', 300))`)
	if n := cutAll(t, db, "facts"); n != 10 {
		t.Errorf("want 10 rows counted, got %d", n)
	}
	if got := text(t, db, itemsSQL); got != "t facts/m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1.5" {
		t.Errorf("got %s", got)
	}
	p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(p.Waiting) != 1 || p.Waiting[0].Held != "invalid" || p.Waiting[0].Source != "facts" {
		t.Errorf("want them held as invalid, got %+v, %v", p, err)
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 2 || audits[0].Rows != 9 || audits[0].Drift() || audits[1].Drift() {
		t.Errorf("audit: got %+v, %v", audits, err)
	}
	db.Exec(t, `DELETE FROM facts WHERE value = 1.5`)
	if audits, err = report.ReadAudit(t.Context(), relaytest.Pool(t, db)); err != nil || audits[1].Removed() != 1 || audits[1].Drift() {
		t.Errorf("audit: got %+v, %v", audits, err)
	}
	db.Exec(t, `UPDATE facts SET meter = 'm' WHERE tenant_key = 't'`)
	if audits, err = report.ReadAudit(t.Context(), relaytest.Pool(t, db)); err != nil || audits[0].Drift() == audits[1].Drift() && !audits[1].Drift() {
		t.Errorf("a changed row isn't noticed: got %+v, %v", audits, err)
	}
}

// A source that can't be read keeps no other one from being counted, and says why.
func TestBrokenSourceStopsNoOther(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.facts (tenant_key text, at timestamptz)`)
	plan, err := With(t.Context(), fresh(t, db), "public.facts", Options{})
	apply(t, db, plan, err)
	db.Exec(t, `DROP VIEW weir.source_facts`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm')`)
	c := &count.Counter{DB: relaytest.Pool(t, db), Interval: 10 * time.Millisecond}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()
	pgtest.Eventually(t, time.Minute, func() bool {
		s := c.Status()
		return s.Rows == 1 && strings.Contains(s.Error, "source_facts")
	})
	p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(p.Sources) != 2 || !strings.Contains(p.Sources[0].Problem, "the view is gone") {
		t.Errorf("got %+v, %v", p, err)
	}
}

// A partitioned table gets an index for each partition, without a lock on the whole. An attempt that failed is repaired.
func TestAttachPartitions(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.calls (tenant_key text, at timestamptz) PARTITION BY RANGE (at)`)
	db.Exec(t, `CREATE TABLE public.calls_old PARTITION OF calls FOR VALUES FROM (MINVALUE) TO ('2026-01-01Z')`)
	db.Exec(t, `CREATE TABLE public.calls_new PARTITION OF calls FOR VALUES FROM ('2026-01-01Z') TO (MAXVALUE) PARTITION BY LIST (tenant_key)`)
	db.Exec(t, `CREATE TABLE public.calls_rest PARTITION OF calls_new DEFAULT`)
	plan, err := With(t.Context(), fresh(t, db), "public.calls", Options{})
	if err != nil {
		t.Fatal(err)
	}
	apply(t, db, &Plan{Steps: plan.Steps[:4]}, nil)
	db.Exec(t, `UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'calls_old_weir_xact_idx'::regclass`)
	plan, err = With(t.Context(), fresh(t, db), "public.calls", Options{})
	apply(t, db, plan, err)
	if got := text(t, db, `SELECT string_agg(indexrelid::regclass::text, ' ' ORDER BY 1) FROM pg_index WHERE indisvalid AND indexrelid::regclass::text LIKE '%xact_idx' AND indrelid::regclass::text LIKE 'calls%'`); len(strings.Fields(got)) != 4 {
		t.Errorf("got the indexes %s", got)
	}
	db.Exec(t, `INSERT INTO calls VALUES ('a', '2025-03-10T12:30:00Z'), ('b', '2026-03-10T12:30:00Z')`)
	if n := cutAll(t, db, "calls"); n != 2 {
		t.Errorf("want 2 rows counted, got %d", n)
	}
}

// What can't be attached is refused with what to do instead.
func TestAttachRefuses(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.calls (account text, day date, amount text, at timestamptz, tags int)`)
	db.Exec(t, `CREATE VIEW public.v AS SELECT account AS tenant_key, at FROM calls`)
	for _, tt := range []struct {
		table   string
		mapping map[string]string
		want    string
	}{
		{"public.nothing", nil, "there is no table public.nothing: write it with its schema"},
		{"public.v", nil, "is a view without weir_xact"},
		{"public.calls", nil, "public.calls has no column tenant_key: say which column to use instead, as in --map tenant_key=NAME"},
		{"public.calls", map[string]string{"tenant_key": "account", "at": "day"}, "a timestamp is needed"},
		{"public.calls", map[string]string{"tenant_key": "account", "value": "amount"}, "a number is needed"},
		{"public.calls", map[string]string{"tenant_key": "account", "dimensions": "tags"}, "jsonb is needed"},
		{"public.calls", map[string]string{"tenant_key": "acount"}, `column "acount" does not exist`},
		{"public.calls", map[string]string{"tenant": "account"}, "tenant isn't a column of weir.usage"},
		{"public.calls", map[string]string{"tenant_key": "account", "dimensions": "'{}'::jsonb", "dimensions.x": "tags"}, "dimensions and dimensions.NAME"},
	} {
		if _, err := With(t.Context(), fresh(t, db), tt.table, Options{Mapping: tt.mapping}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %v: want %s, got %v", tt.table, tt.mapping, tt.want, err)
		}
	}
	if _, err := Detach(t.Context(), fresh(t, db), "usage; x", false); err == nil {
		t.Error("a name that isn't one is taken")
	}
}

// A row for which the view fails keeps only its own transaction waiting. That counts once when the row is corrected, though
// another relay still takes it for bad.
func TestFailingRowsWaitAlone(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('facts', 'sum', 'test')`)
	db.Exec(t, `CREATE TABLE public.facts (bytes text, tenant_key text DEFAULT 't', at timestamptz DEFAULT '2026-03-10Z')`)
	plan, err := With(t.Context(), fresh(t, db), "public.facts", Options{Mapping: map[string]string{"value": "numnode(bytes::tsquery) * bytes::bigint / 1e9"}})
	apply(t, db, plan, err)
	counts := func(c *pass.Cutter, total, failure string) {
		t.Helper()
		done, err := c.Cut(t.Context())
		p, unread := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
		audits, unaudited := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
		if err := errors.Join(err, unread, unaudited); err != nil {
			t.Fatal(err)
		}
		if audits[0].Total != total || audits[0].Drift() || !strings.Contains(done.Failure, failure) || (done.Failure == "") != (failure == "") || p.Sources[0].Problem != done.Failure {
			t.Errorf("want %s and %q, got %+v, %+v, %+v", total, failure, done, p, audits)
		}
	}
	for _, rows := range []string{"('1')", "('n/a'), ('2')", "('4')", "('a b')", "('8')"} {
		db.Exec(t, `INSERT INTO facts VALUES `+rows)
	}
	one, other := &pass.Cutter{DB: fresh(t, db), Source: "facts"}, &pass.Cutter{DB: fresh(t, db), Source: "facts"}
	counts(one, "0.000000013", `"n/a"), so no row of that transaction is counted (such transactions in all, 2)`)
	db.Exec(t, `INSERT INTO facts VALUES ('16')`)
	counts(one, "0.000000029", "in all, 2)")
	counts(one, "0.000000029", "in all, 2)")
	db.Exec(t, `UPDATE facts SET bytes = '32' WHERE bytes = 'n/a'`)
	counts(other, "0.000000063", "in all, 1)")
	db.Exec(t, `DELETE FROM facts WHERE bytes = 'a b'`)
	counts(one, "0.000000063", "")
	db.Exec(t, `INSERT INTO facts VALUES ('1')`)
	counts(other, "0.000000064", "")

	if _, err := db.Pool().Exec(t.Context(), `INSERT INTO facts (bytes, weir_xact) VALUES ('1', NULL)`); err == nil {
		t.Error("the table takes a row that no cut would find")
	}
}
