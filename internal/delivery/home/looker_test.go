package home

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// Of several relays that find the same change, one adopts it and the others find it done: what may have been
// sent elsewhere is counted from when somebody was seen last, and not from when the first of them wrote.
func TestOneAdopts(t *testing.T) {
	for kind, change := range map[Kind]string{
		Unrecorded: `DELETE FROM weir.home`,
		Template:   `UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', '1'), seen_at = now() - interval '2 days'`,
		Rewound:    `UPDATE weir.home SET seen_at = now() - interval '2 days'`,
	} {
		t.Run(string(kind), func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'r', 'test', '1', '{}')`)
			db.Exec(t, change)
			l := Looker{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Horizon: 23 * time.Hour}
			found, err := l.Look(t.Context())
			if err != nil || found.Kind != kind {
				t.Fatalf("want %s, got %s, %v", kind, found.Kind, err)
			}
			const relays = 8
			results := make(chan error, relays)
			var wg sync.WaitGroup
			for range relays {
				wg.Go(func() { results <- l.Adopt(t.Context(), found, machine.Operator{}) })
			}
			wg.Wait()
			adopted := 0
			for range relays {
				if err := <-results; err == nil {
					adopted++
				} else if !errors.Is(err, ErrMoved) {
					t.Error(err)
				}
			}
			if adopted != 1 {
				t.Errorf("%d relays adopted it, want one", adopted)
			}
			if found, err = l.Look(t.Context()); err != nil || found.Kind != Same {
				t.Errorf("want it to be home, got %s, %v", found.Kind, err)
			}
			var gaps int
			var long bool
			if err := db.Pool().QueryRow(t.Context(), `
SELECT (SELECT count(*) FROM unnest(gaps)), coalesce(upper(gaps) - lower(gaps) > interval '1 day', false) FROM weir.home`).Scan(&gaps, &long); err != nil {
				t.Fatal(err)
			}
			if got, want := fmt.Sprint(gaps, long), fmt.Sprint(1, kind != Unrecorded); got != want {
				t.Errorf("gaps, surely longer than a day: %s, want %s", got, want)
			}
		})
	}
}

// A server that was started while no relay was at work is an old copy of itself, unless producers went on
// all the time. Those that found the copy before the relays did, and were there when it was started again, don't make
// it the original.
func TestOldCopyHasAHole(t *testing.T) {
	const before, hole, after = `now() - interval '25 hours'`, `now() - interval '25 hours' * g / 200`, `pg_postmaster_start_time() - g * interval '1 second'`
	const seen, never = `seen_at = now() - interval '25 hours'`, `seen_at = NULL, since = now() - interval '25 hours'`
	for name, test := range map[string]struct {
		relay    string
		inserted []string
		kind     Kind
	}{
		"the original":                       {seen, []string{before, hole}, Same},
		"a copy":                             {seen, []string{before}, Rewound},
		"a copy that producers found first":  {seen, []string{before, after}, Rewound},
		"a copy of an empty table":           {seen, nil, Rewound},
		"the original, before its relay":     {never, []string{before, hole}, Same},
		"a new installation":                 {never, nil, Same},
		"a copy from before the first relay": {never, []string{before, after}, Rewound},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `UPDATE weir.home SET `+test.relay)
			for i, at := range test.inserted {
				db.Exec(t, fmt.Sprintf(`
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) SELECT 't', '%d:' || g, 'test', '1', '{}' FROM generate_series(200, 1, -1) g`, i))
				db.Exec(t, fmt.Sprintf(`
SET session_replication_role = replica; UPDATE weir.outbox SET inserted_at = %s FROM (SELECT g FROM generate_series(1, 200) g) s
 WHERE subject_ref = '%d:' || g; RESET session_replication_role`, at, i))
			}
			l := Looker{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Horizon: 23 * time.Hour}
			if found, err := l.Look(t.Context()); err != nil || found.Kind != test.kind {
				t.Errorf("want %s, got %s, %v", test.kind, found.Kind, err)
			}
		})
	}
}

// A relay that was here notices that the database has forgotten it, though nothing else differs.
func TestRolledBackUnderneath(t *testing.T) {
	db := pgtest.Migrated(t)
	l := Looker{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Horizon: 23 * time.Hour}
	found, err := l.Look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if l.Attended, err = l.Attend(t.Context(), found.Record.Home()); err != nil {
		t.Fatal(err)
	}
	if found, err = l.Look(t.Context()); err != nil || found.Kind != Same {
		t.Errorf("want home, got %s, %v", found.Kind, err)
	}
	db.Exec(t, `UPDATE weir.home SET seen_at = seen_at - interval '1 minute'`)
	if found, err = l.Look(t.Context()); err != nil || found.Kind != Rewound {
		t.Errorf("want %s, got %s, %v", Rewound, found.Kind, err)
	}
}
