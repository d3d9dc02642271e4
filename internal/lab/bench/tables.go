package bench

import (
	"fmt"
	"slices"
)

// The Rows methods return the reports of weir bench as tables.

// Rows returns the report as a table.
func (l *Latency) Rows() [][]string {
	rows := [][]string{
		{"commit → provider, " + fmt.Sprintf("%.0f items/s", l.Rate), "mean", "p10", "p50", "p90", "p99", "p99.9", "max", "ms"},
		l.Floor.row("floor"), l.FloorClaimed.row("  to the claim"),
		l.Weir.row("weir"), l.WeirClaimed.row("  to the claim"), l.Accepted.row("weir, commit → accepted"),
		{"ratio p10", fmt.Sprintf("%.2f", l.Ratio.P10), "what a quiet machine would show"},
		{"ratio p50", fmt.Sprintf("%.2f", l.Ratio.P50), goal("≤", l.Goal.P50, l.Ratio.P50 <= l.Goal.P50)},
		{"ratio p99", fmt.Sprintf("%.2f", l.Ratio.P99), goal("≤", l.Goal.P99, l.Ratio.P99 <= l.Goal.P99)},
	}
	for _, of := range []struct {
		name string
		s    Slowest
	}{{"floor", l.FloorSlowest}, {"weir", l.WeirSlowest}} {
		rows = append(rows, []string{of.name + ", slowest hundredth", fmt.Sprintf("%.2f ms to the claim, and %.2f ms to the provider", of.s.Claimed, of.s.Arrived)})
	}
	rows = append(rows, []string{"claims before the commit could be seen", fmt.Sprintf("%.3f", l.Unseen)})
	if l.Busy != nil {
		rows = append(rows, l.Busy.rows()...)
	}
	if l.Started != nil {
		rows = append(rows, l.Started.rows()...)
	}
	return append(rows, expenses("floor", l.FloorExpense, "weir", l.WeirExpense)...)
}

// Rows returns the report as a table.
func (d *Drain) Rows() [][]string {
	stream := "reading the log"
	if !d.Stream {
		stream = "without the stream"
	}
	ceiling, weir := "ceiling", "weir"
	if d.Ordered {
		ceiling, weir = "unordered", "ordered"
	}
	rows := [][]string{
		{ceiling, fmt.Sprintf("%.0f items/s", d.Ceiling), rates(d.CeilingRates)},
		{weir + ", " + stream, fmt.Sprintf("%.0f items/s", d.Weir), rates(d.WeirRates)},
		{"ratio", fmt.Sprintf("%.2f", d.Ratio), goal("≥", d.Goal, d.Met)},
		{"CPU an item, ratio", fmt.Sprintf("%.2f", d.CPU.Ratio)},
		{"log written, ratio", fmt.Sprintf("%.2f", d.WAL.Ratio), goal("≤", d.WAL.Goal, d.WAL.Met)},
	}
	if d.Stream {
		rows = append(rows, []string{"log read to its end", fmt.Sprintf("%.1f s later", median(d.ReadAfter))})
	}
	return append(rows, expenses(ceiling, d.CeilingExpense, weir, d.WeirExpense)...)
}

// Rows returns the report as a table.
func (p *Poison) Rows() [][]string {
	rows := [][]string{{fmt.Sprintf("the others, %.0f items/s, %s", p.Rate, p.Kind), "mean", "p10", "p50", "p90", "p99", "p99.9", "max", "ms"}}
	for _, s := range p.Shares {
		rows = append(rows, s.Accepted.row(fmt.Sprintf("%d %% of customers fail", s.Percent)))
	}
	for _, s := range p.Shares[1:] {
		rows = append(rows, []string{fmt.Sprintf("%d %%, ratio p50", s.Percent), fmt.Sprintf("%.2f", s.P50)},
			[]string{fmt.Sprintf("%d %%, ratio p99", s.Percent), fmt.Sprintf("%.2f", s.P99), goal("≤", p.Goal, s.P99 <= p.Goal),
				fmt.Sprintf("rounds %.2f", s.Rounds), fmt.Sprintf("%d never came", s.Waiting)})
	}
	return rows
}

// Rows returns the report as a table.
func (k *HotKey) Rows() [][]string {
	var rows [][]string
	for _, b := range k.Bursts {
		rows = append(rows, b.rows(k.Goal.Burst)...)
	}
	for _, b := range k.Behind {
		rows = append(rows, b.rows(k.Goal.Behind)...)
	}
	for _, s := range k.Slow {
		rows = append(rows, s.row())
	}
	if len(k.Cases) > 0 {
		rows = append(rows, []string{fmt.Sprintf("the others, %.0f items/s", k.Rate), "mean", "p10", "p50", "p90", "p99", "p99.9", "max", "ms"})
	}
	for _, c := range k.Cases {
		rows = append(rows, c.Others.row(c.name()))
	}
	for _, c := range k.Cases {
		if c.Hot == 0 {
			continue
		}
		rows = append(rows,
			[]string{c.name() + ", ratio p99", fmt.Sprintf("%.2f", c.P99), goal("≤", k.Goal.P99, c.P99 <= k.Goal.P99), fmt.Sprintf("%d never came", c.Waiting)},
			[]string{"  the first after the bulk", fmt.Sprintf("%.0f ms", c.First)},
			[]string{"  each hot one, over one call at a time", fmt.Sprintf("%.2f", c.Share), goal("≥", k.Goal.Share, c.Share >= k.Goal.Share),
				fmt.Sprintf("%.0f of %.0f items/s", c.Throughput, c.Single)})
	}
	return rows
}

func (c *HotCase) name() string { return fmt.Sprintf("calls of %.0f ms, %d hot", c.Latency, c.Hot) }

func (d Distribution) row(name string) []string {
	row := []string{name}
	for _, v := range []float64{d.Mean, d.P10, d.P50, d.P90, d.P99, d.P999, d.Max} {
		row = append(row, fmt.Sprintf("%.2f", v))
	}
	return append(row, fmt.Sprintf("%d items", d.Count))
}

func (b *Burst) rows(least float64) [][]string {
	limits := fmt.Sprintf("%d at once", b.Concurrency)
	if b.Rate > 0 {
		limits += fmt.Sprintf(", %.0f/s", b.Rate)
	}
	return [][]string{
		{fmt.Sprintf("%d calls of %.0f ms, %s", b.Items, b.Latency, limits), fmt.Sprintf("%.0f ms", b.Allowed), "at the limits"},
		{"  after the start, over the limits' rate", fmt.Sprintf("%.2f", b.Started), goal("≥", least, b.Started >= least)},
		{"  after an idle time", fmt.Sprintf("%.2f", b.Idle), goal("≥", least, b.Idle >= least)},
		{"  a bare HTTP client", fmt.Sprintf("%.2f", b.Bare)},
	}
}

func (b *Behind) rows(most float64) [][]string {
	return [][]string{
		{fmt.Sprintf("one item behind %d of %d hot", b.Bulk, b.Hot), fmt.Sprintf("%.0f ms", b.Wait), fmt.Sprintf("the INSERT took %.0f ms", b.Insert)},
		{"  over the INSERT", fmt.Sprintf("%.2f", b.Ratio), goal("≤", most, b.Ratio <= most)},
		{"  a bare reader of the WAL", fmt.Sprintf("%.2f", b.Stream)},
	}
}

func goal(sign string, value float64, met bool) string {
	if met {
		return fmt.Sprintf("goal %s %g: met", sign, value)
	}
	return fmt.Sprintf("goal %s %g: missed", sign, value)
}

func rates(v []float64) string { return fmt.Sprintf("rounds %.0f", v) }

// expenses returns the costs of reference and weir.
func expenses(reference string, a Expense, weir string, b Expense) [][]string {
	rows := [][]string{{"cost", reference, weir}}
	add := func(name, format string, x, y any) {
		rows = append(rows, []string{name, fmt.Sprintf(format, x), fmt.Sprintf(format, y)})
	}
	add("log written an item", "%.0f B", a.WALBytes, b.WALBytes)
	add("HOT updates", "%.2f", a.HOT, b.HOT)
	add("CPU of Postgres", "%.2f s", a.PostgresCPU, b.PostgresCPU)
	add("CPU of the client, of the relay", "%.2f s", a.RelayCPU, b.RelayCPU)
	add("CPU an item", "%.1f µs", a.CPUPerItem, b.CPUPerItem)
	rows = append(rows,
		[]string{"memory of the relay", "", mebibytes(b.MaxRSS) + " at most"})
	return rows
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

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
		s.Arrived.row(soakWays[s.Way]),
	}
	if s.Outbox != nil && s.Outbox.Small.Count > 0 {
		rows = append(rows, s.Outbox.Small.row(fmt.Sprintf("  without the %d largest customers", largeCustomers)))
	}
	if s.Accepted.Count > 0 {
		rows = append(rows, s.Accepted.row("commit → accepted"))
	}
	latency, p99, most := s.latencyGoal()
	verdict := goal("≤", most, p99 <= most && s.Lost == 0)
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
		{"CPU of the relay", fmt.Sprintf("%.2f cores", s.Cores), goal("≤", s.Goal.Cores, s.Cores <= s.Goal.Cores)},
		{s.unit() + "s", fmt.Sprint(s.Items), fmt.Sprintf("in %.0f s", s.Seconds)},
	}, ofWay, [][]string{
		{"lost", fmt.Sprint(s.Lost), "must be 0"},
		{"billed twice", fmt.Sprint(s.Twice), "must be 0"},
		{"stale writes", fmt.Sprint(s.Stale)},
		{"log written an " + s.unit(), fmt.Sprintf("%.0f B", s.Expense.WALBytes)},
		{"HOT updates", fmt.Sprintf("%.2f", s.Expense.HOT)},
		{"CPU of Postgres", fmt.Sprintf("%.2f cores", s.Expense.PostgresCPU/s.Seconds)},
		{"CPU time of Postgres and relays", fmt.Sprintf("%.1f s", s.Expense.PostgresCPU+s.Expense.RelayCPU)},
		{"CPU time of producers and destination", fmt.Sprintf("%.1f s", s.OwnCPU)},
		{"memory of the relay", mebibytes(s.Expense.MaxRSS) + " at most"},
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
		{"before the first", mebibytes(m.Empty)},
		{"at most, seeing them come", mebibytes(m.Live)},
		{"at most, started on them", mebibytes(m.Restarted), goal("≤", float64(m.Goal>>20), m.Met) + " (MiB)"},
	}
}

// Rows returns the report as a table.
func (u *Usage) Rows() [][]string {
	perSecond := func(v float64) string { return fmt.Sprintf("%.0f/s", v) }
	var rows [][]string
	ms := func(v float64) string { return fmt.Sprintf("%.0f ms", v) }
	if u.has("ingest") {
		rows = append(rows, []string{"producers beside a relay that", "only streams", "also counts", "ratio"})
		stream, polling := []string{"Postgres' stream, over no relay"}, []string{"counting without it, over no relay"}
		for _, i := range u.Ingest {
			rows = append(rows, []string{"  " + i.Way, perSecond(i.Streamed.Rate), perSecond(i.Both.Rate), fmt.Sprintf("%.2f", i.Counting), goal("≥", u.Goal.Ingest, i.Counting >= u.Goal.Ingest)})
			stream = append(stream, fmt.Sprintf("%.2f", i.Streamed.Ratio))
			polling = append(polling, fmt.Sprintf("%.2f", i.Counted.Ratio))
		}
		rows = append(rows, append(stream, "in the same order; no goal"), polling,
			[]string{"", "p50", "p99", "max"},
			[]string{"commit → window", ms(u.Lag.P50), ms(u.Lag.P99), ms(u.Lag.Max), goal("≤", u.Goal.LagP99, u.Lag.P99 <= u.Goal.LagP99) + " (p99)"})
	}
	for _, b := range u.Beside {
		row := func(name string, d Distribution) []string {
			return []string{name, fmt.Sprintf("%.2f ms", b.Alone.P50), fmt.Sprintf("%.2f ms", d.P50), fmt.Sprintf("%.2f", ratio(d.P50, b.Alone.P50))}
		}
		rows = append(rows, []string{fmt.Sprintf("commit → provider, %d items/s, p50", besideItems), "alone", "beside " + perSecond(b.Rate), "ratio"},
			row("  rows that weir ignores", b.Ignored),
			append(row("  usage", b.Counted), goal("≤", u.Goal.Beside, b.Ratio <= u.Goal.Beside)))
	}
	rows = append(rows, u.soFarRows()...)
	verdict := "equal to the rows inserted"
	if err := u.Err(); err != nil {
		verdict = err.Error()
	}
	if u.has("backlog") {
		rows = append(rows, []string{fmt.Sprintf("backlog of %d rows", u.CatchUp.Rows), "GROUP BY", "weir", "ratio"},
			[]string{"counted", perSecond(u.CatchUp.GroupBy), perSecond(u.CatchUp.Weir), fmt.Sprintf("%.2f", u.CatchUp.Ratio), goal("≥", u.Goal.CatchUp, u.CatchUp.Ratio >= u.Goal.CatchUp), goal("≥", u.Goal.Rate, u.CatchUp.Weir >= u.Goal.Rate) + " (rows/s)"})
	}
	if c := u.Copy; u.has("copy") {
		row := func(name string, v float64) []string {
			return []string{name, ms(c.GroupBy), ms(v), fmt.Sprintf("%.2f", ratio(v, c.GroupBy))}
		}
		rows = append(rows, []string{fmt.Sprintf("one COPY of %d rows", c.Rows), "GROUP BY", "commit → window", "ratio"},
			row("  its own rows", c.Counted),
			append(row("  other tenants' rows, at most", c.Others.Max), goal("≤", u.Goal.Copy, c.Others.Max <= u.Goal.Copy)+" (ms)"))
	}
	if u.has("memory") {
		rows = append(rows, []string{fmt.Sprintf("memory of the relay, %d series", u.Series), "", mebibytes(u.Memory), "", goal("≤", float64(u.Goal.Memory>>20), u.Memory <= u.Goal.Memory) + " (MiB)"})
	}
	return append(rows, []string{"rows in windows", "", fmt.Sprint(u.Counted), "", verdict})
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
		[]string{"ratio of an hour", fmt.Sprintf("%.2f", y.Ratio), goal("≤", y.Goal, y.Ratio <= y.Goal)},
		[]string{"highest ratio of a run", fmt.Sprintf("%.2f", y.Worst), goal("≤", y.Goal, y.Worst <= y.Goal)},
		[]string{"bytes of an item", whole(large.Bytes.Item)},
		[]string{"bytes of a window", whole(large.Bytes.Window)},
		[]string{"bytes of a row of usage", whole(large.Bytes.Usage)})
}

// soFarRows returns the lines of the report about the usage so far.
func (u *Usage) soFarRows() (rows [][]string) {
	for i, s := range u.SoFar {
		row := []string{fmt.Sprintf("  beside %.0f rows/s", s.Rate), fmt.Sprintf("%.2f ms", s.Call.P50), fmt.Sprintf("%.2f ms", s.Call.P99), fmt.Sprintf("%.2f ms", s.Call.Max)}
		if i == 0 {
			rows = append(rows, []string{fmt.Sprintf("usage so far, %d series", u.Series), "p50", "p99", "max"})
			row = append(row, goal("≤", u.Goal.SoFarP99, s.Call.P99 <= u.Goal.SoFarP99)+" (p99)")
		}
		rows = append(rows, row)
	}
	return rows
}

func (b *Busy) rows() [][]string {
	return [][]string{
		b.Weir.row(fmt.Sprintf("%.0f items/s beside an INSERT of %d rows", b.Rate, b.Rows)),
		{"  p99 over the INSERT", fmt.Sprintf("%.3f", b.Ratio), goal("≤", busyGoal, b.Ratio <= busyGoal), fmt.Sprintf("the INSERT took %.0f ms", b.Insert)},
	}
}

func (s *Started) rows() [][]string {
	return [][]string{
		{fmt.Sprintf("one item after a start on %d", s.Backlog), fmt.Sprintf("%.0f ms", s.Wait)},
		{"  over their INSERT", fmt.Sprintf("%.3f", s.Ratio), goal("≤", busyGoal, s.Ratio <= busyGoal), fmt.Sprintf("the INSERT took %.0f ms", s.Insert)},
	}
}

func (s *SlowCalls) row() []string {
	return []string{
		fmt.Sprintf("calls of %.0f ms, over the rate limit", s.Latency), fmt.Sprintf("%.2f", s.Ratio),
		goal("≥", slowGoal, s.Ratio >= slowGoal), fmt.Sprintf("%.0f of %.0f calls/s", s.Rate, s.Limit),
	}
}
