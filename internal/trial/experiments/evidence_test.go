package experiments

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// The bodies of the requests with which a lane checks an outage.
const (
	singleCheck = `cus_weir_doctor`
	streamCheck = `"events":\[\]`
)

var (
	serverError = answer{status: 500, body: `{"error": {"type": "api_error", "message": "Try again"}}`}
	forbidden   = answer{status: 403, body: `{"error": {"type": "invalid_request_error", "message": "No permission"}}`}
)

// answerSome answers some of the requests whose body has a text, from the first to the last of these numbers.
func answerSome(text string, first, last int, a answer) tamper {
	seen := 0
	return func(c call, next func(call) answer) answer {
		if strings.Contains(c.body, text) {
			seen++
			if seen >= first && seen <= last {
				return a
			}
		}
		return next(c)
	}
}

// dropsMistake makes the sandbox count nothing for the event that will be cancelled.
var dropsMistake = byTimestamp(-day, -time.Hour, changeRequests(events, `\[value\]=1&`, "[value]=0&"))

// refusesStrangers refuses each batch that has an unknown customer.
var refusesStrangers = answerInstead(stream, "cus_weirMissing", refusal("No such customer"))

// In each case, a reply or a sum looks right although Stripe hasn't shown what the line claims.
func TestNothingHoldsWithoutEvidence(t *testing.T) {
	keyInUse := answer{status: 400, body: `{"error": {"type": "idempotency_error", "message": "The key is in use"}}`}
	for name, c := range map[string]struct {
		tamper    tamper
		differ    string
		unchecked string
	}{
		"a meter without keys": {tamper: changeReplies(`"event_payload_key"`, `"other"`), unchecked: "meter"},
		"half an event counted": {
			tamper: changeRequests(events, `\[value\]=1&`, "[value]=0.25&"),
			differ: "event", unchecked: "hour " + pastSums,
		},
		"repeat refused for another reason": {
			tamper: answerSome("[value]=6&", 3, 3, refusal("No active meter found")),
			differ: "repeat_reply", unchecked: "repeat",
		},
		"repeat answered from Stripe's stored reply": {
			tamper: answerSome("[value]=6&", 2, 1+attempts, answer{status: 502, body: "Bad gateway"}), unchecked: "repeat_reply repeat",
		},
		"cancelled event never counted": {tamper: dropsMistake, unchecked: "cancellation stream_cancellation"},
		"near future accepted and dropped": {
			tamper: byTimestamp(time.Minute, 5*time.Minute, changeRequests(events, `\[value\]=\d+`, "[value]=0")),
			differ: "near_future",
		},
		"future refused for another reason": {
			tamper: byTimestamp(10*time.Minute, day, answerInstead(events, "", keyInUse)), differ: "future",
		},
		"first of two streamed copies dropped": {
			tamper: answerSome(`{"events":`, 2, 2, answer{status: http.StatusOK, body: "{}"}),
			differ: "stream_repeat", unchecked: "stream_after_single",
		},
		"bad event refused, so no report": {tamper: refusesStrangers, unchecked: "stream_report stream_zero"},
		"check fails":                     {tamper: answerInstead(events, singleCheck, serverError), unchecked: "outage_check"},
		"check only meets a lock": {
			tamper:    answerInstead(events, singleCheck, answer{status: 429, body: `{"error": {"code": "lock_timeout"}}`}),
			unchecked: "outage_check",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := scene{tamper: c.tamper}
			wantVerdicts(t, s.run(t, 0), c.differ, c.unchecked)
		})
	}
}

func TestWhichUncheckedLinesFailTheRun(t *testing.T) {
	revoked := answer{status: 401, body: `{"error": {"type": "invalid_request_error", "message": "Invalid API Key"}}`}
	firewall := answer{status: 403, body: "<p>Blocked</p>"}
	negativeFails := answerInstead(stream, `"-2"`, serverError)
	const bothCancellations = "cancellation stream_cancellation"
	for name, c := range map[string]struct {
		scene    scene
		unproven string
	}{
		"no permission to cancel":   {scene: restricted(events, "/v2/")},
		"no permission for v2":      {scene: restricted(events, adjustments)},
		"nothing to report":         {scene: scene{tamper: refusesStrangers}},
		"second cancellation fails": {scene: scene{tamper: answerSome("type=cancel", 2, 1+attempts, serverError)}},
		"key revoked, cancel":       {scene: scene{tamper: answerInstead(adjustments, "", revoked)}, unproven: bothCancellations},
		"key revoked, stream": {
			scene:    scene{tamper: answerInstead(stream, "", revoked)},
			unproven: "stream stream_repeat stream_mixed stream_report stream_cancellation stream_outage_check",
		},
		"a negative value fails on the stream": {scene: scene{tamper: negativeFails}},
		"the same with stream: true":           {scene: scene{tamper: negativeFails, streamOnly: true}, unproven: "stream_negative"},
		"one event forbidden":                  {scene: scene{tamper: answerInstead(events, "=-2", forbidden)}, unproven: "correction"},
		"event never counted":                  {scene: scene{tamper: dropsMistake}, unproven: bothCancellations},
		"a firewall blocks reports": {
			scene: scene{tamper: answerInstead(reports, "", firewall)}, unproven: "unknown_customer stream_report",
		},
		"a permission and an error": {
			scene:    scene{config: restricted(events).config, tamper: answerInstead(events, "=-2", serverError)},
			unproven: "correction",
		},
	} {
		t.Run(name, func(t *testing.T) {
			report := c.scene.run(t, 0)
			if got := strings.Join(report.Unproven(), " "); got != c.unproven || report.Count(NotChecked) == 0 {
				t.Errorf("unproven: %q, want %q; not checked: %q", got, c.unproven, named(report, NotChecked))
			}
		})
	}
}

// Eight seconds of errors outlast a request's attempts. Whichever call they begin with, and whether or not Stripe does
// the work, nothing differs, and a run that would pass has checked all that protects a bill.
func TestShortOutageAtEachCall(t *testing.T) {
	if testing.Short() {
		t.Skip("many runs")
	}
	dispensable := []string{"cancellation_repeat", "stream_after_single", "stream_zero", "stream_negative", "stream_fraction"}
	for _, works := range []bool{false, true} {
		for first := 1; ; first++ {
			outage := during(8*time.Second, func(c call, next func(call) answer) answer {
				if works {
					next(c)
				}
				return serverError
			})
			calls := 0
			s := scene{tamper: func(c call, next func(call) answer) answer {
				if strings.Contains(c.URL.Path, "/meter_event") {
					calls++
				}
				if calls < first {
					return next(c)
				}
				return outage(c, next)
			}}
			report := s.run(t, 0)
			if calls < first {
				break
			}
			unchecked := named(report, NotChecked)
			proven := unchecked == "" || slices.Contains(dispensable, unchecked)
			if report.Count(Differs) > 0 || proven != (len(report.Unproven()) == 0) {
				t.Errorf("from call %d, work done %t: differ: %q; not checked: %q; unproven: %q",
					first, works, named(report, Differs), unchecked, report.Unproven())
			}
		}
	}
}
