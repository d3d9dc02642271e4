package account

import (
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

func reserve(t *testing.T, db *pgtest.DB, model string, limit int) bool {
	t.Helper()
	ev := &payload.Event{Meter: "m", Customer: "cus_1", Dimensions: map[string]string{"model": model, "az": "ä<"}}
	ok, err := (&Combinations{DB: relaytest.Pool(t, db)}).Reserve(t.Context(), payload.Test, ev, limit)
	if err != nil {
		t.Error(err)
	}
	return ok
}

// Relays that reserve at once never exceed the limit, and agree about each combination.
func TestRelaysShareTheLimit(t *testing.T) {
	db := pgtest.Migrated(t)
	var granted [12]atomic.Int32
	var relays sync.WaitGroup
	for i := range 2 * len(granted) {
		relays.Go(func() {
			if reserve(t, db, fmt.Sprint(i/2), 5) {
				granted[i/2].Add(1)
			}
		})
	}
	relays.Wait()
	relaysOf := map[int32]int{}
	for i := range granted {
		relaysOf[granted[i].Load()]++
	}
	if relaysOf[2] != 5 || relaysOf[0] != 7 {
		t.Errorf("combinations by the number of relays that got them: %v", relaysOf)
	}
}

// The combinations of items that were sent before the table existed count too.
func TestEarlierItemsCount(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SELECT weir.enqueue('t', 'r', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'm', 'value', 1,
		'timestamp', extract(epoch FROM now())::bigint, 'dimensions', '{"model": "old", "az": "ä<"}'::jsonb))`)
	store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
	items, err := store.Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{1})
	if err != nil || len(items) != 1 {
		t.Fatalf("claim: %v, %v", items, err)
	}
	if _, err := store.Accept(t.Context(), []machine.Acceptance{{Ref: items[0].Ref()}}); err != nil {
		t.Fatal(err)
	}
	folder := os.DirFS("../../../../migrations/history")
	names, err := fs.Glob(folder, "*_combinations.sql")
	if err != nil || len(names) != 1 {
		t.Fatalf("found %v, %v", names, err)
	}
	migration, err := fs.ReadFile(folder, names[0])
	if err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `DROP TABLE weir.combinations;`+string(migration))
	if reserve(t, db, "new", 1) || !reserve(t, db, "old", 1) {
		t.Error("the only place isn't that of the earlier item")
	}
}
