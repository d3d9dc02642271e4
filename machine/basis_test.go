package machine

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A person's own words are no evidence, whatever they are. Only for rows of earlier releases does the reason decide.
func TestReasonIsNoBasis(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	ref := f.stand(Uncertain)
	by := Operator{Actor: "oncall", Reason: "not in the dashboard; evidence: a screenshot"}
	if err := f.Recover(t.Context(), ref, RecoverReject, by); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if got := recordOf(t, f.pool, ref.ID).RejectedOnWord; got != want {
			t.Errorf("rejected on a person's word: got %t, want %t", got, want)
		}
		f.force(`UPDATE weir.operations SET basis = NULL`)
	}
}

func recordOf(t *testing.T, db DB, id int64) Record {
	t.Helper()
	const item = ` FROM weir.deliveries d JOIN weir.outbox o USING (id) WHERE id = $1`
	rows := fetch.Rows(t.Context(), db, "read the item", fmt.Sprintf(RecordsSQL, "o.payload", item, "", 1), id)
	found, err := fetch.Collect(rows, pgx.RowToStructByName[Record])
	if err != nil || len(found) != 1 {
		t.Fatalf("found %d items: %v", len(found), err)
	}
	return found[0]
}
