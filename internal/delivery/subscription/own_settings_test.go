package subscription

import (
	"bytes"
	"errors"
	"testing"
)

const newerPayload = `, "payload": "payload || '{}' -- newer"`

// lacksNewerPayload is the comparison of a relay whose settings have newerPayload.
func lacksNewerPayload(applied []byte) ([]string, error) {
	if bytes.Contains(applied, []byte("newer")) {
		return nil, nil
	}
	return []string{"items.events"}, nil
}

func TestMoverWaitsUntilItsSettingsWereApplied(t *testing.T) {
	w := outbox(t)
	w.mover.WaitForSettings(lacksNewerPayload)
	w.exec(`SELECT emit('a', 1)`)
	err := w.mover.Drain(t.Context())
	if _, waits := errors.AsType[*UnappliedError](err); !waits || w.mover.Unapplied() == nil {
		t.Fatalf("want the mover to wait, got %v", err)
	}
	w.has(`SELECT status FROM event_outbox`, "pending")

	w.configure("", newerPayload)
	w.sends("1")
	w.configure("", `, "payload": "payload -- the next release"`)
	w.exec(`SELECT emit('a', 2)`)
	w.sends("2")
	if w.mover.Unapplied() != nil || w.mover.Failing.Load() {
		t.Error("the mover still reports a problem")
	}
}

// A failover keeps a later entry, or loses the one that had the relay's settings.
func TestOwnSettingsInANewHistory(t *testing.T) {
	w := outbox(t)
	settings := &ownSettings{compare: lacksNewerPayload}
	check := func(history string) error { return settings.check(t.Context(), w.relay, "events", history) }
	first := w.text(`SELECT configured_at::text FROM weir.outbox_tables`)
	w.configure("", newerPayload)
	if err := check("1"); err != nil {
		t.Fatal(err)
	}
	w.configure("", "")
	if err := check("2"); err != nil {
		t.Errorf("with a later entry: %v", err)
	}
	w.exec(`UPDATE weir.outbox_tables SET configured_at = '` + first + `'`)
	for range 2 {
		if _, waits := errors.AsType[*UnappliedError](check("3")); !waits {
			t.Error("the mover takes the entry from before its settings")
		}
	}
	w.configure("", newerPayload)
	if err := check("3"); err != nil {
		t.Errorf("once the settings are applied again: %v", err)
	}
}
