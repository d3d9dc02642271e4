package stripe

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
)

func TestOnlyALiveKeyOfTheOwnAccountOverflows(t *testing.T) {
	for name, tt := range map[string]struct {
		cfg  Config
		want bool
	}{
		"a live key":                {Config{Key: "sk_live_weir"}, true},
		"a connected account":       {Config{Key: "sk_live_weir", Account: "acct_1", Connect: true}, false},
		"a test key":                {Config{Key: "sk_test_weir"}, false},
		"a test key behind a proxy": {Config{Key: "sk_test_weir", URL: "http://127.0.0.1:1"}, false},
	} {
		tt.cfg.Overflow = true
		if got := tt.cfg.withDefaults(); got.overflows() != tt.want {
			t.Errorf("%s: want %t", name, tt.want)
		}
	}
}

func TestStripesAPIIsNotTheStreamsAddress(t *testing.T) {
	for url, want := range map[string]string{"": "", "https://api.stripe.com": "", "http://127.0.0.1:1": "http://127.0.0.1:1"} {
		if got := (Config{URL: url}).withDefaults().StreamURL; got != want {
			t.Errorf("with the url %q, the stream is at %q", url, got)
		}
	}
}

func TestSingleCallsVerifyAMeter(t *testing.T) {
	zero := time.Unix(1e9, 0)
	at := func(ms int) time.Time { return zero.Add(time.Duration(ms) * time.Millisecond) }
	v := newVerification(map[string]Feature{"chat": {Meter: "tokens"}})
	ev := &payload.Event{Meter: "tokens", Customer: "cus_a"}
	refuse := func(code string, ms int) {
		v.refuse(ev, refusedCall{at: at(ms), outcome: exporter.Outcome{Code: code}})
	}
	overflows := func(when string, ms, names int) {
		t.Helper()
		if got := v.names(at(ms)); len(got) != names {
			t.Errorf("%s: %v may overflow", when, got)
		}
	}
	overflows("at first", 0, 0)
	v.accept(ev, true, at(0), at(100))
	overflows("after an acceptance", 200, 2)
	overflows("five seconds later", 5100, 0)
	v.accept(ev, true, at(6000), at(6100))
	overflows("after the next one", 6200, 2)

	refuse("meter_inactive", 6300)
	overflows("after a refusal", 6300, 0)
	v.accept(ev, true, at(6250), at(6400))
	overflows("after an acceptance that the refusal has overtaken", 6400, 0)
	refuse("meter_inactive", 6500)
	lapses := v.takeLapses()
	if len(lapses) != 1 || lapses[0].Customers != nil || lapses[0].From != at(6000).Add(-validatedWithin) || lapses[0].Until != at(6300) {
		t.Errorf("got the lapses %+v", lapses)
	}

	v.accept(ev, true, at(7000), at(7100))
	refuse(codeNoSuchCustomer, 7200)
	overflows("after a refusal for a customer", 7200, 2)
	if lapses := v.takeLapses(); len(lapses) != 1 || len(lapses[0].Customers) != 1 {
		t.Errorf("got the lapses %+v", lapses)
	}
	refuse("http_400", 7300)
	overflows("after a refusal for an unknown reason", 7300, 0)
}
