package outboxtable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A preview names the item whose payloads couldn't be sent, and asks although nothing but that payload has changed.
func TestPreviewChecksPayloads(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`ALTER TABLE public.t ADD at timestamp(3) DEFAULT now();
		INSERT INTO public.t (k, payload) VALUES ('cus_1', '{"n": 1}'), ('cus_1', '{"n": 2}'), ('cus_1', '{"text": "hello"}')`)
	with := func(item Item) Settings {
		s := settings(func(e *Entry) { e.Items["item"] = item })
		s.NoteProviders(func(lane string) bool { return lane == "stripe" })
		return s
	}
	usage := func(where, value, timestamp string) Item {
		const payload = `jsonb_build_object('customer', k, 'meter', 'm', 'value', %s, 'timestamp', %s)`
		return Item{Lane: "stripe", Where: where, Payload: fmt.Sprintf(payload, value, timestamp)}
	}
	preview := func(item Item) string {
		changes, err := with(item).ToConfirm(t.Context(), db.Pool())
		if err != nil {
			t.Fatal(err)
		}
		for _, change := range changes {
			if strings.Contains(change.Text, "subscriptions.t.items.") {
				return change.Text
			}
		}
		return ""
	}
	const counted = "payload ? 'n'"
	good := usage(counted, "payload -> 'n'", "at")
	check := func() {
		for name, c := range map[string]struct {
			item Item
			want string
		}{
			"a time without a zone":  {good, ""},
			"a message":              {Item{Lane: "hooks"}, ""},
			"milliseconds":           {usage(counted, "1", "1772366400000"), "timestamp_invalid"},
			"a misspelt field":       {usage(counted, "payload -> 'm'", "at"), "2 of 2"},
			"rows without the field": {usage("", "payload -> 'n'", "at"), "1 of 3"},
			"no object":              {Item{Lane: "hooks", Payload: "payload -> 'n'"}, "payload_invalid"},
			"an error":               {usage(counted, "k::int", "at"), "cus_1"},
		} {
			if got := preview(c.item); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	}
	check()
	if _, err := with(good).Apply(t.Context(), db.Pool(), true); err != nil {
		t.Fatal(err)
	}
	check()

	db.Exec(t, `INSERT INTO public.t (k, payload) VALUES ('cus_1', '{"n": "many"}')`)
	if changes, err := with(good).ToConfirm(t.Context(), db.Pool()); err != nil || len(changes) > 0 {
		t.Errorf("a bad row stops a deployment that changes nothing: %v, %v", changes, err)
	}
}
