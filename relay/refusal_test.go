package relay

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// playRefusals plays an incident for each status by which a webhook may refuse either the lane or one item.
func playRefusals(t *testing.T, maxAttempts int, play func(t *testing.T, in *incident, refusal exporter.Outcome)) {
	message := []machine.Item{{FirstAttempt: true, Mode: "test", MappingVersion: "1", Payload: []byte(`{}`)}}
	for _, status := range []int{401, 403, 407, 410, 302} {
		e := webhookTo(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }), patience)
		refusal := e.Deliver(t.Context(), message)[0]
		t.Run(fmt.Sprintf("%d, max_attempts %d", status, maxAttempts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				policy := machine.DefaultPolicy()
				policy.MaxAttempts = maxAttempts
				in := &incident{limits: e.Limits(), attempts: map[int64]int{}}
				in.lane = laneAlone(t, LaneConfig{Name: "x", Exporter: in}, machine.NewStore(nil, policy))
				in.lane.attemptsSet = true
				play(t, in, refusal)
			})
		})
	}
}

// While other items get through, a refusal is the item's: it uses attempts, and never pauses the lane.
func TestRefusalOfOneItem(t *testing.T) {
	playRefusals(t, 20, func(t *testing.T, in *incident, refusal exporter.Outcome) {
		for other := range int64(6) {
			in.call(100+other, exporter.Outcome{Kind: exporter.Accepted}, time.Millisecond)
			time.Sleep(3 * time.Second)
			in.call(1, refusal, time.Millisecond)
			if reason, _ := in.lane.flow.Paused(time.Now()); reason != "" {
				t.Fatalf("the lane is paused as %s", reason)
			}
		}
		if in.attempts[1] != 5 {
			t.Errorf("6 refusals have used %d attempts, want all but the first", in.attempts[1])
		}
	})
}

// While no item gets through, a refusal uses no attempt. A single item is enough to pause the lane, but not with a 403.
func TestRefusalOfAllItems(t *testing.T) {
	for _, maxAttempts := range []int{1, 3} {
		playRefusals(t, maxAttempts, func(t *testing.T, in *incident, refusal exporter.Outcome) {
			in.call(2, exporter.Outcome{Kind: exporter.Accepted}, time.Millisecond)
			for range 15 {
				in.call(1, refusal, time.Millisecond)
				time.Sleep(5 * time.Second)
			}
			if in.attempts[1] > 0 {
				t.Errorf("the item has used %d attempts", in.attempts[1])
			}
			reason, _ := in.lane.flow.Paused(time.Now())
			if firewall := refusal.Code == "http_403"; (reason == schedule.Unauthorized) == firewall {
				t.Errorf("the lane is paused as %q", reason)
			}
		})
	}
}
