package outbox

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/jackc/pgx/v5/pgconn"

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
			if want := (Mismatch{1, first[0].ID, "usage:1", first[0].Identifier, "value"}); mismatch.Items[0] != want {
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

// Go and SQL name the same keys and give the same advice, which never bills an event twice.
func TestMismatchAdvice(t *testing.T) {
	db := pgtest.Migrated(t)
	if _, err := ways["pgx"](t, db, usage("usage:1")); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		changes      map[string]string
		keys, advice string
	}{
		{map[string]string{"timestamp": "2026-03-01T12:00:01Z"}, "timestamp", "own time instead of now()"},
		{map[string]string{"timestamp": "2026-03-01T12:00:01Z", "value": "13"}, "timestamp, value", "Keep the subject_ref"},
		{map[string]string{"value": "13"}, "value", "enqueue only the difference"},
		{map[string]string{"attempt": "2"}, "attempt", "the same payload as the first time"},
	} {
		payload := paid("12.5")
		maps.Copy(payload, tt.changes)
		_, err := db.Pool().Exec(t.Context(), `SELECT weir.enqueue('t_1', 'usage:1', 'test', payload => $1)`, payload)
		pg, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || !strings.HasSuffix(pg.Message, "differs in "+tt.keys) || !strings.Contains(pg.Hint, tt.advice) {
			t.Fatalf("%s: SQL gives %#v", tt.keys, err)
		}
		_, err = ways["pgx"](t, db, with(func(it *Item) { it.Payload = payload }))
		if err == nil || !strings.HasSuffix(err.Error(), "differs in "+tt.keys+". "+pg.Hint) {
			t.Errorf("%s: Go gives %v", tt.keys, err)
		}
	}
}
