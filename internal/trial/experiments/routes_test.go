package experiments

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

var apart = sandbox.Behaviour{SeparateRoutes: true}

// cancelsNoStreamed makes cancellations miss the events of the stream. Stripe either says so, or pretends to cancel.
func cancelsNoStreamed(saysSo bool) tamper {
	var streamed string
	return func(c call, next func(call) answer) answer {
		if c.URL.Path == stream {
			streamed += c.body
		}
		identifier := regexp.MustCompile(`weir_[0-9a-f]{64}`).FindString(c.body)
		switch {
		case c.URL.Path != adjustments || !strings.Contains(streamed, identifier):
			return next(c)
		case saysSo:
			return refusal("No event with identifier " + identifier + " was found.")
		}
		return answer{status: 200, body: `{"object": "billing.meter_event_adjustment", "cancel": {"identifier": "` + identifier + `"}}`}
	}
}

// streamReports makes the stream drop the values that match a pattern, and name them in an error report.
func streamReports(pattern string) tamper {
	return changeRequests(stream, `"value":"(`+pattern+`)"`, `"value":"invalid"`)
}

// A difference between the routes fails the run only if weir, with the lane's settings, would meet it.
func TestOnlyWhatWeirReliesOnFailsTheRun(t *testing.T) {
	const (
		oddValues = `0|-2|2\.25`
		ofValues  = "stream_zero stream_negative stream_fraction"
	)
	for name, c := range map[string]struct {
		scene     scene
		differ    string
		unchecked string
		says      string

		brokenByDefault, brokenWithStream int
	}{
		"routes alike": {},
		"routes apart": {scene: behaves(apart), differ: "stream_after_single", says: "counted it twice"},
		"repeat refused at once": {
			scene: scene{tamper: refusesKnownIdentifiers()},
		},
		"apart, and a cancellation is refused": {
			scene:  scene{config: sandbox.Config{Behaviour: apart}, tamper: cancelsNoStreamed(true)},
			differ: "stream_after_single stream_cancellation", says: "original_not_found", brokenByDefault: 1, brokenWithStream: 1,
		},
		"apart, and a cancellation does nothing": {
			scene:  scene{config: sandbox.Config{Behaviour: apart}, tamper: cancelsNoStreamed(false)},
			differ: "stream_after_single stream_cancellation", says: "11 instead of 10", brokenByDefault: 1, brokenWithStream: 1,
		},
		"odd values reported": {
			scene:  scene{tamper: streamReports(oddValues)},
			differ: ofValues, says: "reported it as meter_event_invalid_value", brokenWithStream: 3,
		},
		"odd values refused at once": {
			scene:  scene{tamper: answerInstead(stream, `"value":"(`+oddValues+`)"`, refusal("Must be a positive integer"))},
			differ: ofValues, says: "positive integer", brokenWithStream: 3,
		},
		"a negative value dropped in silence": {
			scene:  scene{tamper: changeRequests(stream, `"-2"`, `"0"`)},
			differ: "stream_negative", says: "7 instead of 5", brokenWithStream: 1,
		},
		"too few samples to clear the zero": {
			scene:  scene{config: sandbox.Config{ReportSamples: 1}, tamper: streamReports(`-2|2\.25`)},
			differ: "stream_negative stream_fraction", unchecked: "stream_zero", says: "without naming each", brokenWithStream: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			for streamOnly, broken := range map[bool]int{false: c.brokenByDefault, true: c.brokenWithStream} {
				s := c.scene
				s.streamOnly = streamOnly
				report := s.run(t, 0)
				wantVerdicts(t, report, c.differ, c.unchecked)
				if report.Broken() != broken || report.Unfinished() {
					t.Errorf("with stream: %t, %d are broken, want %d; unfinished: %t", streamOnly, report.Broken(), broken, report.Unfinished())
				}
				var details string
				for _, result := range report.Results {
					details += result.Detail
				}
				if !strings.Contains(details, c.says) {
					t.Errorf("no line says %q", c.says)
				}
			}
		})
	}
}

// refusesKnownIdentifiers makes the stream refuse a whole batch whose first event a single call has brought.
func refusesKnownIdentifiers() tamper {
	var single string
	return func(c call, next func(call) answer) answer {
		if c.URL.Path == events {
			single += c.body
		}
		identifier := regexp.MustCompile(`weir_[0-9a-f]{64}`).FindString(c.body)
		if c.URL.Path == stream && identifier != "" && strings.Contains(single, identifier) {
			return refusal("The identifier is taken")
		}
		return next(c)
	}
}
