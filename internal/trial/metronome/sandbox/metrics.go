package sandbox

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
)

// AddMetric adds a metric, or replaces the one with its ID, and returns the ID. A new metric counts only the events
// that arrive from now on.
func (s *Sandbox) AddMetric(m Metric) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.ID = cmp.Or(m.ID, UUID("metric", len(s.metrics)))
	m.missed = len(s.events)
	if i := slices.IndexFunc(s.metrics, func(other Metric) bool { return other.ID == m.ID }); i >= 0 {
		m.missed = s.metrics[i].missed
	}
	s.metrics = append(slices.DeleteFunc(s.metrics, func(other Metric) bool { return other.ID == m.ID }), m)
	return m.ID
}

// Metrics returns all metrics, also the archived ones.
func (s *Sandbox) Metrics() []Metric {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.metrics)
}

func (s *Sandbox) listMetrics(r *http.Request) (any, error) {
	all := r.URL.Query().Get("include_archived") == "true"
	return Page(s, r, slices.DeleteFunc(s.Metrics(), func(m Metric) bool { return m.ArchivedAt != nil && !all }))
}

func (s *Sandbox) createMetric(r *http.Request) (any, error) {
	var m Metric
	switch err := Decode(r, &m); {
	case err != nil:
		return nil, err
	case m.ID != "" || m.Name == "":
		return nil, errors.New("need a name, and no id")
	case m.SQL != "":
	case !slices.Contains([]string{"SUM", "COUNT", "MAX", "UNIQUE", "LATEST"}, m.Aggregation):
		return nil, errors.New("aggregation_type must be SUM, COUNT, MAX, UNIQUE or LATEST")
	case m.Aggregation != "COUNT" && !slices.ContainsFunc(m.Properties, func(f Filter) bool { return f.Name == m.Key }):
		return nil, errors.New("aggregation_key must be the name of one of the property_filters")
	}
	return map[string]any{"data": map[string]string{"id": s.AddMetric(m)}}, nil
}
