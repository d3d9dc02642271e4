package metronome

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

func sending(t *testing.T, s *sandbox.Sandbox, uses ...Use) *Exporter {
	t.Helper()
	e, err := NewFor(*local(serve(t, s)), uses)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close() })
	return e
}

// metric returns a metric of the events tokens, whose id is its name.
func metric(name, aggregation, key string, filters ...sandbox.Filter) sandbox.Metric {
	m := sandbox.Metric{ID: name, Name: name, Aggregation: aggregation, Key: key, EventTypes: sandbox.Filter{In: []string{"tokens"}}, Properties: filters}
	if key != "" {
		m.Properties = append(m.Properties, sandbox.Filter{Name: key, Exists: new(true)})
	}
	return m
}

// Windows are held back only if no metric can bill them rightly.
func TestMetricsAgainstMeters(t *testing.T) {
	sum, count := metric("sum", "SUM", "value"), metric("count", "COUNT", "")
	large := metric("large", "SUM", "value", sandbox.Filter{Name: "model", In: []string{"large"}})
	rest := metric("rest", "SUM", "value", sandbox.Filter{Name: "model", NotIn: []string{"large"}})
	sql := sandbox.Metric{ID: "sql", Name: "sql", SQL: "SELECT sum(properties.value) FROM events WHERE event_type = 'tokens'"}
	otherSQL := sandbox.Metric{SQL: "SELECT count(*) FROM events WHERE event_type = 'mails'"}
	with := func(m sandbox.Metric, change func(*sandbox.Metric)) sandbox.Metric { change(&m); return m }
	archive := func(m *sandbox.Metric) { m.ArchivedAt = new(time.Now()) }
	type metrics = []sandbox.Metric
	for name, tt := range map[string]struct {
		aggregate string
		metrics   metrics
		issues    string
		meter     string
	}{
		"right":                {"max", metrics{sum}, "", "{sum sum}"},
		"in lower case":        {"sum", metrics{metric("sum", "sum", "value")}, "", "{sum sum}"},
		"for all event types":  {"sum", metrics{with(sum, func(m *sandbox.Metric) { m.EventTypes.In = nil })}, "", "{sum sum}"},
		"a level":              {"last", metrics{metric("latest", "LATEST", "value")}, "", "{latest last}"},
		"a level that adds up": {"last", metrics{sum}, "error meter_formula", "{ sum}"},
		"count":                {"count", metrics{count}, "error meter_formula", "{ sum}"},
		"max":                  {"max", metrics{metric("max", "MAX", "value")}, "error meter_formula", "{ sum}"},
		"unique":               {"unique", metrics{metric("unique", "UNIQUE", "value")}, "error meter_formula", "{ sum}"},
		"another key":          {"sum", metrics{metric("sum", "SUM", "amount")}, "error meter_formula", "{ sum}"},
		"right and wrong":      {"sum", metrics{count, sum}, "warning meter_other", "{sum sum}"},
		"wrong is archived":    {"sum", metrics{with(count, archive), sum}, "", "{sum sum}"},
		"right is archived":    {"sum", metrics{with(sum, archive)}, "warning meter_inactive", "{sum sum}"},
		"none":                 {"sum", metrics{sandbox.Summing("mails"), otherSQL}, "error meter_unknown", "{ sum}"},
		"a missing property":   {"sum", metrics{metric("eu", "SUM", "value", sandbox.Filter{Name: "region", In: []string{"eu"}})}, "error meter_filters", "{ sum}"},
		"a group key":          {"sum", metrics{metric("sum", "SUM", "value", sandbox.Filter{Name: "model", Exists: new(true)})}, "", "{sum sum}"},
		"one for each value":   {"sum", metrics{large, rest}, "warning meter_filters", "{large,rest sum}"},
		"filters that overlap": {"sum", metrics{large, with(large, func(m *sandbox.Metric) { m.ID = "twin" })}, "warning meter_filters", "{large }"},
		"sql":                  {"sum", metrics{sql}, "warning meter_sql", "{sql }"},
		"sql and wrong":        {"sum", metrics{sql, count}, "warning meter_sql, warning meter_other", "{sql }"},
	} {
		t.Run(name, func(t *testing.T) {
			s := sandbox.New(sandbox.Config{Metrics: tt.metrics, PageSize: 1})
			e := sending(t, s, Use{Name: "api", Aggregate: tt.aggregate, Event: "tokens", Dimensions: []string{"model"}})
			issues, err := environment.Of(e).Inspect(t.Context())
			var got []string
			for _, issue := range issues {
				got = append(got, map[exporter.Severity]string{exporter.Error: "error ", exporter.Warning: "warning "}[issue.Severity]+issue.Code)
			}
			if meter := fmt.Sprint(environment.Of(e).Records().MeterFor("tokens")); err != nil || strings.Join(got, ", ") != tt.issues || meter != tt.meter {
				t.Errorf("got %+v and the meter %s, %v", issues, meter, err)
			}
			items := newItems(2)
			items[0].SubjectKind = "window"
			o := e.Deliver(t.Context(), items)
			code := map[string]string{
				"error meter_formula": wrongFormula, "error meter_unknown": "meter_unknown", "error meter_filters": "meter_unknown",
			}[tt.issues]
			if o[0].Code != cmp.Or(code, "http_200") || (code != "") != (s.Len() == 1) || o[1].Kind != exporter.Accepted {
				t.Errorf("got %+v", o)
			}
		})
	}
}

func TestWindowsAreSentIfMetricsCannotBeRead(t *testing.T) {
	for _, status := range []int{401, 403, 404, 429, 500} {
		s := sandbox.New(sandbox.Config{Metrics: []sandbox.Metric{metric("count", "COUNT", "")}})
		s.Refuse(status, sandbox.ListMetrics)
		e, items := sending(t, s, Use{Name: "tokens", Event: "tokens"}), newItems(1)
		items[0].SubjectKind = "window"
		if o := e.Deliver(t.Context(), items)[0]; o.Kind != exporter.Accepted {
			t.Errorf("%d: got %+v", status, o)
		}
	}
}

func TestSums(t *testing.T) {
	midnight := time.Date(2026, 3, 4, 0, 0, 0, 0, time.UTC)
	for _, empty := range []sandbox.Empty{sandbox.EmptyNull, sandbox.EmptyZero, sandbox.EmptyAbsent} {
		s := sandbox.New(sandbox.Config{Metrics: []sandbox.Metric{sandbox.Summing("tokens")}, Empty: empty, PageSize: 20, Clock: func() time.Time { return midnight.Add(12 * time.Hour) }})
		id := s.AddCustomer(sandbox.Customer{Aliases: []string{"a&b", "c"}})
		s.AddCustomer(sandbox.Customer{Aliases: []string{"gone"}, ArchivedAt: new(midnight.Add(-time.Hour))})
		for i, value := range []string{"9", "0.1", "123456789012.345", "-2", "9"} {
			at := midnight.Add(time.Duration(i-2) * time.Hour)
			if err := s.Add(sandbox.Event{TransactionID: fmt.Sprint(i), CustomerID: []string{id, "c"}[i%2], EventType: "tokens", Timestamp: at, Properties: map[string]string{"value": value}}); err != nil {
				t.Fatal(err)
			}
		}
		records := environment.Of(sending(t, s)).Records()
		meters, err := records.MetersByEvent(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		of := reconcile.SummaryRequest{Meter: meters["tokens"], From: midnight.Add(-time.Hour), To: midnight.Add(2 * time.Hour)}
		want := fmt.Sprint(map[int64]string{of.From.Unix(): "0.1", midnight.Unix(): "123456789012.345", midnight.Unix() + 3600: "-2"})
		for _, of.Customer = range []string{"a&b", id} {
			before := s.Requests(sandbox.Sums, sandbox.ListCustomers)
			d, err := records.Details(t.Context(), of)
			if err != nil || fmt.Sprint(d.Sums) != want || len(d.Aliases) != 2 || d.Requests != s.Requests(sandbox.Sums, sandbox.ListCustomers)-before {
				t.Errorf("%s: got %+v, %v", of.Customer, d, err)
			}
		}
		for _, of.Customer = range []string{"nobody", sandbox.UUID("nobody"), "gone"} {
			if _, err := records.Summaries(t.Context(), of); !errors.Is(err, reconcile.ErrUnknown) {
				t.Errorf("%s: got %v", of.Customer, err)
			}
		}
		if err := records.TrySummaries(t.Context()); err != nil {
			t.Error(err)
		}
		s.Refuse(http.StatusForbidden, sandbox.Sums)
		if err := records.TrySummaries(t.Context()); !errors.Is(err, reconcile.ErrDenied) {
			t.Errorf("got %v", err)
		}
	}
}

func TestFind(t *testing.T) {
	s := sandbox.New(sandbox.Config{})
	e, items := sending(t, s), newItems(4)
	for i := range items {
		items[i].InsertedAt = time.Now()
	}
	items[3].InsertedAt = time.Now().Add(-(34*24 - 1) * time.Hour) // too old for the search
	earlier := slices.Clone(items[:2])
	earlier[1].Payload = []byte(usage("tokens", 80))
	e.Deliver(t.Context(), earlier)
	e.Deliver(t.Context(), items[:2])
	found, err := environment.Of(e).Records().Find(t.Context(), items, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []reconcile.Verdict{reconcile.Counted, reconcile.CannotTell, reconcile.NotCounted, ""} {
		if found[i].Verdict != want {
			t.Errorf("item %d: got %+v, want %q", i, found[i], want)
		}
	}
	if !strings.HasPrefix(found[1].Kept, "80 for ") || !strings.Contains(found[1].Why, found[1].Kept) {
		t.Errorf("got %q", found[1].Why)
	}
	// After a 429, Metronome is left alone for a while.
	s.Refuse(http.StatusTooManyRequests, sandbox.Search)
	for range 3 {
		if _, err := environment.Of(e).Records().Find(t.Context(), []machine.Item{items[0]}, time.Now()); err == nil {
			t.Error("the search wasn't refused")
		}
	}
	if n := s.Requests(sandbox.Search); n != 2 {
		t.Errorf("got %d searches", n)
	}
}
