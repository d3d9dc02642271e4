package outboxtable

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestUnapplied(t *testing.T) {
	item := func(i Item) Settings { return settings(func(e *Entry) { e.Items["events"] = i }) }
	usual := settings(nil)
	more := settings(func(e *Entry) { e.Items["more"] = Item{} })
	second := settings(func(e *Entry) { e.KeyVersion = 2 })
	for name, c := range map[string]struct {
		relay, applied Settings
		want           string
	}{
		"a new item":        {more, usual, "items.more"},
		"another payload":   {item(Item{Payload: "body"}), usual, "items.events"},
		"another lane":      {item(Item{Lane: "hooks"}), usual, "items.events"},
		"another tenant":    {item(Item{TenantKey: "owner"}), usual, "items.events"},
		"another kind":      {item(Item{SubjectKind: "kind"}), usual, "items.events"},
		"another reference": {item(Item{SubjectRef: "ref"}), usual, "items.events"},
		"another account":   {item(Item{DestinationAccount: "account"}), usual, "items.events"},
		"another mapping":   {item(Item{MappingVersion: "2"}), usual, "items.events"},
		"more rows":         {usual, item(Item{Where: "k = 'a'"}), "items.events"},
		"going live":        {item(Item{Mode: "live"}), item(Item{Mode: "test"}), "items.events"},
		"a new key_version": {second, usual, "key_version"},
		"another source": {settings(func(e *Entry) {
			*e = Entry{Table: "public.u", Key: "event_id", TimeZone: "Asia/Tokyo", OrderKey: "k", Items: e.Items}
		}), usual, "table pending key time_zone"},

		"the same":             {usual, usual, ""},
		"defaults written out": {item(Item{Lane: "events", Payload: "payload", Mode: "live"}), usual, ""},
		"an item less":         {usual, more, ""},
		"fewer rows":           {item(Item{Where: "k = 'a'"}), usual, ""},
		"an older key_version": {usual, second, ""},
		"another order":        {settings(func(e *Entry) { e.OrderBy = "created_at" }), usual, ""},
		"a test database":      {usual, usual.InTestMode(), ""},
	} {
		applied, err := json.Marshal(c.applied["t"].stored())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.relay["t"].Unapplied(applied); err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}
