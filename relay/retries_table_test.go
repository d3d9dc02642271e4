package relay

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/machine"
)

// This file holds docs/relay/retries.md against the code, with the default settings. The statuses that it plays, and the
// figures that it expects, are read from the page. A cell whose words change needs a change here too.
//
// It plays the lane's part: which failures count, and how long an item waits. The tests of machine show that an item becomes
// uncertain after Policy.MaxAttempts counted failures, or at its horizon.

const (
	// longPlay is how many calls a play makes. By the second half, every wait has stopped growing.
	longPlay = 100
	// mostJitter is by how much a wait may exceed its figure: "up to a quarter longer".
	mostJitter = 1.25
	// These are the item that fails, and one that stands for all others.
	failingItem, otherItem = 1, 2
)

// retryRow is a row of the manual's table.
type retryRow struct{ happens, again, givesUp string }

// retryManual has what the plays of all rows need.
type retryManual struct {
	rows           []retryRow
	longestBackoff float64 // in seconds

	limits   exporter.Limits
	accepted exporter.Outcome
	absent   exporter.Outcome // there is no connection
}

func TestRetryTableSaysWhatALaneDoes(t *testing.T) {
	page := readPage(t, "../docs/relay/retries.md")
	closed := serve(t, nil)
	closed.Close()
	absent := webhookTo(t, closed, webhook.Defaults().Timeout)
	m := &retryManual{
		longestBackoff: checkIntroduction(t, page),
		limits:         absent.Limits(),
		accepted:       webhookOutcomes(t, "", http.StatusOK)[0],
		absent:         absent.Deliver(t.Context(), webhookMessage(true))[0],
	}
	for _, cells := range tableRows(page) {
		m.rows = append(m.rows, retryRow{happens: cells[0], again: cells[1], givesUp: cells[2]})
	}
	plays := []struct {
		about string
		check func(*testing.T, retryRow)
	}{
		{"while others succeed", m.checkOwnFailure},
		{"The same, but the lane has nothing else to send", m.checkLoneFailure},
		{"The receiver is down, or refuses every item", m.checkOutage},
		{"It answers 429, or 503 with `Retry-After`", m.checkRateLimit},
		{"It answers 409", m.checkConflict},
		{"`reject_statuses`", m.checkRejection},
		{"Stripe keeps failing for one customer", m.checkFailingCustomer},
	}
	if len(m.rows) != len(plays) {
		t.Fatalf("the table has %d rows, and the test %d", len(m.rows), len(plays))
	}
	for i, play := range plays {
		if !strings.Contains(m.rows[i].happens, play.about) {
			t.Fatalf("row %d is %q, want one about %q", i+1, m.rows[i].happens, play.about)
		}
		t.Run(play.about, func(t *testing.T) { play.check(t, m.rows[i]) })
	}
}

// checkIntroduction compares the text around the table with the default policy, and returns its longest backoff in seconds.
func checkIntroduction(t *testing.T, page string) float64 {
	said := figures(t, strings.Join(strings.Fields(page), " "),
		"… after # seconds, and doubles that wait each time, up to # minutes. It gives up after **# attempts, which take "+
			"three to four hours,** … by default after # hours. … Each wait is up to a quarter longer, at random. …")
	policy := machine.DefaultPolicy()
	defaults := []float64{policy.BackoffBase.Seconds(), policy.BackoffMax.Minutes(), float64(policy.MaxAttempts), policy.Horizon.Hours()}
	if !slices.Equal(said, defaults) {
		t.Errorf("the introduction has the figures %v, and the default policy %v", said, defaults)
	}
	var total time.Duration
	for attempt := 1; attempt < policy.MaxAttempts; attempt++ {
		total += policy.Backoff(attempt)
	}
	if total < 3*time.Hour || total > 4*time.Hour {
		t.Errorf("the attempts take %v, but the manual says three to four hours", total)
	}
	return said[1] * 60
}

func (m *retryManual) checkOwnFailure(t *testing.T, row retryRow) {
	said := figures(t, row.givesUp, "after # attempts. Up to # failures before the first of them may not count")
	mostUncounted := 0
	for _, response := range namedOutcomes(t, row.happens) {
		for _, overlapping := range []bool{false, true} {
			m.play(t, func(t *testing.T, in *incident) {
				succeed := func() { in.call(otherItem, m.accepted, time.Millisecond) }
				if overlapping {
					in.lane.flow.TakeSlot() // another call is in flight whenever the item fails
				}
				tries := in.retry(response, func() {
					succeed()
					if overlapping {
						in.meanwhile = succeed
					}
				})
				uncounted := max(0, slices.IndexFunc(tries, func(tr try) bool { return tr.cost == machine.Counted }))
				mostUncounted = max(mostUncounted, uncounted)
				m.checkBackoff(t, response.Code, tries[uncounted:], row.again, said[0])
			})
		}
	}
	if float64(mostUncounted) != said[1] {
		t.Errorf("up to %d failures don't count, but the manual says %q", mostUncounted, row.givesUp)
	}
}

func (m *retryManual) checkLoneFailure(t *testing.T, row retryRow) {
	said := figures(t, row.again, "usually every # to # s")
	figures(t, row.givesUp, "at the horizon")
	var all []try
	for _, response := range namedOutcomes(t, m.rows[0].happens) {
		m.play(t, func(t *testing.T, in *incident) {
			tries := in.retry(response, func() {})
			checkReachesHorizon(t, response.Code, tries)
			all = append(all, tries...)
		})
	}
	checkRange(t, "the waits", all, said[0], said[1])
}

func (m *retryManual) checkOutage(t *testing.T, row retryRow) {
	said := figures(t, row.again,
		"with single items, at first every # s and then every # s (# s after a timeout), and with all once one succeeds")
	figures(t, row.givesUp, "at the horizon, and only on items that may have arrived. The others wait as long as it takes")
	for _, response := range append(namedOutcomes(t, m.rows[0].happens), m.absent) {
		m.play(t, func(t *testing.T, in *incident) {
			probes := in.probe(t, response)
			checkReachesHorizon(t, response.Code, probes)
			checkWait(t, response.Code+": the first probe", probes[0], said[0])
			last := said[1]
			if response.Code == codeTimeout {
				last = said[2]
			}
			checkRange(t, response.Code+": the later probes", probes[longPlay/2:], last, last)
			if beginsHorizon := probes[0].cost != machine.Unsent; beginsHorizon == (response == m.absent) {
				t.Errorf("%s: the item's horizon begins: %v", response.Code, beginsHorizon)
			}
			in.call(otherItem, m.accepted, time.Millisecond)
			if permit := in.lane.flow.Room(time.Now()); permit.Probe || permit.Items != in.lane.flow.Limit() {
				t.Errorf("%s: after a success the lane may send %+v", response.Code, permit)
			}
		})
	}
}

func (m *retryManual) checkRateLimit(t *testing.T, row retryRow) {
	said := figures(t, row.again, "after `Retry-After`, or else after # s, and in the end every # to # s. The lane slows down")
	figures(t, row.givesUp, "as when it is down")
	const asked = 70
	for _, response := range webhookOutcomes(t, strconv.Itoa(asked), namedStatuses(row.happens)...) {
		m.play(t, func(t *testing.T, in *incident) {
			tries := in.retry(response, func() {})
			checkReachesHorizon(t, response.Code, tries)
			for _, tr := range tries {
				checkWait(t, response.Code+" with Retry-After", tr, asked)
			}
			m.checkSlowedDown(t, in)
		})
	}

	// The webhook draws the longest wait anew for each response.
	limited := webhookAnswering(t, http.StatusTooManyRequests, "")
	var responses []exporter.Outcome
	for range 3 * longPlay {
		responses = append(responses, limited.Deliver(t.Context(), webhookMessage(true))...)
	}
	m.play(t, func(t *testing.T, in *incident) {
		var tries []try
		for _, response := range responses {
			tries = append(tries, in.failAndWait(response))
		}
		checkReachesHorizon(t, "429", tries)
		checkWait(t, "the first 429", tries[0], said[0])
		checkRange(t, "the waits after later ones", tries[longPlay/2:], said[1], said[2])
		m.checkSlowedDown(t, in)
	})
}

func (m *retryManual) checkSlowedDown(t *testing.T, in *incident) {
	if limit := in.lane.flow.Limit(); limit >= m.limits.Initial {
		t.Errorf("the lane's limit is still %d, but the manual says that it slows down", limit)
	}
}

func (m *retryManual) checkConflict(t *testing.T, row retryRow) {
	said := figures(t, row.givesUp, "after # attempts, even if nothing else succeeds")
	for _, response := range namedOutcomes(t, row.happens) {
		m.play(t, func(t *testing.T, in *incident) {
			m.checkBackoff(t, response.Code, in.retry(response, func() {}), row.again, said[0])
		})
	}
}

func (m *retryManual) checkRejection(t *testing.T, row retryRow) {
	figures(t, row.again, "never")
	figures(t, row.givesUp, "at once. The item is rejected, or uncertain if an earlier call may have arrived")
	statuses := namedStatuses(row.happens)
	var defaults []int
	for status := 400; status < 600; status++ {
		if webhookAnswering(t, status, "").Deliver(t.Context(), webhookMessage(true))[0].Kind == exporter.Rejected {
			defaults = append(defaults, status)
		}
	}
	if fmt.Sprint(statuses) != fmt.Sprint(defaults) {
		t.Errorf("the default of reject_statuses is %v, but the manual says %q", defaults, row.happens)
	}
	for _, status := range statuses {
		for firstAttempt, want := range map[bool]exporter.Kind{true: exporter.Rejected, false: exporter.Uncertain} {
			response := webhookAnswering(t, status, "").Deliver(t.Context(), webhookMessage(firstAttempt))[0]
			m.play(t, func(t *testing.T, in *incident) {
				in.call(failingItem, response, time.Millisecond)
				if got := in.last.outcome.Kind; got != want {
					t.Errorf("%d, first attempt %v: the item is %v, want %v", status, firstAttempt, got, want)
				}
			})
		}
	}
}

func (m *retryManual) checkFailingCustomer(t *testing.T, row retryRow) {
	said := figures(t, row.again, "with one of that customer's items at a time, up to # minutes apart")
	figures(t, row.givesUp, "at the horizon")
	response := webhookOutcomes(t, "", http.StatusInternalServerError)[0]
	customer := strconv.Itoa(failingItem)
	m.play(t, func(t *testing.T, in *incident) {
		in.lane = loose(t, billed{in})
		flow := in.lane.flow
		var tries []try
		for range longPlay {
			in.call(otherItem, m.accepted, time.Millisecond)
			in.call(failingItem, response, time.Millisecond)
			wait := flow.Admit(customer, time.Now())
			tries = append(tries, try{cost: in.last.outcome.Cost, wait: wait})
			time.Sleep(wait)
			if wait > 0 && (flow.Admit(customer, time.Now()) > 0 || flow.Admit(customer, time.Now()) == 0) {
				t.Fatal("after its pause, the customer doesn't get exactly one call")
			}
		}
		checkReachesHorizon(t, "the customer", tries)
		checkRange(t, "the customer's later pauses", tries[longPlay/2:], said[0]*60, said[0]*60)
	})
}

// play runs a case in a new webhook lane.
func (m *retryManual) play(t *testing.T, run func(*testing.T, *incident)) {
	synctest.Test(t, func(t *testing.T) {
		in := &incident{limits: m.limits, attempts: map[int64]int{}}
		in.lane = loose(t, in)
		run(t, in)
	})
}

// try is a failed call: what it has cost its item, and the wait that goes with it.
type try struct {
	cost machine.Cost
	wait time.Duration
}

// fail sends an item that gets a failure. That comes at once, unless it is a timeout.
func (in *incident) fail(id int64, response exporter.Outcome) {
	takes := time.Millisecond
	if response.Code == codeTimeout {
		takes = in.limits.Timeout
	}
	in.call(id, response, takes)
}

// failAndWait sends the failing item, and waits until it is due again.
func (in *incident) failAndWait(response exporter.Outcome) try {
	in.fail(failingItem, response)
	wait := retryDelay(&in.last.item, &in.last.outcome, machine.DefaultPolicy())
	time.Sleep(wait)
	return try{cost: in.last.outcome.Cost, wait: wait}
}

// retry sends the failing item until it has no attempts left, or for a long play. before runs before each call.
func (in *incident) retry(response exporter.Outcome, before func()) (tries []try) {
	for len(tries) < longPlay && in.attempts[failingItem] < machine.DefaultPolicy().MaxAttempts {
		before()
		tries = append(tries, in.failAndWait(response))
	}
	return tries
}

// probe sends new items that all fail, as soon as the lane allows. It returns the probes, each with the wait before it.
func (in *incident) probe(t *testing.T, response exporter.Outcome) (probes []try) {
	flow := in.lane.flow
	for id := int64(otherItem + 1); len(probes) < longPlay; id++ {
		var wait time.Duration
		if again := flow.Room(time.Now()).Again; !again.IsZero() {
			wait = time.Until(again)
			time.Sleep(wait)
		}
		flow.Advance(time.Now())
		permit := flow.Room(time.Now())
		in.fail(id, response)
		switch {
		case permit.Probe && permit.Items == 1:
			probes = append(probes, try{cost: in.last.outcome.Cost, wait: wait})
		case len(probes) > 0 || id > longPlay:
			t.Fatalf("%s: the lane may send %+v, want single items", response.Code, permit)
		}
	}
	return probes
}

// checkBackoff checks that all tries use attempts, until none is left, and that their waits are those of a cell.
func (m *retryManual) checkBackoff(t *testing.T, name string, tries []try, cell string, attempts float64) {
	said := figures(t, cell, "after # s, # s, # s and so on")
	if said[1] != 2*said[0] || said[2] != 2*said[1] {
		t.Errorf("the waits don't double in %q", cell)
	}
	if float64(len(tries)) != attempts {
		t.Fatalf("%s: the item has %d tries, but the manual says %v attempts", name, len(tries), attempts)
	}
	want := said[0]
	for i, tr := range tries {
		checkWait(t, fmt.Sprintf("%s: attempt %d", name, i+1), tr, want)
		want = min(2*want, m.longestBackoff)
	}
}

// checkReachesHorizon checks that an item's failures have ceased to count, so that only its horizon ends them.
func checkReachesHorizon(t *testing.T, name string, tries []try) {
	t.Helper()
	counts := func(tr try) bool { return tr.cost == machine.Counted }
	if len(tries) < longPlay || slices.ContainsFunc(tries[machine.DefaultPolicy().MaxAttempts-1:], counts) {
		t.Fatalf("%s: the failures use up the attempts, but the manual says that weir gives up at the horizon", name)
	}
}

// callGap is how much of a wait may have passed when incident.call returns, in seconds.
const callGap = 0.002

func checkWait(t *testing.T, name string, tr try, seconds float64) {
	t.Helper()
	if got := tr.wait.Seconds(); got < seconds-callGap || got > seconds*mostJitter {
		t.Errorf("%s: the wait is %v, but the manual says %v s", name, tr.wait, seconds)
	}
}

// checkRange checks that the waits lie between two figures in seconds, with jitter, and that they come close to both.
func checkRange(t *testing.T, name string, tries []try, from, to float64) {
	t.Helper()
	const near = 1.1
	var waits []float64
	for _, tr := range tries {
		waits = append(waits, tr.wait.Seconds())
	}
	shortest := slices.Min(waits)
	longest := slices.Max(waits)
	beginsRight := shortest >= from-callGap && shortest <= from*near
	endsRight := longest <= to*mostJitter && longest >= to*mostJitter/near
	if !beginsRight || !endsRight {
		t.Errorf("%s take %.2f to %.2f s, but the manual says %v to %v s before jitter", name, shortest, longest, from, to)
	}
}

// figures returns the numbers of a text, which must have this wording. There, # stands for a number, and … for any words.
func figures(t *testing.T, text, wording string) (numbers []float64) {
	t.Helper()
	pattern := strings.NewReplacer("#", `(\d+(?:\.\d+)?)`, "…", ".*").Replace(regexp.QuoteMeta(wording))
	match := regexp.MustCompile("^" + pattern + "$").FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("the manual says %q, but the test plays %q", text, wording)
	}
	for _, digits := range match[1:] {
		number, _ := strconv.ParseFloat(digits, 64) // the pattern matches only numbers
		numbers = append(numbers, number)
	}
	return numbers
}

// namedStatuses returns the statuses that a cell names, with the usual ones for a class.
func namedStatuses(cell string) (statuses []int) {
	cell = strings.NewReplacer("5xx", "500 502 503 504", "redirect", "301 302 307").Replace(cell)
	for _, digits := range regexp.MustCompile(`\b\d{3}\b`).FindAllString(cell, -1) {
		status, _ := strconv.Atoi(digits) // the pattern matches only numbers
		statuses = append(statuses, status)
	}
	return statuses
}

// namedOutcomes returns a webhook's outcomes for the responses that a cell names.
func namedOutcomes(t *testing.T, cell string) []exporter.Outcome {
	outcomes := webhookOutcomes(t, "", namedStatuses(cell)...)
	if strings.Contains(cell, "timeout") {
		outcomes = append(outcomes, webhookTimeout)
	}
	if len(outcomes) == 0 {
		t.Fatalf("%q names no response", cell)
	}
	return outcomes
}
