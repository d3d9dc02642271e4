package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A record that the brokers refuse for a while keeps its place in an ordered lane.
func TestRefusedRecordKeepsItsPlace(t *testing.T) {
	pgtest.Long(t)
	c := newFake(t)
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		return answerAll(r, kerr.InvalidRecord.Code), nil, true // once
	})
	l := startLanes(t, map[string]*Exporter{"events": connect(t, c.settings())})
	const insert = `
		INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, order_key, payload)
		VALUES ('events', 't', $1, 'live', '1', 'k', '{}')`
	l.db.Exec(t, insert, "paid")
	l.await(t, `SELECT EXISTS (SELECT FROM weir.deliveries WHERE last_error LIKE 'invalid_record%')`)
	l.db.Exec(t, insert, "shipped")
	l.awaitDrained(t)
	var inOrder bool
	err := l.db.Pool().QueryRow(t.Context(), `
		SELECT (paid.accepted_at <= shipped.accepted_at) IS TRUE
		  FROM weir.deliveries paid JOIN weir.deliveries shipped ON shipped.id > paid.id`).Scan(&inOrder)
	if err != nil || !inOrder {
		t.Errorf("the later record has overtaken the refused one: %v", err)
	}
}
