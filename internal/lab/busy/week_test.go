package busy

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/retention"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
)

var (
	customers = flag.Int("customers", 10, "busy customers of the week")
	every     = flag.Duration("every", 30*time.Second, "their meter's every, up to 30m")
	provider  = flag.String("provider", "stripe", "stripe or metronome")
	days      = flag.Int("days", 7, "length of the week, at least 5")
	busyHours = flag.Int("busy-hours", 24, "hours of each day with usage")
	stepHours = flag.Int("step-hours", 3, "hours between two runs of the relays; it must divide 24")
)

const day = 24 * time.Hour

// onlySending has a relay leave confirming and merging to the next one, whose CPU time is measured.
var onlySending = []string{"WEIR_RECONCILE_ENABLED=false", "WEIR_USAGE_MERGE_AFTER=0s"}

// week has the measurements so far.
type week struct {
	*company
	memory int64
	late   float64 // items that weren't merged within three days
}

// evening is the state at the end of a day.
type evening struct {
	files    files
	cpu      time.Duration // of the day's runs that confirm and merge, with their start and their other work
	requests float64       // of all readers, since the start
}

// BenchmarkWeek fails unless 99 % of the items are merged within three days, and the files of items level off.
func BenchmarkWeek(b *testing.B) {
	if testing.Short() {
		*customers = 1
		*stepHours = 12
	}
	if *days < 5 || *stepHours < 1 || 24%*stepHours != 0 || *every < time.Second || *every > 30*time.Minute {
		b.Fatal("need -days of 5 or more, -step-hours that divide 24, and -every from 1s to 30m")
	}
	w := week{company: openCompany(b, *customers, *every, *provider)}
	var evenings []evening
	for d := range *days {
		evenings = append(evenings, w.play(start.AddDate(0, 0, d)))
	}
	w.report(evenings)
}

// play plays a day.
func (w *week) play(morning time.Time) (e evening) {
	for h := 0; h < 24; h += *stepHours {
		now := morning.Add(time.Duration(h+*stepHours) * time.Hour)
		old := now.Add(-3 * day)
		w.late += w.unmerged(old) - w.unmerged(old.Add(-time.Duration(*stepHours)*time.Hour))
		for busy := h; busy < min(h+*stepHours, *busyHours); busy++ {
			w.busyHour(morning.Add(time.Duration(busy) * time.Hour))
		}
		if h < *busyHours {
			w.must(w.server.Clock.Jump(now))
			w.run(onlySending, "run", "--once")
		}
		w.must(w.server.Clock.Jump(now.Add(20 * time.Minute)))
		took := w.run(nil, "run", "--once")
		e.cpu += took.cpu
		w.memory = max(w.memory, took.memory)
	}
	e.files = w.files()
	e.requests = w.number(`SELECT sum(value::int) FROM weir.reconcilers, jsonb_each_text(spent)`)
	return e
}

// files has bytes by the name of a table or index.
type files map[string]float64

func (w *week) files() files {
	all := files{}
	var file string
	var size float64
	w.must(fetch.Rows(w.Context(), w.db, "measure the files", filesSQL).Each([]any{&file, &size}, func() error {
		all[file] = size
		return nil
	}))
	return all
}

// ofItems returns the size of the items' tables and indexes.
func (f files) ofItems() (sum float64) {
	for file, size := range f {
		if strings.HasPrefix(file, "outbox") || strings.HasPrefix(file, "deliveries") {
			sum += size
		}
	}
	return sum
}

// filesSQL has each index of the items apart, and the other tables with their indexes.
const filesSQL = `
SELECT relname::text, CASE WHEN relname ~ '^(outbox|deliveries)' THEN pg_table_size(oid) ELSE pg_total_relation_size(oid) END::float8
  FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND (relkind = 'r' OR relkind = 'i' AND relname ~ '^(outbox|deliveries)')`

// punctualSQL copies the merged values with the delays of a relay that runs all the time. Those of the week's steps
// compress less well.
const punctualSQL = `
CREATE TEMP TABLE punctual (LIKE weir.merged_items INCLUDING ALL);
INSERT INTO punctual
SELECT id, inserted_at, seconds, amounts, first_identity,
       ARRAY(SELECT 1 + (random() < 0.5)::int FROM unnest(seconds)), ARRAY(SELECT 1 + (random() < 0.5)::int FROM unnest(seconds))
  FROM weir.merged_items`

func (w *week) report(evenings []evening) {
	perDay := float64(w.customers * *busyHours * w.perWindow())
	const settling = 4 // days until each day merges as many items as it adds, and vacuum has made room
	first := evenings[settling-1]
	last := evenings[len(evenings)-1]
	steadyDays := float64(len(evenings) - settling)
	growth := last.files.ofItems() - first.files.ofItems()
	for _, index := range retention.ThinnedIndexes() {
		w.exec("REINDEX INDEX CONCURRENTLY weir." + index)
		growth -= last.files[index] - first.files[index]
	}
	rebuilt := w.files()
	fmt.Println("KiB at the end of each day and after REINDEX, and the growth after the fourth day in bytes for each item:")
	for file, size := range sorted.Map(last.files) {
		if size == evenings[0].files[file] && size < mebibyte/8 {
			continue
		}
		fmt.Printf("%-26s", file)
		for _, e := range evenings {
			fmt.Printf("%8.0f", e.files[file]/1024)
		}
		fmt.Printf(" |%8.0f |%8.1f\n", rebuilt[file]/1024, (size-first.files[file])/steadyDays/perDay)
	}
	var cpu time.Duration
	for _, e := range evenings[settling:] {
		cpu += e.cpu
	}
	w.exec(punctualSQL)
	inTime := 100 * (1 - w.late/perDay/float64(len(evenings)-3))
	w.ReportMetric(0, "ns/op")
	w.ReportMetric(inTime, "%-merged-in-3d")
	itemBytes := evenings[1].files.ofItems() / (2 * perDay)
	w.ReportMetric(itemBytes, "B/item")
	w.ReportMetric(rebuilt.ofItems()/perDay, "level-B/daily-item")
	w.ReportMetric(w.number(`SELECT pg_total_relation_size('punctual')::float8 / sum(cardinality(amounts)) FROM punctual`), "B/merged-value")
	w.ReportMetric(last.files["windows"]/w.number(`SELECT count(*) FROM weir.windows`), "B/window")
	w.ReportMetric(float64(cpu.Microseconds())/steadyDays/perDay, "CPU-µs/item")
	w.ReportMetric((last.requests-first.requests)/steadyDays, "requests/day")
	w.ReportMetric(float64(w.memory)/mebibyte, "relay-MiB")
	// Each window leaves an item. Autovacuum comes when a fifth of a table is dead, so the level varies by that much.
	if most := steadyDays*perDay/float64(w.perWindow())*itemBytes + first.files.ofItems()/5; growth > most {
		w.Errorf("apart from the rebuilt indexes, the items' files have grown by %.0f bytes, want %.0f at most", growth, most)
	}
	if inTime < 99 {
		w.Errorf("%.1f %% of the items were merged within three days, want 99", inTime)
	}
	if n := w.number(`SELECT count(*) FROM weir.drifts`); n > 0 {
		w.Errorf("%v hours have differed", n)
	}
	if lost := w.number(`SELECT (SELECT sum(emitted) FROM weir.windows) - (SELECT sum((payload ->> 'value')::numeric) FROM weir.outbox)
		- (SELECT sum(amount) FROM weir.merged_items, unnest(amounts) amount)`); lost != 0 {
		w.Errorf("the windows have %v more than their items and merged values", lost)
	}
}
