package admin

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/destinations"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Only the items of lanes that bill are judged by the rules for payloads. No lane here is called.
func TestCausesInOtherLanes(t *testing.T) {
	file := t.TempDir() + "/weir.yaml"
	if err := os.WriteFile(file, []byte(`lanes:
  q: {type: sqs, sqs: {queue_url: 'http://127.0.0.1:1/1/{kind}', kinds: [paid]}}
  m: {type: metronome, metronome: {url: 'http://127.0.0.1:1', token: secret, mode: test}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	settings, err := config.Load(config.Sources{Types: destinations.Types(), File: file})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ lane, kind, code, answer, advice string }{
		{"q", "paid", "no_queue", "Unknown for 1 item: in a lane of type sqs", "Create the queue"},
		{"q", "paid", "kms_refused", "Unknown for 1 item: in a lane of type sqs", "Enable the key"},
		{"q", "paid", "no_approval", "Unknown", "weir requeue"},
		{"q", "paid", "kind_not_listed", "Yes", "the lane's kinds"},
		{"q", "void", "kind_not_listed", "No. 1 item would be quarantined again: lane q doesn't allow the kind void", "weir requeue"},
		{"m", "usage", "no_meter", "No. 1 item would be quarantined again: meter is missing", "weir replace"},
		{"m", "usage", "mode_mismatch", "Unknown for 1 item: in a lane of type metronome", "weir requeue"},
		{"gone", "paid", "no_route", "Unknown for 1 item: these settings have no lane gone", "Bind a queue"},
	} {
		c := causes{db: &Database{Settings: settings}}
		r := &machine.Record{Exporter: tt.lane, SubjectKind: tt.kind, State: machine.Quarantined, QuarantineReason: &tt.code, Payload: []byte(`{}`)}
		c.check(t.Context(), r)
		if answer, advice := c.answer().Answer, strings.Join(Advice(r, Billed), " "); !strings.HasPrefix(answer, tt.answer) || !strings.Contains(advice, tt.advice) {
			t.Errorf("%+v: got %q and %q", tt, answer, advice)
		}
	}
}

// The pause of a broker's lane shows the exporter's last error, and needs a person unless the broker is only away.
func TestCauseOfAPause(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, tt := range []struct {
		paused, cause string
		since         *time.Time
		severity      problem.Severity // "" if there is no problem
		fix           string
	}{
		{schedule.Unauthorized, "access_refused: exchange 'd'", &now, problem.Page, "user access"},
		{schedule.Unauthorized, "queue_forbidden: AccessDenied", nil, problem.Page, "sqs:SendMessage"},
		{schedule.RateLimited, "full: maximum bytes exceeded", &now, problem.Page, mendRoom},
		{schedule.Unreachable, "blocked: see its alarms", &now, problem.Page, mendRoom},
		{schedule.Unreachable, "unreachable: connection refused", &now, problem.Note, ""},
		{schedule.RateLimited, "full: maximum bytes exceeded", nil, "", ""},
	} {
		pause := &relay.Pause{Since: now, Causes: []relay.FailedCall{{Cause: "timeout"}}, Latest: []relay.FailedCall{{Cause: tt.cause}}}
		f, l := &Flow{Now: now}, &Lane{Lane: "q", Since: tt.since}
		l.join(&monitor.Relay{Report: &monitor.Report{Lanes: map[string]monitor.LaneReport{"q": {Paused: tt.paused, Pause: pause}}}})
		l.Settings = home.Lane{Type: "rabbitmq"}
		f.add(l)
		switch got := standstills(f); {
		case tt.severity == "" && len(got) == 0:
		case len(got) != 1, !got[0].Is(delivery.CantSend), got[0].Severity != tt.severity, got[0].Lane != "q":
			t.Errorf("%s: got %+v, want the severity %q", tt.cause, got, tt.severity)
		case !strings.Contains(got[0].Text, tt.cause), !strings.Contains(got[0].Fix, tt.fix),
			strings.HasPrefix(got[0].Text, HarmlessPause) == got[0].Needy():
			t.Errorf("%s: got %+v, want that cause and the advice %q", tt.cause, got, tt.fix)
		}
	}
}

// A destination that answers with errors is neither called unreachable, nor taken for a person's pause.
func TestFailingDestinationIsNamedByItsAnswer(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, tt := range []struct{ laneType, cause, standstill, fix string }{
		{"webhook", "http_500: no such order", "can't send: HTTP 500", " log "},
		{"stripe", "api_error: HTTP 503 req_1: try again", "can't send: HTTP 503", "status page of Stripe"},
		{"webhook", "timeout: no answer in 10s", "can't send: timeout", " reach "},
		{"webhook", "unreachable: connection refused", "can't send: unreachable", " reach "},
	} {
		since := now.Add(-6 * time.Minute)
		pause := &relay.Pause{Since: since, Latest: []relay.FailedCall{{Cause: tt.cause}}}
		report := monitor.LaneReport{Paused: schedule.Unreachable, Pause: pause}
		l := &Lane{Lane: "q", Since: &since}
		l.join(&monitor.Relay{Report: &monitor.Report{Lanes: map[string]monitor.LaneReport{"q": report}}})
		l.Settings = home.Lane{Type: tt.laneType}
		f := &Flow{Now: now}
		f.add(l)
		got := standstills(f)
		if l.Standstill() != tt.standstill || len(got) != 1 || got[0].Code != "delayed.cant_send" || !strings.Contains(got[0].Fix, tt.fix) {
			t.Errorf("%s: the lane %s, with %+v", tt.cause, l.Standstill(), got)
		}
	}
}
