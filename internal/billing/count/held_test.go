package count

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Usage of a meter that nobody has configured is counted and kept, and billed once somebody has.
func TestStrays(t *testing.T) {
	db := pgtest.Migrated(t)
	c := cutter(t, db.URL())
	usage := `
		t m 2 2026-03-10T12:10:00Z {"zone":"a"} ada
		t m 3 2026-03-10T12:20:00Z {"zone":"a","x":1} bob
		t m -1 2026-03-10T12:15:00Z {"zone":"a"} ada`
	if got := emitted(t, db, c, usage); got != "" {
		t.Errorf("an unknown meter has emitted %s", got)
	}
	if got := emitted(t, db, c, usage); got != "" {
		t.Errorf("an unknown meter has emitted %s", got)
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 1 || audits[0].Drift() || audits[0].Counted != 6 || audits[0].Held == 0 {
		t.Errorf("want 6 rows held, got %+v, %v", audits, err)
	}
	db.Exec(t, `CREATE TABLE keep AS SELECT * FROM weir.strays`)
	const window = "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 "
	for aggregate, want := range map[string]string{
		"sum":    window + `8 {"zone": "a"} 2026-03-10T12:20:00Z`,
		"count":  window + `2 {"zone": "a"} 2026-03-10T12:20:00Z`,
		"last":   window + `3 2026-03-10T12:20:00Z`,
		"max":    `m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/1 3 {"zone": "a"} 2026-03-10T12:20:00Z`,
		"unique": `m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/1 2 {"zone": "a"} 2026-03-10T12:20:00Z`,
	} {
		db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every, dimensions, account) VALUES ('m', $1, 'test', '0', '1 hour', '{zone}', $1)`, aggregate)
		if got := emitted(t, db, c, ""); got != want {
			t.Errorf("%s: want\n%s\ngot\n%s", aggregate, want, got)
		}
		if n := text(t, db.Pool(), `SELECT count(*)::text FROM weir.strays`); n != "0" {
			t.Errorf("%s: %s strays are left", aggregate, n)
		}
		db.Exec(t, `DELETE FROM weir.meters`)
		db.Exec(t, `TRUNCATE weir.windows`)
		db.Exec(t, `INSERT INTO weir.strays SELECT * FROM keep`)
	}
}

// What keeps a window from emitting is named in it. Nothing is lost: it emits once the cause is gone.
func TestHeld(t *testing.T) {
	for _, tt := range []struct{ held, before, usage, fix, want string }{
		{
			"no_customer", `UPDATE weir.meters SET needs_customer = true`, "t api 1 2026-03-10T12:10:00Z",
			`INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'cus_1')`, "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z",
		},
		{
			"max_series", `UPDATE weir.meters SET max_series = 1, dimensions = '{n}'`, "t api 1 2026-03-10T12:10:00Z {\"n\":1}\n t api 1 2026-03-10T12:10:00Z",
			`UPDATE weir.meters SET max_series = 2`, "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z\n" +
				`api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 {"n": "1"} 2026-03-10T12:10:00Z`,
		},
		{
			"too_many_digits", ``, "t api 1000000000000000 2026-03-10T12:10:00Z",
			`INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'api', -1, '2026-03-10T12:10:00Z')`,
			"api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 999999999999999 2026-03-10T12:10:00Z",
		},
		{
			"tenant_key_invalid", ``, "a\u200bb api 1 2026-03-10T12:10:00Z", ``, "",
		},
		{
			"late_edge", ``, "t api 1 2026-03-10T12:10:00Z\n t api 1 2026-03-10T12:20:00Z",
			`DELETE FROM weir.edges`, "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 2 2026-03-10T12:20:00Z",
		},
		{
			"item_exists", `UPDATE weir.cursors SET database_name = ''; INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
				VALUES ('t', 'window', 'usage/api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1', 'test', '1', '{}')`, "t api 1 2026-03-10T12:10:00Z", ``, "",
		},
		{
			"no_meter", ``, "t api 1 2026-03-10T12:10:00Z", api, "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z\n" +
				"api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z", // of u too: it was a stray
		},
	} {
		t.Run(tt.held, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api)
			db.Exec(t, tt.before)
			c := cutter(t, db.URL())
			if tt.held == "late_edge" || tt.held == "no_meter" { // what counted them is changed before they are due
				db.Exec(t, `UPDATE weir.meters SET grace = '1 hour'`)
				insert(t, db, tt.usage)
				cutAll(t, c)
				if tt.usage = ""; tt.held == "no_meter" {
					db.Exec(t, `DELETE FROM weir.meters`)
				} else {
					db.Exec(t, noRows+`INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:15:00Z')`)
				}
			}
			if got := emitted(t, db, c, tt.usage+"\n u api 1 2026-03-10T12:10:00Z"); got != "" && got != "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z" {
				t.Errorf("it has emitted %s", got)
			}
			if got := text(t, db.Pool(), `SELECT string_agg(DISTINCT held, ' ') FROM weir.windows WHERE tenant_key <> 'u'`); got != tt.held {
				t.Errorf("want it held as %s, got %s", tt.held, got)
			}
			if tt.fix == "" {
				return
			}
			db.Exec(t, tt.fix)
			db.Exec(t, `DELETE FROM weir.windows WHERE tenant_key = 'u'`)
			if got := inOrder(emitted(t, db, c, "")); got != tt.want {
				t.Errorf("want\n%s\ngot\n%s", tt.want, got)
			}
			if n := text(t, db.Pool(), `SELECT count(held)::text FROM weir.windows`); n != "0" {
				t.Errorf("%s windows are still held", n)
			}
		})
	}
}

// A value with more digits than an item holds goes in several, and none is rounded away.
func TestDigits(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	const window = "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/"
	for _, step := range [][2]string{
		{"t api 123456789012345.123456789012345 2026-03-10T12:10:00Z", window + "1 123456789012345 2026-03-10T12:10:00Z\n" + window + "2 0.123456789012 2026-03-10T12:10:00Z"},
		{"t api 0.0000000000005 2026-03-10T12:10:00Z", ""},                                                 // with the 0.000000000000345 that were left, too little
		{"t api 0.000000000000155 2026-03-10T12:10:00Z", window + "3 0.000000000001 2026-03-10T12:10:00Z"}, // now it is enough
		{"t api -0.00000000000001 2026-03-10T12:10:00Z", ""},
	} {
		if got := emitted(t, db, c, step[0]); got != step[1] {
			t.Errorf("%s: want\n%s\ngot\n%s", step[0], step[1], got)
		}
	}
	if got := text(t, db.Pool(), `SELECT (total - emitted)::numeric::text FROM weir.windows`); got != "-0.000000000000010" {
		t.Errorf("want the rest in the window, got %s", got)
	}
}
