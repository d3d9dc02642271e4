package experiments

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/lab/loopback"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

func TestMain(m *testing.M) {
	loopback.Only()
	m.Run()
}

const (
	testKey     = "sk_test_51HiddenHiddenHidden"
	events      = "/v1/billing/meter_events"
	adjustments = "/v1/billing/meter_event_adjustments"
	stream      = "/v2/billing/meter_event_stream"
	reports     = "/v2/core/events"
)

// call is a request on its way to the sandbox.
type call struct {
	*http.Request
	body string
}

// answer is a reply on its way back. The status 0 stands for a lost connection.
type answer struct {
	status int
	body   string
}

// tamper stands between weir and the sandbox, for what the sandbox has no switch for.
type tamper func(c call, next func(call) answer) answer

// scene is an account in a sandbox that takes a minute to count, as Stripe does. Its time is that of synctest, so
// every run has the default waits.
type scene struct {
	config     sandbox.Config
	tamper     tamper
	streamOnly bool // the lane has stream: true

	sandbox  *sandbox.Sandbox
	requests []string
	progress []string
	took     time.Duration
	err      error
}

func (s *scene) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	s.requests = append(s.requests, r.Method+" "+r.URL.Path)
	header := http.Header{}
	next := func(c call) answer {
		w := httptest.NewRecorder()
		c.Body = io.NopCloser(strings.NewReader(c.body))
		s.sandbox.Handler().ServeHTTP(w, c.Request)
		header = w.Header()
		return answer{status: w.Code, body: w.Body.String()}
	}
	if s.tamper == nil {
		s.tamper = func(c call, next func(call) answer) answer { return next(c) }
	}
	a := s.tamper(call{Request: r, body: string(body)}, next)
	if a.status == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	header.Set("Date", s.sandbox.Now().UTC().Format(http.TimeFormat))
	return &http.Response{StatusCode: a.status, Header: header, Body: io.NopCloser(strings.NewReader(a.body))}, nil
}

// run makes a check. It is interrupted after a time, unless that is 0.
func (s *scene) run(t *testing.T, interruptAfter time.Duration) (report *Report) {
	synctest.Test(t, func(t *testing.T) {
		if s.config.Keys == nil {
			s.config.Keys = []sandbox.Key{{Secret: testKey}}
		}
		if s.config.ProcessingDelay == 0 {
			s.config.ProcessingDelay = time.Minute
		}
		s.config.Meters = []sandbox.Meter{{EventName: "other"}}
		s.sandbox = sandbox.New(s.config)
		go s.sandbox.Run(t.Context()) //nolint:errcheck // the replies show an invalid configuration

		ctx := t.Context()
		if interruptAfter > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithCancel(ctx)
			time.AfterFunc(interruptAfter, cancel)
		}
		key := stripe.Key(s.config.Keys[0].Secret)
		check, err := New(Config{
			Lane:     stripe.Config{Key: key, URL: "http://127.0.0.1:1", Transport: s, Stream: s.streamOnly},
			Wait:     DefaultWait,
			Progress: func(sentence string) { s.progress = append(s.progress, sentence) },
		})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		report, s.err = check.Run(ctx)
		s.took = time.Since(began)
		if len(report.Leftovers) == 0 {
			s.wantClean(t, check.experiment.customer)
		}
	})
	return report
}

// wantClean checks that the account has only what it began with, apart from an inactive meter.
func (s *scene) wantClean(t *testing.T, customer string) {
	get := func(path string) string {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.Header.Set("Authorization", "Bearer "+s.config.Keys[0].Secret)
		w := httptest.NewRecorder()
		s.sandbox.Handler().ServeHTTP(w, r)
		return w.Body.String()
	}
	if active := get("/v1/billing/meters?status=active"); strings.Contains(active, "weir_test") {
		t.Errorf("the meter is still active: %s", active)
	}
	if customer != "" && !strings.Contains(get("/v1/customers/"+customer), `"deleted"`) {
		t.Error("the customer still exists")
	}
	for _, u := range s.sandbox.Usage() {
		if u.Meter == "other" {
			t.Errorf("another meter got usage: %+v", u)
		}
	}
}

func named(r *Report, v Verdict) string {
	var names []string
	for _, result := range r.Results {
		if result.Verdict == v {
			names = append(names, result.Name)
		}
	}
	return strings.Join(names, " ")
}

func wantVerdicts(t *testing.T, r *Report, differ, unchecked string) {
	t.Helper()
	if named(r, Differs) != differ || named(r, NotChecked) != unchecked || len(r.Results) != len(assumptions) {
		t.Errorf("differ: %q, want %q; not checked: %q, want %q", named(r, Differs), differ, named(r, NotChecked), unchecked)
	}
	for _, result := range r.Results {
		if result.Verdict != Holds {
			t.Logf("%s: %s: %s → %s", result.Verdict, result.Name, result.Detail, result.Effect)
		}
		if (result.Effect != "") != (result.Verdict == Differs) || (result.Detail == "") != (result.Verdict == Holds) {
			t.Errorf("isn't explained as it should be: %+v", result)
		}
	}
}

func refusal(message string) answer {
	return answer{status: 400, body: `{"error": {"type": "invalid_request_error", "message": "` + message + `"}}`}
}

// changeRequests replaces a pattern in the bodies of requests to a path.
func changeRequests(path, pattern, by string) tamper {
	return func(c call, next func(call) answer) answer {
		if c.URL.Path == path {
			c.body = regexp.MustCompile(pattern).ReplaceAllString(c.body, by)
		}
		return next(c)
	}
}

// changeReplies replaces a pattern in all replies.
func changeReplies(pattern, by string) tamper {
	return func(c call, next func(call) answer) answer {
		a := next(c)
		a.body = regexp.MustCompile(pattern).ReplaceAllString(a.body, by)
		return a
	}
}

// answerInstead answers the requests to a path whose body matches a pattern.
func answerInstead(path, pattern string, a answer) tamper {
	return func(c call, next func(call) answer) answer {
		if strings.HasSuffix(c.URL.Path, path) && regexp.MustCompile(pattern).MatchString(c.body) {
			return a
		}
		return next(c)
	}
}

// byTimestamp lets a function handle the single events whose timestamp is in a range from now.
func byTimestamp(from, to time.Duration, handle tamper) tamper {
	return func(c call, next func(call) answer) answer {
		var seconds int64
		_, text, _ := strings.Cut(c.body, "timestamp=")
		if json.Unmarshal([]byte(text), &seconds) == nil {
			if ahead := time.Until(time.Unix(seconds, 0)); ahead > from && ahead < to {
				return handle(c, next)
			}
		}
		return next(c)
	}
}

// during tampers for some time from the first request.
func during(d time.Duration, handle tamper) tamper {
	var began time.Time
	return func(c call, next func(call) answer) answer {
		if began.IsZero() {
			began = time.Now()
		}
		if time.Since(began) < d {
			return handle(c, next)
		}
		return next(c)
	}
}

// losesFirstReply loses the reply to the first request that ends in a path, after the sandbox has done the work.
func losesFirstReply(path string) tamper {
	lost := false
	return func(c call, next func(call) answer) answer {
		a := next(c)
		if strings.HasSuffix(c.URL.Path, path) && !lost {
			lost = true
			return answer{}
		}
		return a
	}
}

func behaves(b sandbox.Behaviour) scene { return scene{config: sandbox.Config{Behaviour: b}} }

func restricted(allow ...string) scene {
	allow = append(allow, "/v1/customers", "/v1/billing/meters")
	return scene{config: sandbox.Config{Keys: []sandbox.Key{{Secret: "rk_test_51HiddenHiddenHidden", Allow: allow}}}}
}

const (
	day      = 24 * time.Hour
	pastSums = "backlog fraction repeat correction cancellation near_future stream stream_repeat stream_mixed " + ofRoutes
	ofRoutes = "stream_after_single stream_cancellation stream_zero stream_negative stream_fraction"
	ofStream = "stream_repeat stream_mixed stream_report " + ofRoutes
	noStream = ofStream + " stream_outage_check"
)

// dropsSilently makes the sandbox accept an event, and never count it.
var dropsSilently = changeRequests(events, `cus_\w+`, "nobody")

// A Stripe that is slow, busy or unusual, but does what weir assumes, raises no false alarm.
func TestEverythingHolds(t *testing.T) {
	every := func(n int, kind fault.Kind, when fault.When) scene {
		rule := fault.Rule{Match: fault.Match{PathPrefix: "/v1/billing/meter_event", Every: n}, Action: fault.Action{Kind: kind, When: when}}
		return scene{config: sandbox.Config{Faults: []fault.Rule{rule}}}
	}
	for name, s := range map[string]scene{
		"usual":                   {},
		"temporary sandbox":       {config: sandbox.Config{Keys: []sandbox.Key{{Secret: "rkcs_test_weir"}}}},
		"three minutes to count":  {config: sandbox.Config{ProcessingDelay: 3 * time.Minute}},
		"four minutes to report":  {config: sandbox.Config{ReportInterval: 4 * time.Minute}},
		"one sample in a report":  {config: sandbox.Config{ReportSamples: 1}},
		"the hour ends meanwhile": {config: sandbox.Config{Start: time.Date(2000, 1, 1, 0, 59, 30, 0, time.UTC)}},
		"Stripe's rate limits":    {config: sandbox.Config{Limits: sandbox.StripeLimits()}},
		"server errors":           every(3, fault.Fail, fault.After),
		"lock timeouts":           every(2, fault.LockTimeout, fault.Before),
		"customer refused":        behaves(sandbox.Behaviour{UnknownCustomer: metering.Sync}),
		"repeats reported":        behaves(sandbox.Behaviour{StreamDuplicates: metering.ReportDuplicates}),
		"future in other words":   {tamper: changeReplies("cannot be more than 5 minutes in the future", "is too early")},
		"new meter refuses":       {tamper: during(time.Minute, answerInstead(events, "", refusal("No active meter found")))},
		"new meter drops":         {tamper: during(30*time.Second, dropsSilently)},
		"new meter has no sums":   {tamper: during(time.Minute, answerInstead("/event_summaries", "", refusal("No such meter")))},
		"lost reply, customer":    {tamper: losesFirstReply("/v1/customers")},
		"lost reply, cancel":      {tamper: losesFirstReply(adjustments)},
		"lost reply, deactivate":  {tamper: losesFirstReply("/deactivate")},
		"a list without data": {tamper: func(c call, next func(call) answer) answer {
			a := next(c)
			if c.URL.Path == reports {
				a.body = strings.ReplaceAll(a.body, `"data":{`, `"omitted":{`)
			}
			return a
		}},
	} {
		t.Run(name, func(t *testing.T) {
			report := s.run(t, 0)
			wantVerdicts(t, report, "", "")
			if s.err != nil || len(report.Leftovers) > 0 || !report.SawUsage() || report.Unfinished() {
				t.Errorf("error %v, leftovers %q", s.err, report.Leftovers)
			}
			if name == "usual" && (s.took > 5*time.Minute || len(s.progress) < int(s.took/time.Minute)) {
				t.Errorf("took %v, and said %q", s.took, s.progress)
			}
		})
	}
}

// Stripe's clock decides, however wrong this machine's is.
func TestClocksDiffer(t *testing.T) {
	s := scene{config: sandbox.Config{Start: time.Date(2000, 2, 15, 7, 10, 0, 0, time.UTC)}}
	wantVerdicts(t, s.run(t, 0), "", "")
}

func TestEachAssumptionBroken(t *testing.T) {
	cases := map[string]struct {
		scene     scene
		differ    string
		unchecked string
	}{
		"another formula": {scene: scene{tamper: changeReplies(`"formula":\s*"sum"`, `"formula":"count"`)}, differ: "meter"},
		"values doubled": {
			scene:  scene{tamper: changeRequests(events, `\[value\]=1&`, "[value]=9&")},
			differ: "event", unchecked: "hour " + pastSums,
		},
		"sums in another shape": {
			scene:  scene{tamper: changeReplies(`"start_time":\s*\d+`, `"start_time":1`)},
			differ: "event", unchecked: "hour " + pastSums,
		},
		"counted on arrival": {
			scene:  scene{tamper: byTimestamp(-35*day, -time.Minute, changeRequests(events, `&timestamp=\d+`, ""))},
			differ: "hour", unchecked: pastSums,
		},
		"backlog dropped":   {scene: scene{tamper: byTimestamp(-35*day, -day, dropsSilently)}, differ: "backlog"},
		"fractions refused": {scene: behaves(sandbox.Behaviour{WholeNumbersOnly: true}), differ: "fraction", unchecked: "stream_fraction"},
		"fractions cut":     {scene: scene{tamper: changeRequests(events, `2\.25`, "2")}, differ: "fraction", unchecked: "stream_fraction"},
		"repeat in other words": {
			scene:  scene{tamper: changeReplies("already exists with identifier", "is known as")},
			differ: "repeat_reply",
		},
		"repeats billed": {
			scene:  scene{config: sandbox.Config{UniquenessWindow: -1}},
			differ: "repeat_reply repeat stream_repeat", unchecked: "stream_after_single",
		},
		"sign ignored":      {scene: scene{tamper: changeRequests(events, `=-2`, "=2")}, differ: "correction", unchecked: "stream_negative"},
		"negatives ignored": {scene: scene{tamper: changeRequests(events, `=-2`, "=0")}, differ: "correction", unchecked: "stream_negative"},
		"negatives refused": {scene: scene{tamper: answerInstead(events, `=-2`, refusal("Must be positive"))}, differ: "correction", unchecked: "stream_negative"},
		"cancellation without effect": {
			scene: scene{tamper: func(c call, next func(call) answer) answer {
				if c.URL.Path != adjustments {
					return next(c)
				}
				identifier := regexp.MustCompile(`weir_[0-9a-f]{64}`).FindString(c.body)
				return answer{status: 200, body: `{"object": "billing.meter_event_adjustment", "cancel": {"identifier": "` + identifier + `"}}`}
			}},
			differ: "cancellation", unchecked: "stream_cancellation",
		},
		"cancellation refused": {
			scene:  scene{tamper: answerInstead(adjustments, "", refusal("Not supported"))},
			differ: "cancellation", unchecked: "cancellation_repeat stream_cancellation",
		},
		"cancellation in another shape": {
			scene:  scene{tamper: answerInstead(adjustments, "", answer{status: 200, body: `{"object": "adjustment"}`})},
			differ: "cancellation", unchecked: "cancellation_repeat stream_cancellation",
		},
		"second cancellation in other words": {
			scene:  scene{tamper: changeReplies("has already been cancelled", "is void")},
			differ: "cancellation_repeat",
		},
		"no future at all": {
			scene:  scene{tamper: byTimestamp(0, 5*time.Minute, answerInstead(events, "", refusal("Too early")))},
			differ: "near_future",
		},
		"future accepted":    {scene: behaves(sandbox.Behaviour{TimestampTooNew: metering.Async}), differ: "future"},
		"old usage accepted": {scene: behaves(sandbox.Behaviour{TimestampTooOld: metering.Async}), differ: "too_old"},
		"any meter accepted": {scene: behaves(sandbox.Behaviour{UnknownMeter: metering.Async}), differ: "unknown_meter"},
		"no reports": {
			scene:  scene{tamper: answerInstead(reports, "", answer{status: 200, body: `{"data": []}`})},
			differ: "unknown_customer stream_report", unchecked: "stream_zero",
		},
		"reports name something else": {
			scene:  scene{tamper: changeReplies(`"request":\{"identifier":"\w+"`, `"request":{"identifier":"req_1"`)},
			differ: "unknown_customer stream_report", unchecked: "stream_zero",
		},
		"stream in live mode only": {scene: behaves(sandbox.Behaviour{StreamLiveOnly: true}), differ: "stream", unchecked: noStream},
		"stream counts nothing": {
			scene:  scene{tamper: answerInstead(stream, "", answer{status: 200, body: "{}"})},
			differ: "stream", unchecked: ofStream,
		},
		"stream bills repeats": {
			scene:  behaves(sandbox.Behaviour{StreamDuplicates: metering.BillDuplicates}),
			differ: "stream_repeat", unchecked: "stream_after_single",
		},
		"routes kept apart":        {scene: behaves(apart), differ: "stream_after_single"},
		"streamed event not found": {scene: scene{tamper: cancelsNoStreamed(true)}, differ: "stream_cancellation"},
		"stream reports zero":      {scene: scene{tamper: streamReports("0")}, differ: "stream_zero"},
		"stream ignores the sign":  {scene: scene{tamper: changeRequests(stream, `"-2"`, `"2"`)}, differ: "stream_negative"},
		"stream cuts fractions":    {scene: scene{tamper: changeRequests(stream, `2\.25`, "2")}, differ: "stream_fraction"},
		"stream drops a whole batch": {
			scene:  scene{tamper: changeRequests(stream, `,\{[^{]*\{[^{]*"value":"8"\}[^{]*\}\]`, "]")},
			differ: "stream_mixed",
		},
		"reports name the batch": {
			scene: behaves(sandbox.Behaviour{ReportsNameRequests: true}), differ: "stream_report", unchecked: "stream_zero",
		},
		"check forbidden": {scene: scene{tamper: answerInstead(events, singleCheck, forbidden)}, differ: "outage_check"},
		"empty batch unreadable": {
			scene:  scene{tamper: answerInstead(stream, streamCheck, answer{status: 400, body: "Bad request"})},
			differ: "stream_outage_check",
		},
	}
	var broken []string
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		c := cases[name]
		broken = append(broken, strings.Fields(c.differ)...)
		t.Run(name, func(t *testing.T) { wantVerdicts(t, c.scene.run(t, 0), c.differ, c.unchecked) })
	}
	for _, a := range assumptions {
		if !slices.Contains(broken, a.name) {
			t.Errorf("no case breaks %s", a.name)
		}
	}
}

// What can't be known is neither right nor wrong.
func TestNotChecked(t *testing.T) {
	for name, c := range map[string]struct {
		scene     scene
		unchecked string
		says      string
	}{
		"no cancelling": {
			scene: restricted(events, "/v2/"), unchecked: "cancellation cancellation_repeat stream_cancellation",
			says: "write meter event adjustments",
		},
		"no API v2": {
			scene: restricted(events, adjustments), unchecked: "unknown_customer stream " + noStream, says: "Stripe sandbox",
		},
		"no sums": {
			scene: scene{tamper: answerInstead("/event_summaries", "", forbidden)}, unchecked: "event hour " + pastSums, says: "read meter events",
		},
		"still adding up": {
			scene: scene{config: sandbox.Config{ProcessingDelay: time.Hour}}, says: "still adding up",
			unchecked: "event hour backlog fraction repeat correction cancellation near_future unknown_customer stream " + ofStream,
		},
		"slow to add up": {
			scene: scene{config: sandbox.Config{ProcessingDelay: 6 * time.Minute}}, unchecked: "hour " + pastSums, says: "still adding up",
		},
		"stream is down": {
			scene: scene{tamper: answerInstead(stream, "", answer{})}, unchecked: "stream " + noStream, says: "failed 4 times",
		},
	} {
		t.Run(name, func(t *testing.T) {
			report := c.scene.run(t, 0)
			wantVerdicts(t, report, "", c.unchecked)
			if !slices.ContainsFunc(report.Results, func(r Result) bool { return strings.Contains(r.Detail, c.says) }) {
				t.Errorf("no line says %q", c.says)
			}
			if c.scene.took > DefaultWait+time.Minute {
				t.Errorf("took %v", c.scene.took)
			}
		})
	}
}

func TestInterruptedRunCleansUp(t *testing.T) {
	slow := func(c call, next func(call) answer) answer {
		a := next(c)
		time.Sleep(time.Second) // synctest's
		if c.Context().Err() != nil {
			return answer{}
		}
		return a
	}
	for _, after := range []time.Duration{500, 1500, 2500, 30_000, 75_000, 120_000, 190_000} {
		after *= time.Millisecond
		t.Run(after.String(), func(t *testing.T) {
			s := scene{tamper: slow}
			report := s.run(t, after)
			if !errors.Is(s.err, context.Canceled) || named(report, Differs) != "" || len(report.Leftovers) > 0 {
				t.Errorf("error %v, report %+v", s.err, report.Results)
			}
			if s.took > after+5*time.Second || !strings.HasPrefix(s.requests[len(s.requests)-1], "DELETE /v1/customers/") {
				t.Errorf("took %v, with the requests %q", s.took, s.requests)
			}
		})
	}
}

func TestFailedSetUpCleansUp(t *testing.T) {
	for name, c := range map[string]struct {
		scene scene
		says  string
	}{
		"no meters": {
			scene: scene{config: sandbox.Config{Keys: []sandbox.Key{{Secret: "rk_test_weir", Allow: []string{"/v1/customers"}}}}},
			says:  "permission to write meters",
		},
		"no customers": {scene: scene{config: sandbox.Config{Keys: []sandbox.Key{{Secret: "rk_test_weir"}}}}, says: "permission to write customers"},
		"lost reply":   {scene: scene{tamper: losesFirstReply("/v1/billing/meters")}, says: "create meter"},
		"live mode":    {scene: scene{tamper: changeReplies(`"livemode":\s*false`, `"livemode":true`)}, says: "live mode"},
	} {
		t.Run(name, func(t *testing.T) {
			report := c.scene.run(t, 0)
			if c.scene.err == nil || !strings.Contains(c.scene.err.Error(), c.says) || len(report.Leftovers) > 0 {
				t.Errorf("error %v, leftovers %q", c.scene.err, report.Leftovers)
			}
			if slices.Contains(c.scene.requests, "POST "+events) {
				t.Error("an event was sent")
			}
		})
	}
}

func TestLeftoversAreNamed(t *testing.T) {
	s := scene{tamper: answerInstead("/deactivate", "", refusal("Not now"))}
	report := s.run(t, 0)
	if len(report.Leftovers) != 1 || !strings.Contains(report.Leftovers[0], "weir_test_") {
		t.Errorf("got %q", report.Leftovers)
	}
}

func TestLiveKeyIsRefused(t *testing.T) {
	for _, key := range []stripe.Key{"sk_live_weir", "rk_live_weir"} {
		if _, err := New(Config{Lane: stripe.Config{Key: key, URL: "http://127.0.0.1:1"}}); !errors.Is(err, ErrLiveKey) {
			t.Errorf("%v: got %v", key, err)
		}
	}
}

func TestSavedRepliesHaveNoSecrets(t *testing.T) {
	s := scene{tamper: func(c call, next func(call) answer) answer {
		credentials := strings.TrimPrefix(c.Header.Get("Authorization"), "Bearer ")
		switch {
		case c.URL.Path == adjustments:
			return refusal("The key " + credentials + " of acct_Hidden: see https://dashboard.stripe.com/b/Hidden")
		case c.URL.Path == stream && strings.Contains(c.body, `"value":"10"`):
			return refusal("Bad token " + credentials)
		case c.URL.Path == reports:
			return answer{status: 404, body: "<p>Not for " + credentials + "</p>"}
		}
		return next(c)
	}}
	var saved bytes.Buffer
	if err := s.run(t, 0).Save(&saved, "v1"); err != nil {
		t.Fatal(err)
	}
	if found := regexp.MustCompile(`.*(Hidden|token_test_).*`).FindAllString(saved.String(), -1); found != nil {
		t.Errorf("has secrets: %q", found)
	}
	for _, want := range []string{"already exists with identifier", "Request-Id", "aggregated_value", `"verdict": "differs"`} {
		if !strings.Contains(saved.String(), want) || !json.Valid(saved.Bytes()) {
			t.Errorf("lacks %q, or isn't JSON", want)
		}
	}
}
