package ingest

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/cloudevents/sdk-go/v2/binding"
	"github.com/cloudevents/sdk-go/v2/client"
	ce "github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/protocol"
	cehttp "github.com/cloudevents/sdk-go/v2/protocol/http"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An event counts once in any order of modes, whether its client percent-encodes headers or not.
func TestSpellings(t *testing.T) {
	db := pgtest.Migrated(t)
	server := serve(t, db.Pool())
	transport, err := cehttp.New(cehttp.WithTarget(server.URL+"/v1/events"), cehttp.WithHeader("Authorization", "Bearer "+token))
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(transport)
	if err != nil {
		t.Fatal(err)
	}
	send := func(mode string, e ce.Event) {
		ctx := binding.WithForceStructured(t.Context())
		switch mode {
		case "encoded":
			if status, said := post(t, server.URL, "", "", "ce-specversion: 1.0", "ce-type: m", "ce-subject: t",
				"ce-source: "+url.PathEscape(e.Source()), "ce-id: "+url.PathEscape(e.ID())); status != 204 {
				t.Errorf("%s %s: got %d %s", e.Source(), e.ID(), status, said)
			}
			return
		case "binary":
			ctx = binding.WithForceBinary(t.Context())
		}
		if result := c.Send(ctx, e); !protocol.IsACK(result) {
			t.Errorf("%s %s, %s: %v", e.Source(), e.ID(), mode, result)
		}
	}
	events := 0
	for _, spelled := range []identity{{"/my%20app", "%d"}, {"/a%2Fb", "x%%2520y-%d"}, {"/app", "%d at 50%%"}, {"/app", `"%d"`}, {"/app", "zoë %d"}} {
		for _, modes := range []string{"binary structured", "structured binary", "encoded structured", "structured encoded", "binary binary"} {
			events++
			e := ce.New()
			e.SetType("m")
			e.SetSubject("t")
			e.SetSource(spelled.source)
			e.SetID(fmt.Sprintf(spelled.id, events))
			for mode := range strings.FieldsSeq(modes) {
				send(mode, e)
			}
			if got := strings.Count(recorded(t, db), "t m 1"); got != events {
				t.Fatalf("%s %s, %s: want %d events, got %d", e.Source(), e.ID(), modes, events, got)
			}
		}
	}
}

// Both spellings come at once, to one relay and to two.
func TestSpellingsAtOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	servers := []string{serve(t, db.Pool()).URL, serve(t, db.Pool()).URL}
	const events = 20
	for i := range events {
		id := fmt.Sprintf("a%%20%d", i)
		var all sync.WaitGroup
		for c := range 4 {
			all.Go(func() {
				kind, body, headers := structuredType, event(id), []string(nil)
				if c < 2 {
					kind, body, headers = "", "", []string{"ce-specversion: 1.0", "ce-type: m", "ce-subject: t", "ce-source: s", "ce-id: " + id}
				}
				status, said := 503, ""
				for status == 503 {
					status, said = post(t, servers[c%2], kind, body, headers...)
				}
				if status != 204 {
					t.Errorf("got %d %s", status, said)
				}
			})
		}
		all.Wait()
	}
	if got := strings.Count(recorded(t, db), "t m 1"); got != events {
		t.Errorf("want %d events, got %d", events, got)
	}
}

// A repeat with a new time counts once, and its sender isn't told to count it twice.
func TestRepeatWithNewTime(t *testing.T) {
	db := pgtest.Migrated(t)
	server := serve(t, db.Pool())
	post(t, server.URL, structuredType, event("a", `,"time":"2026-03-01T12:00:00Z"`))
	const advice = "would count it twice"
	if status, said := post(t, server.URL, structuredType, event("a", `,"time":"2026-03-01T12:00:05Z"`)); status != 400 || !strings.Contains(said, advice) {
		t.Errorf("got %d %s", status, said)
	}
	_, err := db.Pool().Exec(t.Context(), `SELECT weir.record_usage('t', 'm', event_id => 'a', source => 's', at => now())`)
	if pg := (*pgconn.PgError)(nil); !errors.As(err, &pg) || pg.Code != "WE001" || !strings.Contains(pg.Hint, advice) {
		t.Errorf("got %#v", err)
	}
	if got := recorded(t, db); got != "t m 1 2026-03-01 12:00:00 {}" {
		t.Errorf("want the first version, got %s", got)
	}
}
