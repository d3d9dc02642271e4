package cli

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestReplayTakesOnlyLanesThatAreKnownToBeHarmless(t *testing.T) {
	t.Parallel()
	c, _ := webhookLanes(t, map[string]string{
		"events": "remove: accepted, keep: 3d, forget_identities: true",
		"tokens": "remove: accepted, keep: 36d, forget_identities: false",
		"calls":  "remove: accepted, keep: 36d",
	})
	c.run("replay", "--since", "1h").
		wants(exitOK, "Would replay 1 item", "And in lane events?", "gets 1 message again", "calls, tokens", "--lane")
	c.run("replay", "--lane", "tokens", "--lane", "events").
		wants(exitOK, "Would replay 2 items", "And in lane events?", "And in lane tokens?")

	alone, _ := webhookLanes(t, map[string]string{"tokens": "remove: accepted, forget_identities: false"})
	alone.run("replay", "--since", "1h").wants(exitUsage, "--lane", "tokens")
}

func TestReplayFindsUsageInEnvelopes(t *testing.T) {
	t.Parallel()
	c, db := webhookLanes(t, map[string]string{"events": ""})
	const usage = `{"customer": "acme", "meter": "tokens", "value": 1250}`
	encoded := base64.StdEncoding.EncodeToString([]byte(usage))
	envelopes := []string{
		`{"weir_body": ` + usage + `}`,
		`{"weir_body": [{"order": 17}, ` + usage + `]}`,
		fmt.Sprintf(`{"weir_body": %q}`, usage),
		fmt.Sprintf(`{"weir_body": %q}`, "{}\n"+usage),
		fmt.Sprintf(`{"weir_body_base64": %q}`, encoded[:20]+"\n"+encoded[20:]),
		`{"weir_body": {"order": 17}}`,
	}
	for i, envelope := range envelopes {
		db.Exec(t, enqueuePayload, "events", fmt.Sprint(i), envelope)
	}
	c.run("run", "--once").wants(exitOK)
	for id := 2; id <= 6; id++ {
		c.run("replay", fmt.Sprint(id)).wants(exitFindings, "it is usage", "are left out")
	}
	c.run("replay", "7").wants(exitOK, "Would replay 1 item")
}

// endsAt checks the last message that the receiver has got for each of some keys.
func (s *orderShop) endsAt(subjects ...string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	last := map[string]string{}
	for _, subject := range s.got {
		key, _, _ := strings.Cut(subject, "/")
		last[key] = subject
	}
	for _, want := range subjects {
		if key, _, _ := strings.Cut(want, "/"); last[key] != want {
			s.t.Errorf("a key ends at %s, want %s: the receiver got %v", last[key], want, s.got)
		}
	}
}

func TestKeyThatChangesAfterThePreviewOfAReplay(t *testing.T) {
	t.Parallel()
	for _, order := range []machine.Order{machine.PerKey, machine.PerSource, machine.StopTheLine} {
		s := newOrderShop(t, order)
		s.deliver("a/v1", "b/v1", "c/v1")
		token := tokenIn(s.run("replay", "--lane", "events").stdout)
		s.deliver("a/v2", "a/v3")
		s.commit("b/v2")
		for range 2 { // the second adds nothing
			s.run("replay", "--yes", token, "--reason", "restored").wants(exitOK, "replayed 3 items")
		}
		s.deliver()
		s.endsAt("a/v3", "b/v2", "c/v1")
		finds(t, s.db, `SELECT count(*)::text FROM weir.outbox`, "11")
	}
}

func TestReplayInAPausedLane(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.deliver("a/v1")
	s.receives("a/v1")
	s.follows("weir pause events")
	s.commit("a/v2", "a/v3")
	s.follows("weir replay --lane events", "also sends 1 newer message again")
	s.follows("weir resume events")
	s.deliver("a/v4")
	s.receives("a/v2", "a/v3", "a/v1", "a/v3", "a/v4")
}

// A producer has drawn its id before the copies, and commits after them.
func TestReplayWaitsForAnOpenProducer(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.deliver("a/v1")
	token := tokenIn(s.run("replay", "--lane", "events").stdout)
	tx, err := s.db.Pool().Begin(t.Context())
	must(err)
	defer tx.Rollback(t.Context())
	_, err = tx.Exec(t.Context(), `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, source, order_key)
VALUES ('acme', 'a/v2', 'events', 'test', '1', '{"subject": "a/v2"}', 'orders', 'a')`)
	must(err)
	done := make(chan *result, 1)
	go func() { done <- s.run("replay", "--yes", token, "--reason", "restored") }()
	awaitTrue(t, s.db, `SELECT FROM weir.acts WHERE finished_at IS NOT NULL`)
	must(tx.Commit(t.Context()))
	(<-done).wants(exitOK)
	s.deliver()
	s.endsAt("a/v2")
}

// A message with a higher id than a copy was sent first, since the copy wasn't committed yet.
func TestMessageThatHasPassedACopy(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.deliver("a/v1")
	confirm := []string{"replay", "--yes", tokenIn(s.run("replay", "1").stdout), "--reason", "restored"}
	s.run(confirm...).wants(exitOK)
	s.db.Exec(t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET order_key = 'unseen', next_attempt_at = now() + interval '1 hour' WHERE id = 2`)
	s.deliver("a/v2")
	s.db.Exec(t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET order_key = 'a', next_attempt_at = now() WHERE id = 2`)
	s.run(confirm...).wants(exitOK, "also sends 1 newer message again")
	s.deliver()
	s.receives("a/v1", "a/v2", "a/v1", "a/v2")
}

func TestRejectedCopyIsNotCopiedAgain(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey, "reject_statuses: [400]")
	s.deliver("a/v1", "a/v2")
	confirm := []string{"replay", "--yes", tokenIn(s.run("replay", "1").stdout), "--reason", "restored"}
	s.run(confirm...).wants(exitOK)
	s.refuseWith(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "a/v2") {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	s.deliver()
	s.run(confirm...).wants(exitOK, "nothing was done now")
	finds(t, s.db, `SELECT string_agg(state, ' ' ORDER BY id) FROM weir.deliveries`, "accepted accepted accepted rejected")
}

func TestReplayWithoutAnOrderAddsNothing(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.BestEffort)
	s.deliver("a/v1", "a/v2")
	s.run("replay", "1").wants(exitOK, "end up with older data")
	s.confirm("lost", "replay", "1").wants(exitOK)
	finds(t, s.db, `SELECT count(*)::text FROM weir.outbox`, "3")
}

// Producers and a relay go on working while 50 keys are replayed.
func TestReplayBesideProducers(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.relay()
	newest := make([]string, 50)
	versions := 0
	change := func() {
		key := versions % len(newest)
		newest[key] = fmt.Sprintf("k%d/v%d", key, versions)
		s.commit(newest[key])
		versions++
	}
	for range 1500 {
		change()
	}
	const allSent = `SELECT WHERE NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`
	awaitTrue(t, s.db, allSent)
	token := tokenIn(s.run("replay", "--lane", "events").stdout)
	done := make(chan *result, 1)
	go func() { done <- s.run("replay", "--yes", token, "--reason", "restored") }()
	for len(done) == 0 {
		change()
	}
	(<-done).wants(exitOK)
	awaitTrue(t, s.db, allSent)
	s.endsAt(newest...)
}
