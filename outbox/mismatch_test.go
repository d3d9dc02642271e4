package outbox

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A changed payload under a known identifier would be dropped by the provider too.
func TestPayloadMismatch(t *testing.T) {
	for name, enqueue := range ways {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			first, err := enqueue(t, db, usage("usage:1"))
			if err != nil {
				t.Fatal(err)
			}
			changed := usage("usage:1")
			changed.Payload = paid("13")
			receipts, err := enqueue(t, db, usage("usage:2"), changed, usage("usage:3"))

			if !errors.Is(err, ErrPayloadMismatch) {
				t.Fatalf("want ErrPayloadMismatch, got %v", err)
			}
			var mismatch *PayloadMismatchError
			if !errors.As(err, &mismatch) || len(mismatch.Items) != 1 {
				t.Fatalf("want one item in a *PayloadMismatchError, got %v", err)
			}
			if want := (Mismatch{1, first[0].ID, "usage:1", first[0].Identifier}); mismatch.Items[0] != want {
				t.Errorf("want %v, got %v", want, mismatch.Items[0])
			}
			if !strings.Contains(err.Error(), "item 1 (usage:1, id ") {
				t.Errorf("the error must name the item: %v", err)
			}
			if len(receipts) != 3 || receipts[1].ID != first[0].ID || !receipts[1].Existing {
				t.Errorf("want all receipts, got %v", receipts)
			}
			// The transaction was usable: it has committed the two others.
			if n := one[int](t, db, `SELECT count(*) FROM weir.items`); n != 3 {
				t.Errorf("want 3 items, got %d", n)
			}
			if v := one[string](t, db, `SELECT payload->>'value' FROM weir.items WHERE subject_ref = 'usage:1'`); v != "12.5" {
				t.Errorf("the first payload must stand, got %s", v)
			}
		})
	}
}

func TestPayloadMismatchErrorIsShort(t *testing.T) {
	e := &PayloadMismatchError{make([]Mismatch, 1000)}
	if text := e.Error(); len(text) > 300 || !strings.Contains(text, "and 997 more") {
		t.Errorf("want a short error, got %s", text)
	}
}

func mustMismatch(t *testing.T, tx pgx.Tx, items ...Item) *PayloadMismatchError {
	t.Helper()
	_, err := Enqueue(t.Context(), tx, items...)
	var mismatch *PayloadMismatchError
	if !errors.As(err, &mismatch) || len(mismatch.Items) != 1 {
		t.Fatalf("want one mismatch, got %v", err)
	}
	return mismatch
}
