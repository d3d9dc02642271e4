package invoice_test

import (
	"strings"
	"testing"
	"time"
)

// A line with more waiting items than fit into memory confirms them in parts.
func TestLargeLineIsConfirmedInParts(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	for i, value := range []string{"1", "2", "3", "4", "5"} {
		r.send(value, time.Duration(i+1)*hour, time.Duration(i+1)*hour)
	}
	r.db.Exec(t, `SET LOCAL session_replication_role = replica; UPDATE weir.outbox SET inserted_at = inserted_at + id * interval '1 minute'`)
	k := r.keeper(fullKey, 0)
	k.LimitItems(2)
	var confirmedSoFar []string // after each part
	k.DB = watchedDB{DB: r.relay, before: func(sql string) {
		if strings.Contains(sql, "DELETE FROM weir.awaiting") {
			confirmedSoFar = append(confirmedSoFar, r.text(`SELECT sum(events)::text FROM weir.buckets`))
		}
	}}
	r.round(confirming(k))
	r.confirmed("1 2 3 4 5")
	if got := strings.Join(confirmedSoFar, " "); got != "2 4 5" {
		t.Errorf("items confirmed after each part: %s, want 2 4 5", got)
	}
	r.sumsAgree(k)
}

// A portion ends after each customer with many items, for new invoices and in a sweep.
func TestPortionEndsAfterManyItems(t *testing.T) {
	r := newKept(t)
	for range 3 {
		r.subscribe("tokens", plain, "")
		r.send("1", hour, hour)
		r.send("2", hour, hour)
	}
	for _, change := range []string{
		`SELECT`,
		`UPDATE weir.invoice_lines SET result = result || '{"why": "stale"}';
		 UPDATE weir.reconcilers SET invoices_progress = invoices_progress || '{"swept_at": "2000-01-01T00:00:00Z"}'`,
	} {
		r.db.Exec(t, change)
		r.due()
		k := r.keeper(fullKey, 0)
		k.LimitItems(2)
		var stored, most int // lines since the last save
		k.DB = watchedDB{DB: r.relay, before: func(sql string) {
			if storesLine(sql) {
				stored++
				most = max(most, stored)
			} else if strings.Contains(sql, "invoices_progress = $4") {
				stored = 0
			}
		}}
		r.round(k)
		if most != 3 {
			t.Errorf("after %s: %d lines in one portion, want the 3 of one customer", change, most)
		}
	}
}
