package relay

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestParkedAndItem(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.say(everyKind)
	r := build(t, db.URL(), p, nil)
	enqueue(t, db.Pool(), "r", 10)
	if _, err := r.Pass(t.Context(), "stripe", 10); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, abandoned_at = now(), abandoned_by = 'me', abandon_reason = 'why' WHERE id = 3`)
	parked, err := r.Parked(t.Context(), 4)
	var got []string
	for _, it := range parked {
		got = append(got, fmt.Sprint(it.SubjectRef, " ", it.State, " ", it.Reason()))
	}
	if want := "r2 uncertain scripted, r4 quarantined scripted, r7 uncertain scripted, r8 rejected scripted"; err != nil || strings.Join(got, ", ") != want {
		t.Fatalf("want %s, got %q, %v", want, got, err)
	}
	if _, err := r.Parked(t.Context(), 0); err == nil {
		t.Error("a limit of 0 would hide all items: want an error")
	}
	for name, want := range map[string]machine.State{"5": machine.Accepted, "3": machine.Rejected, parked[0].Identifier: machine.Uncertain} {
		if it, err := r.Item(t.Context(), name); err != nil || it.State != want || string(it.Payload) != "{}" {
			t.Errorf("item %s: want it %s, got %+v, %v", name, want, it, err)
		}
	}
	for _, name := range []string{"11", machine.Identifier([32]byte{})} {
		if _, err := r.Item(t.Context(), name); !errors.Is(err, machine.ErrNotFound) {
			t.Errorf("item %s: got %v", name, err)
		}
	}
}
