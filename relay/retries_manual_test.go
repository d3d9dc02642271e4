package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// incident plays calls through a lane's sender, by synctest's clock. It is also the lane's exporter.
type incident struct {
	lane   *lane
	limits exporter.Limits
	down   error // the result of a check

	response  exporter.Outcome
	takes     time.Duration
	meanwhile func()        // if set, it runs in the middle of the next call
	attempts  map[int64]int // of each item that has had a call
	last      settlement
}

func (in *incident) Limits() exporter.Limits         { return in.limits }
func (in *incident) Key(*machine.Item) string        { return "" }
func (in *incident) Probe(ctx context.Context) error { return cmp.Or(ctx.Err(), in.down) }

func (in *incident) Deliver(context.Context, []machine.Item) []exporter.Outcome {
	response := in.response
	half := in.takes / 2
	time.Sleep(half)
	if meanwhile := in.meanwhile; meanwhile != nil {
		in.meanwhile = nil
		meanwhile()
	}
	time.Sleep(half)
	return []exporter.Outcome{response}
}

// billed makes an exporter that of a billing provider.
type billed struct{ exporter.Keyed }

func (billed) Remembers() time.Duration { return 24 * time.Hour }

// call sends an item that has a key of its own.
func (in *incident) call(id int64, response exporter.Outcome, takes time.Duration) {
	in.response = response
	in.takes = takes
	attempts, tried := in.attempts[id]
	c := claimOf([]machine.Item{{ID: id, Attempts: attempts + 1, Untried: !tried}})
	in.lane.flow.TakeSlot()
	outcome := in.lane.sender.call(context.Background(), fmt.Sprint(id), c.items, c.lease)[0]
	in.lane.flow.FreeSlot()
	in.last = settlement{item: c.items[0], outcome: outcome}
	if outcome.Cost == machine.Counted {
		attempts++
	}
	in.attempts[id] = attempts
	time.Sleep(time.Millisecond)
}

// fill takes all slots but one.
func (in *incident) fill() {
	for range in.lane.flow.Limit() - 1 {
		in.lane.flow.TakeSlot()
	}
}

func readPage(t *testing.T, path string) string {
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// tableRows returns the cells of a page's first table, without its heading.
func tableRows(page string) (rows [][]string) {
	for line := range strings.Lines(page) {
		if cells := strings.Split(line, "|"); len(cells) > 1 {
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			rows = append(rows, cells[1:])
		} else if len(rows) > 0 { // the end of the first table
			break
		}
	}
	return rows[2:]
}

// webhookMessage returns the items of a call to a real webhook.
func webhookMessage(firstAttempt bool) []machine.Item {
	return []machine.Item{{FirstAttempt: firstAttempt, Mode: "test", MappingVersion: "1", Payload: []byte(`{}`)}}
}

// webhookAnswering returns a webhook with the default settings, whose receiver always gives the same response.
func webhookAnswering(t *testing.T, status int, retryAfter string) exporter.Exporter {
	server := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(status)
	})
	return webhookTo(t, server, webhook.Defaults().Timeout)
}

// webhookOutcomes returns what a webhook makes of each status.
func webhookOutcomes(t *testing.T, retryAfter string, statuses ...int) (outcomes []exporter.Outcome) {
	for _, status := range statuses {
		outcomes = append(outcomes, webhookAnswering(t, status, retryAfter).Deliver(t.Context(), webhookMessage(true))...)
	}
	return outcomes
}

// webhookTimeout is the outcome of a webhook's call that gets no response.
var webhookTimeout = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: codeTimeout}

// Each row of the table in schedule/README.md is played with a real webhook's outcomes, and its cells must say what the
// lane did.
func TestManualPredictsRetries(t *testing.T) {
	const quick, timeout = time.Millisecond, 15 * time.Second
	statuses := func(retryAfter string, codes ...int) []exporter.Outcome {
		return webhookOutcomes(t, retryAfter, codes...)
	}
	closed := serve(t, nil)
	closed.Close()
	absent := webhookTo(t, closed, timeout)
	ok := statuses("", 200)[0]
	failures := statuses("", 404, 500, 504, 502, 503)
	refusals := statuses("", 401, 407, 410, 302, 403)
	late := []exporter.Outcome{webhookTimeout}

	type step func(*incident, exporter.Outcome)
	busy := func(in *incident, _ exporter.Outcome) {
		in.call(2, ok, quick)
		in.fill()
	}
	failing := func(ids ...int64) step {
		return func(in *incident, o exporter.Outcome) {
			for _, id := range ids {
				in.call(id, o, quick)
			}
		}
	}
	plays := []struct {
		row       string
		responses []exporter.Outcome
		before    step // each call
		takes     time.Duration
		calls     int // defaults to 1
	}{
		{row: "more than about 6 s", responses: statuses("", 200), before: busy, takes: 6100 * time.Millisecond},
		{row: "other 2xx", responses: statuses("", 200, 204), before: busy},
		{row: "400, 413 or 422", responses: statuses("", 400, 413, 422)},
		{row: "429, 423 or 503 with", responses: statuses("20", 429, 423, 503), before: busy},
		{row: "429 without", responses: statuses("", 429), before: func(in *incident, o exporter.Outcome) {
			in.call(1, o, quick)
			busy(in, o)
		}},
		{row: "other 429", responses: statuses("", 429), before: func(in *incident, o exporter.Outcome) {
			busy(in, o)
			in.call(3, o, quick)
			time.Sleep(time.Second)
		}},
		{row: "409", responses: statuses("", 409), calls: 12},
		{row: "five keys", responses: slices.Concat(failures, refusals), before: failing(2, 3, 4, 5), calls: 6},
		{row: "a refusal, if another call", responses: refusals, calls: 12, before: func(in *incident, o exporter.Outcome) {
			if in.last.item.ID == 0 {
				in.call(1, o, quick)
			}
			in.call(2, ok, quick)
		}},
		{row: "a repeated refusal", responses: refusals[:4], before: failing(1), calls: 6},
		{row: "any other refusal", responses: refusals, calls: 6, before: func(in *incident, _ exporter.Outcome) {
			in.lane.attemptsSet = true
			if in.last.item.ID == 0 {
				in.call(2, ok, quick)
			}
		}},
		{row: "no connection", responses: absent.Deliver(t.Context(), webhookMessage(true)), calls: 6},
		{row: "503 while", responses: statuses("", 503), before: func(in *incident, o exporter.Outcome) {
			busy(in, o)
			in.call(3, o, quick)
		}},
		{row: "timeout in a busy lane", responses: late, before: busy},
		{row: "Stripe customer", responses: statuses("", 500), before: func(in *incident, o exporter.Outcome) {
			in.lane = loose(t, billed{in})
			failing(1, 1, 1)(in, o)
			in.call(2, ok, quick)
		}},
		{row: "own failure", responses: failures, calls: 12, before: func(in *incident, _ exporter.Outcome) { in.call(2, ok, quick) }},
		{row: "you have set", responses: append(late, failures[:3]...), calls: 12, before: func(in *incident, _ exporter.Outcome) { in.lane.attemptsSet = true }},
		{row: "that is a timeout", responses: late, calls: 6},
		{row: "any other failure", responses: failures, calls: 6},
		{row: "failed **check**", responses: statuses("", 500), calls: 6, before: func(in *incident, _ exporter.Outcome) {
			in.lane.attemptsSet = true
			in.down = errors.New("down")
		}},
	}
	rows := tableRows(readPage(t, "../internal/delivery/schedule/README.md"))
	if len(rows) != len(plays) {
		t.Fatalf("the table has %d rows, and the test %d", len(rows), len(plays))
	}
	for i, play := range plays {
		if !strings.Contains(rows[i][0], play.row) {
			t.Fatalf("row %d is %q, want one about %q", i+1, rows[i][0], play.row)
		}
		for _, response := range play.responses {
			t.Run(play.row+"/"+response.Code, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					in := &incident{limits: absent.Limits(), attempts: map[int64]int{}}
					in.lane = loose(t, in)
					for n := range max(1, play.calls) {
						if play.before != nil {
							play.before(in, response)
						}
						limit := in.lane.flow.Limit()
						takes := max(play.takes, quick)
						if response.Code == codeTimeout {
							takes = timeout
						}
						in.call(1, response, takes)
						in.checkItem(t, rows[i][1], rows[i][2], n)
						in.checkLane(t, rows[i][3], limit)
					}
				})
			})
		}
	}
}

// checkItem compares the latest outcome, after so many earlier calls of its item, with two cells.
func (in *incident) checkItem(t *testing.T, attempt, due string, earlier int) {
	o := &in.last.outcome
	if o.Kind != exporter.Retry {
		if !strings.HasPrefix(due, "never: it is "+o.Kind.String()) {
			t.Errorf("the item is %v, but the manual says %q", o.Kind, due)
		}
		return
	}
	if counted := o.Cost == machine.Counted; counted != strings.HasPrefix(attempt, "yes") {
		t.Errorf("call %d uses an attempt: %v, but the manual says %q", earlier+1, counted, attempt)
	}
	var first int
	longest := 15 * 60
	if n, _ := fmt.Sscanf(due, "%d s, then by the backoff, up to %d s", &first, &longest); n == 0 || !strings.Contains(due, "then by the backoff") {
		longest = first
	}
	want := time.Duration(min(first<<earlier, longest)) * time.Second
	if got := retryDelay(&in.last.item, o, machine.DefaultPolicy()); got < want-time.Millisecond || got > want*5/4 {
		t.Errorf("after call %d it waits %v, but the manual says %q", earlier+1, got, due)
	}
}

// checkLane compares the lane's state, and what has become of its limit, with a cell.
func (in *incident) checkLane(t *testing.T, cell string, limit int) {
	reason, _ := in.lane.flow.Paused(time.Now())
	state := "probes"
	switch reason {
	case "":
		state = "sends"
	case schedule.RateLimited:
		state = "waits"
	}
	if !strings.HasPrefix(cell, state) || !strings.Contains(cell, reason) {
		t.Errorf("the lane %s (%s), but the manual says %q", state, reason, cell)
	}
	want := limit
	switch {
	case strings.Contains(cell, "halves its limit"):
		want /= 2
	case strings.Contains(cell, "lowers its limit"):
		want--
	case strings.Contains(cell, "limit grows"):
		want++
	}
	if got := in.lane.flow.Limit(); got != want {
		t.Errorf("the limit went from %d to %d, but the manual says %q", limit, got, cell)
	}
}
