package measure

import (
	"fmt"
	"slices"
)

func (d Distribution) Row(name string) []string {
	row := []string{name}
	for _, v := range []float64{d.Mean, d.P10, d.P50, d.P90, d.P99, d.P999, d.Max} {
		row = append(row, fmt.Sprintf("%.2f", v))
	}
	return append(row, fmt.Sprintf("%d items", d.Count))
}

func GoalWords(sign string, value float64, met bool) string {
	if met {
		return fmt.Sprintf("goal %s %g: met", sign, value)
	}
	return fmt.Sprintf("goal %s %g: missed", sign, value)
}

func Mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// Rows returns the report as a table.
func (s *Soak) Rows() [][]string {
	title := fmt.Sprintf("asked for %.0f/s, %.0f ms provider", s.Rate, s.Latency)
	if s.Relays > 1 {
		title += fmt.Sprintf(", %d relays", s.Relays)
	}
	if s.Distance > 0 {
		title += fmt.Sprintf(", %g ms to Postgres", s.Distance)
	}
	rows := [][]string{
		{title, "mean", "p10", "p50", "p90", "p99", "p99.9", "max", "ms"},
		s.Arrived.Row(soakWays[s.Way]),
	}
	if s.Outbox != nil && s.Outbox.Small.Count > 0 {
		rows = append(rows, s.Outbox.Small.Row(fmt.Sprintf("  without the %d largest customers", largeCustomers)))
	}
	if s.Accepted.Count > 0 {
		rows = append(rows, s.Accepted.Row("commit → accepted"))
	}
	latency, p99, most := s.latencyGoal()
	verdict := GoalWords("≤", most, p99 <= most && s.Lost == 0)
	if !s.hasLatencyGoal() {
		verdict = "no goal with faults"
	}
	var ofWay [][]string
	switch {
	case s.Usage != nil:
		ofWay = s.Usage.rows()
	case s.Outbox != nil:
		ofWay = s.Outbox.rows()
	}
	return slices.Concat(rows, [][]string{
		{"p99 " + latency, fmt.Sprintf("%.0f ms", p99), verdict},
		{"longest wait", fmt.Sprintf("%.0f ms", s.Arrived.Max)},
		{"CPU of the relay", fmt.Sprintf("%.2f cores", s.Cores), GoalWords("≤", s.Goal.Cores, s.Cores <= s.Goal.Cores)},
		{s.unit() + "s", fmt.Sprint(s.Items), fmt.Sprintf("in %.0f s", s.Seconds)},
	}, ofWay, [][]string{
		{"lost", fmt.Sprint(s.Lost), "must be 0"},
		{"billed twice", fmt.Sprint(s.Twice), "must be 0"},
		{"stale writes", fmt.Sprint(s.Stale)},
		{"WAL written per " + s.unit(), fmt.Sprintf("%.0f B", s.Expense.WALBytes)},
		{"HOT updates", fmt.Sprintf("%.2f", s.Expense.HOT)},
		{"CPU of Postgres", fmt.Sprintf("%.2f cores", s.Expense.PostgresCPU/s.Seconds)},
		{"CPU time of Postgres and relays", fmt.Sprintf("%.1f s", s.Expense.PostgresCPU+s.Expense.RelayCPU)},
		{"CPU time of producers and destination", fmt.Sprintf("%.1f s", s.OwnCPU)},
		{"memory of the relay", Mebibytes(s.Expense.MaxRSS) + " at most"},
	}, s.intervalRows())
}

// unit is what the soak's producers commit.
func (s *Soak) unit() string {
	if s.Way == "usage" {
		return "event"
	}
	return "item"
}

// Rows returns the report as a table.
func (m *Memory) Rows() [][]string {
	return [][]string{
		{"memory of the relay", "", fmt.Sprintf("%d items waiting, provider down", m.Items)},
		{"before the first item", Mebibytes(m.Empty)},
		{"peak while items arrive", Mebibytes(m.Live)},
		{"peak after a restart", Mebibytes(m.Restarted), GoalWords("≤", float64(m.Goal>>20), m.Met) + " (MiB)"},
	}
}

// Rows returns the report as a table.
func (y *Years) Rows() [][]string {
	small, large := y.Sizes[0], y.Sizes[1]
	whole := func(v float64) string { return fmt.Sprintf("%.0f", v) }
	rows := [][]string{
		{"pages, idle", "in a run", "", "in an hour", ""},
		{"items", fmt.Sprint(small.Items), fmt.Sprint(large.Items), fmt.Sprint(small.Items), fmt.Sprint(large.Items)},
	}
	for i, s := range small.Runs {
		l := large.Runs[i]
		rows = append(rows, []string{s.Timers, fmt.Sprint(s.Pages), fmt.Sprint(l.Pages), whole(s.PerHour), whole(l.PerHour)})
	}
	return append(rows,
		[]string{"all", "", "", whole(small.PerHour), whole(large.PerHour)},
		[]string{"ratio of an hour", fmt.Sprintf("%.2f", y.Ratio), GoalWords("≤", y.Goal, y.Ratio <= y.Goal)},
		[]string{"highest ratio of a run", fmt.Sprintf("%.2f", y.Worst), GoalWords("≤", y.Goal, y.Worst <= y.Goal)},
		[]string{"bytes of an item", whole(large.Bytes.Item)},
		[]string{"bytes of a window", whole(large.Bytes.Window)},
		[]string{"bytes of a row of usage", whole(large.Bytes.Usage)})
}
