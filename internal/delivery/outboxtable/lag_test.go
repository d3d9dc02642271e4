package outboxtable

import (
	"math"
	"slices"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// The table was last emptied an hour ago. Its row was created yesterday, and has a due time.
func TestTableLagBeginsWhenARowIsDue(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.events (id int PRIMARY KEY, payload jsonb, created_at timestamptz, send_at timestamptz)`)
	var settings Settings
	const entry = `events: {table: public.events, pending: send_at <= now(), order_by: id, order_key: id, after_move: delete,
                            items: {hooks: {mode: test}}}`
	if err := yaml.Unmarshal([]byte(entry), &settings); err != nil {
		t.Fatal(err)
	}
	if _, err := settings.Apply(t.Context(), db.Pool(), true); err != nil {
		t.Fatal(err)
	}
	pool := relaytest.Pool(t, db)
	for name, c := range map[string]struct {
		dueIn      string
		emptiedAgo map[string]float64
		held       bool
		minutes    float64
	}{
		"not due":                     {dueIn: "1 hour"},
		"due":                         {dueIn: "-20 minutes", minutes: 20},
		"backdated":                   {dueIn: "-1 day", minutes: 60},
		"the mover knows more":        {dueIn: "-1 day", emptiedAgo: map[string]float64{"events": 600}, minutes: 10},
		"the mover keeps up":          {dueIn: "-1 day", emptiedAgo: map[string]float64{"events": 1}},
		"held while others are moved": {dueIn: "-1 day", emptiedAgo: map[string]float64{"events": 1}, held: true, minutes: 30},
	} {
		db.Exec(t, `DELETE FROM public.events; DELETE FROM weir.held_rows;
		            UPDATE weir.outbox_tables SET emptied_at = now() - interval '1 hour'`)
		db.Exec(t, `INSERT INTO public.events VALUES (1, '{}', now() - interval '1 day', now() + $1::text::interval)`, c.dueIn)
		db.Exec(t, `INSERT INTO weir.held_rows (subscription, line, key, error, locked, since, retry_at)
		            SELECT 'events', 'order_key 1', '1', 'refused', false, now() - interval '30 minutes', now() WHERE $1`, c.held)
		lags, err := ReadTableLags(t.Context(), pool, time.Minute, c.emptiedAgo)
		right := len(lags) == 0
		if c.minutes > 0 {
			right = len(lags) == 1 && math.Floor(lags[0].Seconds/60) == c.minutes && slices.Equal(lags[0].Lanes, []string{"hooks"})
		}
		if err != nil || !right {
			t.Errorf("%s: got %+v, %v; want %v minutes", name, lags, err, c.minutes)
		}
	}
}
