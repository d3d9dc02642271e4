package subscription

import "testing"

func TestTimeFilter(t *testing.T) {
	t.Parallel()
	w := subscribed(t)
	w.exec(`CREATE TABLE plans (name text, since timestamptz, now bool);
		CREATE VIEW "Current plans" AS SELECT * FROM plans WHERE since <= now()`)
	const all = `'{}'::jsonb AS payload FROM orders `
	for _, tt := range []struct{ view, want string }{
		{all + `WHERE created_at <= now() - interval '1 hour'`, "now()"},
		{all + `WHERE labels > 0 AND created_at::date = current_date`, "CURRENT_DATE"},
		{all + `WHERE extract(hour FROM clock_timestamp()) < 8`, "clock_timestamp()"},
		{all + `WHERE age(created_at) > '1 day'`, "age()"},
		{all + `WHERE EXISTS (SELECT FROM plans WHERE since < localtimestamp(0))`, "LOCALTIMESTAMP"},
		{all + `LEFT JOIN plans a ON true JOIN plans b ON b.since < now()`, "now()"},
		{all + `LEFT JOIN plans ON true WHERE created_at < now()`, "now()"},
		{all + `JOIN "Current plans" ON name = account`, "now()"},
		{`'{}'::jsonb AS payload FROM (WITH due AS (SELECT * FROM orders WHERE created_at < now()) TABLE due) o`, "now()"},
		{`CASE WHEN created_at < current_timestamp THEN '{}'::jsonb END AS payload FROM orders`, "CURRENT_TIMESTAMP"},

		{all, ""},
		{all + `WHERE created_at > '2020-01-01' AND account <> 'it''s now()'`, ""},
		{all + `JOIN plans ON now WHERE age(created_at, since) > '1 day'`, ""},
		{all + `LEFT JOIN plans ON since < now()`, ""},
		{all + `LEFT JOIN "Current plans" ON name = account`, ""},
		{`CASE WHEN labels > 0 THEN jsonb_build_object('at', now()) END AS payload FROM orders WHERE labels < 9`, ""},
		{`jsonb_build_object('late', CASE WHEN created_at < now() THEN true END) AS payload FROM orders`, ""},
		{`CASE WHEN created_at < now() THEN '{}'::jsonb ELSE '{"a": 1}' END AS payload FROM orders`, ""},
		{`jsonb_build_object('plan', (SELECT max(name) FROM plans WHERE since < now())) AS payload FROM orders`, ""},
	} {
		w.exec(mapping(`id AS key, ` + tt.view))
		if got, err := TimeFilter(t.Context(), w.relay, "orders"); err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v, want %q", tt.view, got, err, tt.want)
		}
	}
	if got, err := TimeFilter(t.Context(), w.relay, "missing"); err != nil || got != "" {
		t.Errorf("without a view: got %q, %v", got, err)
	}
}
