package sandbox

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
)

type sumsRequest struct {
	From      time.Time `json:"starting_on"`
	To        time.Time `json:"ending_before"`
	Window    string    `json:"window_size"`
	Customers []string  `json:"customer_ids"`
	Metrics   []named   `json:"billable_metrics"`
}

type named struct {
	ID string `json:"id"`
}

type sum struct {
	Customer   string    `json:"customer_id"`
	Metric     string    `json:"billable_metric_id"`
	MetricName string    `json:"billable_metric_name"`
	From       time.Time `json:"start_timestamp"`
	To         time.Time `json:"end_timestamp"`
	Value      *float64  `json:"value"`
}

func (s *Sandbox) sums(r *http.Request) (any, error) {
	const day = 24 * time.Hour
	var in sumsRequest
	if err := errors.Join(Decode(r, &in), checkIDs(in.Customers)); err != nil {
		return nil, err
	}
	span := in.To.Sub(in.From)
	window := map[string]time.Duration{"HOUR": time.Hour, "DAY": day, "NONE": span}[strings.ToUpper(in.Window)]
	switch {
	case !in.From.Equal(in.From.Truncate(day)) || !in.To.Equal(in.To.Truncate(day)):
		return nil, errors.New("starting_on and ending_before must be at midnight UTC")
	case span <= 0 || span > 400*day:
		return nil, errors.New("ending_before must be after starting_on, by at most 400 days")
	case window == 0:
		return nil, errors.New("window_size must be HOUR, DAY or NONE")
	case r.URL.Query().Has("limit"):
		return nil, errors.New("limit isn't a parameter of this endpoint")
	}
	var rows []sum
	for _, c := range s.Customers() {
		for _, m := range s.Metrics() {
			if (in.Customers == nil || slices.Contains(in.Customers, c.ID)) && (in.Metrics == nil || slices.Contains(in.Metrics, named{m.ID})) {
				rows = append(rows, s.windows(c, m, in.From.UTC(), in.To.UTC(), window)...)
			}
		}
	}
	return Page(s, r, rows)
}

func (s *Sandbox) windows(c Customer, m Metric, from, to time.Time, window time.Duration) (rows []sum) {
	events := make([][]Event, to.Sub(from)/window)
	for _, e := range s.Matching(c, m, from, to, s.Now()) {
		i := e.Timestamp.Sub(from) / window
		events[i] = append(events[i], e)
	}
	for i, of := range events {
		start := from.Add(time.Duration(i) * window)
		row := sum{Customer: c.ID, Metric: m.ID, MetricName: m.Name, From: start, To: start.Add(window)}
		if of != nil || s.cfg.Empty == EmptyZero {
			row.Value = new(m.Aggregate(of).InexactFloat64())
		}
		if of != nil || s.cfg.Empty != EmptyAbsent {
			rows = append(rows, row)
		}
	}
	return rows
}
