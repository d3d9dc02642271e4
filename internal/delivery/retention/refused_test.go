package retention

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// An item that can't be deleted keeps no other, and goes once it can.
func TestRefusedItemStaysAlone(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *Lane) (int64, error){
		"retention": func(t *testing.T, l *Lane) (int64, error) { return l.Remove(t.Context()) },
		"gc":        func(t *testing.T, l *Lane) (int64, error) { return l.Store.RemoveAll(t.Context(), l.Rule, page) },
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, items(page+100, "a", "confirmed", 50, 50))
			db.Exec(t, `CREATE TABLE notes (item bigint CONSTRAINT mine REFERENCES weir.deliveries INITIALLY DEFERRED); INSERT INTO notes VALUES (2)`)
			l := &Lane{Store: storeOn(t, db.URL()), Rule: purge.Retention{Lane: "a", Keep: keep}}
			n, err := remove(t, l)
			if n != page+99 || err == nil || !strings.Contains(err.Error(), "item 2: ") || !strings.Contains(err.Error(), `"mine"`) {
				t.Fatalf("want all but item 2 removed, and that named, got %d, %v", n, err)
			}
			db.Exec(t, `DELETE FROM notes`)
			if n, err := remove(t, l); n != 1 || err != nil {
				t.Errorf("want item 2 removed, got %d, %v", n, err)
			}
			if refused, err := stuckrows.Refused(t.Context(), relaytest.Pool(t, db)); len(refused) > 0 || err != nil {
				t.Errorf("weir doctor would still find %q, %v", refused, err)
			}
		})
	}
}
