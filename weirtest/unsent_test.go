package weirtest_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

const shopSettings = `
lanes: {stripe: {}, orders: {type: webhook}}
usage: {meters: {tokens: {dimensions: [model], max_value: 1000}}}`

func messageFor(lane string) string {
	return `SELECT weir.enqueue('acme', 'order:1', 'test', payload => '{}', exporter => '` + lane + `')`
}

// usageRow enqueues 5 tokens, with some keys of the payload changed.
func usageRow(change string) string {
	return `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('acme', gen_random_uuid(), 'test',
	        jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '5', 'timestamp', now()) || '` + change + `');`
}

// rawUsage records tokens.
func rawUsage(value, dimensions string) string {
	return `INSERT INTO weir.usage (tenant_key, meter, value, dimensions) VALUES ('cus_1', 'tokens', ` + value + `, '` + dimensions + `');`
}

// No test here has an assertion. Each failure names what it is about.
func TestWhatIsNeverSentFailsTheTest(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	for name, tt := range map[string]struct {
		sql, names string
		noFile     bool
		then       func(*weirtest.Database)
	}{
		"a lane":                       {sql: messageFor("orders")},
		"a misspelt lane":              {sql: messageFor("ordres"), names: `"ordres"`},
		"an unknown lane":              {sql: messageFor("audit"), names: `"audit"`},
		"a lane of another relay":      {sql: messageFor("audit"), then: func(w *weirtest.Database) { w.SentElsewhere("audit") }},
		"a mistake on purpose":         {sql: messageFor("ordres"), then: func(w *weirtest.Database) { w.Unsent() }},
		"any lane without a file":      {sql: messageFor("audit"), noFile: true},
		"a misspelling without a file": {sql: messageFor("strpie"), noFile: true, names: `"strpie"`},
		"a message without its lane": {names: "order:1",
			sql: `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('acme', 'order:1', 'test', '{}')`},
		"a quarantined message": {names: "no_address",
			sql: `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, exporter, quarantine_reason, payload)
			      VALUES ('acme', 'order:1', 'test', 'orders', 'no_address', '{}')`},
		"a misspelt meter":           {sql: `SELECT weir.record_usage('cus_1', 'tokns')`, names: `"tokns"`},
		"a row's misspelt meter":     {sql: usageRow(`{"meter": "tokns"}`), names: `"tokns"`},
		"a row of another meter":     {sql: usageRow(`{"meter": "tokens_v2"}`)},
		"a misspelt dimension":       {sql: rawUsage("5", `{"modle": "large"}`), names: `"modle"`},
		"a row's misspelt dimension": {sql: usageRow(`{"dimensions": {"model_name": "large"}}`), names: `"model_name"`},
		"a dimension that is left out": {
			sql: rawUsage("5", `{}`) + rawUsage("5", `{"endpoint": "embed"}`) + usageRow(`{}`)},
		"an event above max_value": {sql: rawUsage("1001", `{}`), names: "1,001"},
		"a row above max_value":    {sql: usageRow(`{"value": "-1001"}`), names: "1,001"},
		"events at max_value":      {sql: rawUsage("1000", `{}`) + rawUsage("1000", `{}`) + usageRow(`{"value": "1000"}`)},
	} {
		f := &failing{}
		t.Run(name, func(t *testing.T) {
			f.TB = t
			file := configured(t, shopSettings)
			if tt.noFile {
				file = ""
			}
			w := weirtest.New(f, db.URL(), file)
			db.Exec(t, tt.sql)
			if tt.then != nil {
				tt.then(w)
			}
		})
		if want := min(len(tt.names), 1); f.failures != want || !strings.Contains(f.said, tt.names) {
			t.Errorf("%s: want %d failures that name %s, got:\n%s", name, want, tt.names, f.said)
		}
	}
}

func TestAMisspeltDimensionDoesNotFailTheNextTest(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	file := configured(t, shopSettings)
	w := weirtest.New(t, db.URL(), file)
	db.Exec(t, rawUsage("5", `{"modle": "large"}`))
	if got := w.Unsent(); len(got) != 1 {
		t.Errorf("got %q", got)
	}
	if got := weirtest.New(t, db.URL(), file).Unsent(); len(got) != 0 {
		t.Errorf("the next test got %q", got)
	}
}
