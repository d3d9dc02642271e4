package bench

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// Aging is the result of MeasureAging.
type Aging struct {
	Sizes []*AgingSize `json:"sizes"`
}

// AgingSize is the result for one number of customers.
type AgingSize struct {
	Customers int `json:"customers"`
	Items     int `json:"items"`
	Packed    int `json:"items_packed"`
	Overdue   int `json:"items_unpacked_after_three_days"`
	Unremoved int `json:"items_left_after_keep"`

	// These are of January.
	Used        int64 `json:"used"`
	Invoiced    int64 `json:"invoiced"`
	EqualLines  int   `json:"lines_equal"`
	Unconfirmed int   `json:"items_unconfirmed"`
	Drifts      int   `json:"drifts"`

	YoungBytes    float64            `json:"young_bytes_for_a_daily_item"` // of weir.outbox and weir.deliveries
	Aged          map[string]float64 `json:"bytes_after_40_days"`          // of each other table
	Removed       map[string]float64 `json:"bytes_after_keep"`             // of each table
	RandomIndexes []string           `json:"random_indexes"`
	WAL           AgingWAL           `json:"wal_bytes"`

	ServerCPU float64 `json:"server_cpu_seconds"`
	RelayCPU  float64 `json:"relay_cpu_seconds"`
	MaxRSS    int64   `json:"relay_max_rss_bytes"`
}

// AgingWAL is the WAL of all items.
type AgingWAL struct {
	Relay   float64 `json:"producers_and_relay"`
	Packing float64 `json:"of_that_packing"`
	Vacuum  float64 `json:"vacuum"`
	Images  float64 `json:"images_of_random_indexes"` // computed
}

// Err returns an error if the items haven't aged as they should. A missed goal is none.
func (a *Aging) Err() error {
	for _, s := range a.Sizes {
		switch {
		case s.Invoiced != s.Used || s.EqualLines != s.Customers || s.Drifts > 0:
			return fmt.Errorf("%d of %d units are invoiced, %d of %d lines are equal, and %d hours have differed",
				s.Invoiced, s.Used, s.EqualLines, s.Customers, s.Drifts)
		case s.Unconfirmed > 0:
			return fmt.Errorf("%d invoiced items aren't confirmed", s.Unconfirmed)
		case s.Overdue > 0 || s.Unremoved > 0:
			return fmt.Errorf("%d items aren't packed after three days, and %d outlive their keep", s.Overdue, s.Unremoved)
		}
	}
	return nil
}

func sumOf(tables map[string]float64) (bytes float64) {
	for _, b := range tables {
		bytes += b
	}
	return bytes
}

// Rows returns the lines of the report, with a column for each size.
func (a *Aging) Rows() [][]string {
	last := a.Sizes[len(a.Sizes)-1]
	t := sideBySide[*AgingSize]{cases: a.Sizes, judged: last}
	disk := func(name string, most float64, of func(*AgingSize) (tables map[string]float64, items int)) {
		t.atMost(most, name, "%.0f", func(s *AgingSize) float64 {
			tables, items := of(s)
			return measure.Ratio(sumOf(tables), float64(items))
		})
		all, items := of(last)
		for table, bytes := range sorted.Map(all) {
			if bytes >= float64(items) {
				t.figure("  "+table, "%.0f", func(s *AgingSize) float64 {
					tables, items := of(s)
					return measure.Ratio(tables[table], float64(items))
				})
			}
		}
	}
	wal := func(name string, of func(AgingWAL) float64) {
		t.figure(name, "%.0f", func(s *AgingSize) float64 { return of(s.WAL) / float64(s.Items) })
	}

	t.add("customers; items", func(s *AgingSize) string { return fmt.Sprintf("%d; %d", s.Customers, s.Items) })
	disk("bytes for an item over three days old", 150, func(s *AgingSize) (map[string]float64, int) { return s.Aged, s.Packed })
	disk("bytes once keep has passed", 70, func(s *AgingSize) (map[string]float64, int) { return s.Removed, s.Items })
	t.figure("bytes of all younger items, over a day's items", "%.0f", func(s *AgingSize) float64 { return s.YoungBytes })
	t.add("indexes that an insert writes at random", func(s *AgingSize) string {
		return fmt.Sprint(len(s.RandomIndexes))
	}, measure.GoalWords("≤", 1, len(last.RandomIndexes) <= 1), strings.Join(slices.Sorted(slices.Values(last.RandomIndexes)), " "))
	wal("WAL for an item", func(w AgingWAL) float64 { return w.Relay + w.Vacuum + w.Images })
	wal("  enqueueing, sending and confirming", func(w AgingWAL) float64 { return w.Relay - w.Packing })
	wal("  images of random index pages, by calculation", func(w AgingWAL) float64 { return w.Images })
	wal("  packing", func(w AgingWAL) float64 { return w.Packing })
	wal("  vacuum", func(w AgingWAL) float64 { return w.Vacuum })
	t.add("CPU seconds: Postgres + the relay", func(s *AgingSize) string { return fmt.Sprintf("%.1f + %.1f", s.ServerCPU, s.RelayCPU) })
	t.figure("the relay's MiB", "%.0f", func(s *AgingSize) float64 { return float64(s.MaxRSS >> 20) })
	return t.rows
}
