package relay

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A relay dies between its call and its settle. The next one sends the items again, and a consumer with an inbox applies
// each once.
func TestDeathAfterTheCallHasOneEffect(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE effects (ref text)`)
	enqueue(t, db.Pool(), "", 2)
	p := newProvider()
	p.during = func(_ context.Context, items []machine.Item) {
		for _, it := range items {
			err := pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error {
				first, err := inbox.First(t.Context(), tx, "ledger", it.Identifier())
				if first {
					_, err = tx.Exec(t.Context(), `INSERT INTO effects VALUES ($1)`, it.SubjectRef)
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
	brief := machine.DefaultPolicy()
	brief.Lease = time.Microsecond
	claimed, err := machine.NewStore(db.Pool(), brief).Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "dead"}, 0, 10)
	if err != nil {
		t.Fatal(err)
	}
	p.Deliver(t.Context(), claimed)

	if got, err := build(t, db.URL(), p, nil).Pass(t.Context(), "stripe", 10); err != nil || got.Accepted != 2 {
		t.Fatalf("got %+v, %v", got, err)
	}
	var effects string
	err = db.Pool().QueryRow(t.Context(), `SELECT string_agg(ref, ' ' ORDER BY ref) FROM effects`).Scan(&effects)
	if sent := p.sentInOrder(); err != nil || len(sent) != 4 || effects != "1 2" {
		t.Errorf("sent %q, with the effects %q, %v", sent, effects, err)
	}
}
