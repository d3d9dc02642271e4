package cli

import (
	"strings"
	"testing"
	"time"
)

// An empty queue is no all-clear while something else needs a person.
func TestEmptyQueuePointsToStatus(t *testing.T) {
	c, db, _ := withTables(t, `SELECT`, `usage: {meters: {tokens: {}}}`)
	db.Exec(t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('misspelt', 't', 'r', 'test', '1', jsonb_build_object('customer', 'c', 'meter', 'tokens', 'value', 1, 'timestamp', now()))`)
	t.Log(c.run("queue").wants(exitOK, "No item needs you. But something else needs you", "weir status").stdout)
}

func TestQueuePrintsTheCommandsThatItAdvises(t *testing.T) {
	c, db, _ := withTables(t, `SELECT`, `usage: {meters: {tokens: {}}}`)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		VALUES ('t', 'a', 'test', '1', 'no_timestamp', '{"customer": "c", "meter": "tokens", "value": 1}'),
		       ('t', 'b', 'live', '1', 'mode_mismatch',
		        jsonb_build_object('customer', 'c', 'meter', 'tokens', 'value', 1, 'timestamp', now()))`)
	const (
		timeless  = "replace --state quarantined --reason-code no_timestamp --payload"
		otherMode = "replace --state quarantined --reason-code mode_mismatch --mode"
	)
	said := c.run("queue").wants(exitOK, timeless+` '{"timestamp":"…"}'`, otherMode+" …", "mode_mismatch   # only after").stdout
	t.Log(said)
	if strings.Contains(said, "weir abandon") {
		t.Errorf("it offers to abandon the usage:\n%s", said)
	}
	c.run(append(strings.Fields(timeless), `{"timestamp":"`+time.Now().Format(time.RFC3339)+`"}`)...).wants(exitOK, "--token")
	c.run(append(strings.Fields(otherMode), "test")...).wants(exitOK, "--token")
}
