package replication

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// What doctor does beside a running relay leaves nothing.
func TestRehearse(t *testing.T) {
	pgtest.LongCore(t)
	r := setUp(t).start().streaming()
	got, err := Rehearse(t.Context(), r.config)
	if err != nil || got.Full || got.Waited || got.Source.SystemID == "" {
		t.Fatalf("%+v, %v", got, err)
	}
	end := r.openTransaction(`SELECT 1`)
	if got, err := Rehearse(t.Context(), r.config); err != nil || !got.Waited {
		t.Errorf("beside an open transaction: %+v, %v", got, err)
	}
	end()
	r.eventually(func() error {
		var slots int
		err := r.pool.QueryRow(t.Context(), `SELECT count(*) FROM pg_replication_slots WHERE database = current_database()`).Scan(&slots)
		if err == nil && slots != 1 {
			err = fmt.Errorf("%d slots", slots)
		}
		return err
	})
	r.exec(`DROP PUBLICATION weir`)
	if _, err := Rehearse(t.Context(), r.config); err == nil || !strings.Contains(err.Error(), "weir migrate up") {
		t.Errorf("without a publication: %v", err)
	}
}
