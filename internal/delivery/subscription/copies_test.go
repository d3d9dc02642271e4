package subscription

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// A backup goes on by itself. A dump stops until the documented statements have run. Each row is one item in both.
func TestCopies(t *testing.T) {
	bin := pgtest.Majors(t, postgres.MinMajor)[0]
	server, other := pgtest.Cluster(t, postgres.Options{Binaries: bin}), pgtest.Cluster(t, postgres.Options{Binaries: bin})
	for _, s := range []*postgres.Cluster{server, other} {
		at(t, s.URL("postgres")).exec(`CREATE DATABASE app`)
	}
	if err := migrations.Up(t.Context(), server.URL("app")); err != nil {
		t.Fatal(err)
	}
	const busy = `DO $$ BEGIN FOR i IN 1..3000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`
	w := at(t, server.URL("app")).subscribe()
	w.exec(busy)
	w.exec(`INSERT INTO public.orders (account, labels, created_at) VALUES ('a', 1, now() - interval '9 days'), ('', 1, now() - interval '9 days')`)
	w.yields("2") // its item is gone, and 3 is held
	w.exec(order) // 4 is an item,
	w.cut()
	w.exec(order) // and 5 isn't yet

	restored, err := server.Restore(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = restored.Stop() })
	at(t, restored.URL("app")).yields("4 5")

	if lacks := pgtest.Dump(t, bin, server, other, "app"); lacks != "" {
		t.Skip("this machine lacks " + lacks)
	}
	w = at(t, other.URL("app"))
	w.exec(order + `UPDATE public.orders SET account = 'a' WHERE id = 3`)
	for range 3 { // also once this server has passed the ids of the original
		if _, err := Cut(t.Context(), w.relay, "orders"); !errors.Is(err, errCopied) || w.status().Problem != errCopied.Error() {
			t.Errorf("got %v, %+v", err, w.status())
		}
		w.exec(busy)
	}
	w.exec(w.documented("Copies")[0])
	w.yields("4 3 5 6")
}

// Rows that were restored without weir's tables would become items again when the server reaches their ids.
func TestRowsOfAnotherServer(t *testing.T) {
	w := subscribed(t)
	w.exec(`INSERT INTO public.orders (account, labels, weir_orders) VALUES ('a', 1, '999999999999')`)
	if _, err := Cut(t.Context(), w.relay, "orders"); !errors.Is(err, errCopied) {
		t.Errorf("got %v", err)
	}
}
