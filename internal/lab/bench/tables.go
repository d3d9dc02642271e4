package bench

import (
	"fmt"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// sideBySide is a table with a column for each case.
type sideBySide[T any] struct {
	cases  []T
	judged T // the case that has to meet the goals
	rows   [][]string
}

func (t *sideBySide[T]) add(name string, cell func(T) string, more ...string) {
	row := []string{name}
	for _, c := range t.cases {
		row = append(row, cell(c))
	}
	t.rows = append(t.rows, append(row, more...))
}

func (t *sideBySide[T]) figure(name, format string, of func(T) float64, more ...string) {
	t.add(name, func(c T) string { return fmt.Sprintf(format, of(c)) }, more...)
}

// atMost adds a figure that has a goal.
func (t *sideBySide[T]) atMost(most float64, name, format string, of func(T) float64) {
	t.figure(name, format, of, measure.GoalWords("≤", most, of(t.judged) <= most))
}

// Rows returns the report as a table.
func (l *Latency) Rows() [][]string {
	rows := [][]string{
		{"commit → provider, " + fmt.Sprintf("%.0f items/s", l.Rate), "mean", "p10", "p50", "p90", "p99", "p99.9", "max", "ms"},
		l.Floor.Row("floor"), l.FloorClaimed.Row("  to the claim"),
		l.Weir.Row("weir"), l.WeirClaimed.Row("  to the claim"), l.Accepted.Row("weir, commit → accepted"),
		{"ratio p10", fmt.Sprintf("%.2f", l.Ratio.P10), "what a quiet machine would show"},
		{"ratio p50", fmt.Sprintf("%.2f", l.Ratio.P50), measure.GoalWords("≤", l.Goal.P50, l.Ratio.P50 <= l.Goal.P50)},
		{"ratio p99", fmt.Sprintf("%.2f", l.Ratio.P99), measure.GoalWords("≤", l.Goal.P99, l.Ratio.P99 <= l.Goal.P99)},
		l.FloorSlowest.row("floor"), l.WeirSlowest.row("weir"),
		{"claims before the commit could be seen", fmt.Sprintf("%.3f", l.Unseen)},
	}
	if l.Busy != nil {
		rows = append(rows, l.Busy.rows()...)
	}
	if l.Started != nil {
		rows = append(rows, l.Started.rows()...)
	}
	return append(rows, expenses("floor", l.FloorExpense, "weir", l.WeirExpense)...)
}

func (s Slowest) row(name string) []string {
	return []string{name + ", slowest hundredth", fmt.Sprintf("%.2f ms to the claim, and %.2f ms to the provider", s.Claimed, s.Arrived)}
}

// Rows returns the report as a table.
func (d *Drain) Rows() [][]string {
	stream := "reading the WAL"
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
		{"ratio", fmt.Sprintf("%.2f", d.Ratio), measure.GoalWords("≥", d.Goal, d.Met)},
		{"CPU an item, ratio", fmt.Sprintf("%.2f", d.CPU.Ratio)},
		{"WAL written, ratio", fmt.Sprintf("%.2f", d.WAL.Ratio), measure.GoalWords("≤", d.WAL.Goal, d.WAL.Met)},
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
		rows = append(rows, s.Accepted.Row(fmt.Sprintf("%d %% of customers fail", s.Percent)))
	}
	for _, s := range p.Shares[1:] {
		rows = append(rows, []string{fmt.Sprintf("%d %%, ratio p50", s.Percent), fmt.Sprintf("%.2f", s.P50)},
			[]string{fmt.Sprintf("%d %%, ratio p99", s.Percent), fmt.Sprintf("%.2f", s.P99), measure.GoalWords("≤", p.Goal, s.P99 <= p.Goal),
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
		rows = append(rows, c.Others.Row(c.name()))
	}
	for _, c := range k.Cases {
		if c.Hot == 0 {
			continue
		}
		rows = append(rows,
			[]string{c.name() + ", ratio p99", fmt.Sprintf("%.2f", c.P99), measure.GoalWords("≤", k.Goal.P99, c.P99 <= k.Goal.P99), fmt.Sprintf("%d never came", c.Waiting)},
			[]string{"  the first after the bulk", fmt.Sprintf("%.0f ms", c.First)},
			[]string{"  each hot one, over one call at a time", fmt.Sprintf("%.2f", c.Share), measure.GoalWords("≥", k.Goal.Share, c.Share >= k.Goal.Share),
				fmt.Sprintf("%.0f of %.0f items/s", c.Throughput, c.Single)})
	}
	return rows
}

func (c *HotCase) name() string { return fmt.Sprintf("calls of %.0f ms, %d hot", c.Latency, c.Hot) }

func (b *Burst) rows(least float64) [][]string {
	limits := fmt.Sprintf("%d at once", b.Concurrency)
	if b.Rate > 0 {
		limits += fmt.Sprintf(", %.0f/s", b.Rate)
	}
	return [][]string{
		{fmt.Sprintf("%d calls of %.0f ms, %s", b.Items, b.Latency, limits), fmt.Sprintf("%.0f ms", b.Allowed), "at the limits"},
		{"  after the start, over the limits' rate", fmt.Sprintf("%.2f", b.Started), measure.GoalWords("≥", least, b.Started >= least)},
		{"  after an idle time", fmt.Sprintf("%.2f", b.Idle), measure.GoalWords("≥", least, b.Idle >= least)},
		{"  a bare HTTP client", fmt.Sprintf("%.2f", b.Bare)},
	}
}

func (b *Behind) rows(most float64) [][]string {
	return [][]string{
		{fmt.Sprintf("one item behind %d of %d hot", b.Bulk, b.Hot), fmt.Sprintf("%.0f ms", b.Wait), fmt.Sprintf("the INSERT took %.0f ms", b.Insert)},
		{"  over the INSERT", fmt.Sprintf("%.2f", b.Ratio), measure.GoalWords("≤", most, b.Ratio <= most)},
		{"  a bare reader of the WAL", fmt.Sprintf("%.2f", b.Stream)},
	}
}

func rates(v []float64) string { return fmt.Sprintf("rounds %.0f", v) }

// expenses returns the costs of reference and weir.
func expenses(reference string, a measure.Expense, weir string, b measure.Expense) [][]string {
	row := func(name, format string, x, y float64) []string {
		return []string{name, fmt.Sprintf(format, x), fmt.Sprintf(format, y)}
	}
	return [][]string{
		{"cost", reference, weir},
		row("WAL written per item", "%.0f B", a.WALBytes, b.WALBytes),
		row("HOT updates", "%.2f", a.HOT, b.HOT),
		row("CPU of Postgres", "%.2f s", a.PostgresCPU, b.PostgresCPU),
		row("CPU of the client, of the relay", "%.2f s", a.RelayCPU, b.RelayCPU),
		row("CPU an item", "%.1f µs", a.CPUPerItem, b.CPUPerItem),
		{"memory of the relay", "", measure.Mebibytes(b.MaxRSS) + " at most"},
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
			rows = append(rows, []string{"  " + i.Way, perSecond(i.Streamed.Rate), perSecond(i.Both.Rate), fmt.Sprintf("%.2f", i.Counting), measure.GoalWords("≥", u.Goal.Ingest, i.Counting >= u.Goal.Ingest)})
			stream = append(stream, fmt.Sprintf("%.2f", i.Streamed.Ratio))
			polling = append(polling, fmt.Sprintf("%.2f", i.Counted.Ratio))
		}
		rows = append(rows, append(stream, "in the same order; no goal"), polling,
			[]string{"", "p50", "p99", "max"},
			[]string{"commit → window", ms(u.Lag.P50), ms(u.Lag.P99), ms(u.Lag.Max), measure.GoalWords("≤", u.Goal.LagP99, u.Lag.P99 <= u.Goal.LagP99) + " (p99)"})
	}
	for _, b := range u.Beside {
		row := func(name string, d measure.Distribution) []string {
			return []string{name, fmt.Sprintf("%.2f ms", b.Alone.P50), fmt.Sprintf("%.2f ms", d.P50), fmt.Sprintf("%.2f", measure.Ratio(d.P50, b.Alone.P50))}
		}
		rows = append(rows, []string{fmt.Sprintf("commit → provider, %d items/s, p50", besideItems), "alone", "beside " + perSecond(b.Rate), "ratio"},
			row("  rows that weir ignores", b.Ignored),
			append(row("  usage", b.Counted), measure.GoalWords("≤", u.Goal.Beside, b.Ratio <= u.Goal.Beside)))
	}
	rows = append(rows, u.soFarRows()...)
	verdict := "equal to the rows inserted"
	if err := u.Err(); err != nil {
		verdict = err.Error()
	}
	if u.has("backlog") {
		rows = append(rows, []string{fmt.Sprintf("backlog of %d rows", u.CatchUp.Rows), "GROUP BY", "weir", "ratio"},
			[]string{"counted", perSecond(u.CatchUp.GroupBy), perSecond(u.CatchUp.Weir), fmt.Sprintf("%.2f", u.CatchUp.Ratio), measure.GoalWords("≥", u.Goal.CatchUp, u.CatchUp.Ratio >= u.Goal.CatchUp), measure.GoalWords("≥", u.Goal.Rate, u.CatchUp.Weir >= u.Goal.Rate) + " (rows/s)"})
	}
	if c := u.Copy; u.has("copy") {
		row := func(name string, v float64) []string {
			return []string{name, ms(c.GroupBy), ms(v), fmt.Sprintf("%.2f", measure.Ratio(v, c.GroupBy))}
		}
		rows = append(rows, []string{fmt.Sprintf("one COPY of %d rows", c.Rows), "GROUP BY", "commit → window", "ratio"},
			row("  its own rows", c.Counted),
			append(row("  other tenants' rows, at most", c.Others.Max), measure.GoalWords("≤", u.Goal.Copy, c.Others.Max <= u.Goal.Copy)+" (ms)"))
	}
	if u.has("memory") {
		rows = append(rows, []string{fmt.Sprintf("memory of the relay, %d series", u.Series), "", measure.Mebibytes(u.Memory), "", measure.GoalWords("≤", float64(u.Goal.Memory>>20), u.Memory <= u.Goal.Memory) + " (MiB)"})
	}
	return append(rows, []string{"rows in windows", "", fmt.Sprint(u.Counted), "", verdict})
}

// soFarRows returns the lines of the report about the usage so far.
func (u *Usage) soFarRows() (rows [][]string) {
	for i, s := range u.SoFar {
		row := []string{fmt.Sprintf("  beside %.0f rows/s", s.Rate), fmt.Sprintf("%.2f ms", s.Call.P50), fmt.Sprintf("%.2f ms", s.Call.P99), fmt.Sprintf("%.2f ms", s.Call.Max)}
		if i == 0 {
			rows = append(rows, []string{fmt.Sprintf("usage so far, %d series", u.Series), "p50", "p99", "max"})
			row = append(row, measure.GoalWords("≤", u.Goal.SoFarP99, s.Call.P99 <= u.Goal.SoFarP99)+" (p99)")
		}
		rows = append(rows, row)
	}
	return rows
}

func (b *Busy) rows() [][]string {
	return [][]string{
		b.Weir.Row(fmt.Sprintf("%.0f items/s beside an INSERT of %d rows", b.Rate, b.Rows)),
		{"  p99 over the INSERT", fmt.Sprintf("%.3f", b.Ratio), measure.GoalWords("≤", busyGoal, b.Ratio <= busyGoal), fmt.Sprintf("the INSERT took %.0f ms", b.Insert)},
	}
}

func (s *Started) rows() [][]string {
	return [][]string{
		{fmt.Sprintf("one item after a start on %d", s.Backlog), fmt.Sprintf("%.0f ms", s.Wait)},
		{"  over their INSERT", fmt.Sprintf("%.3f", s.Ratio), measure.GoalWords("≤", busyGoal, s.Ratio <= busyGoal), fmt.Sprintf("the INSERT took %.0f ms", s.Insert)},
	}
}

func (s *SlowCalls) row() []string {
	return []string{
		fmt.Sprintf("calls of %.0f ms, over the rate limit", s.Latency), fmt.Sprintf("%.2f", s.Ratio),
		measure.GoalWords("≥", slowGoal, s.Ratio >= slowGoal), fmt.Sprintf("%.0f of %.0f calls/s", s.Rate, s.Limit),
	}
}
