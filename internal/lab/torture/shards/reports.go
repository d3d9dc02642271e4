package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// compared is the JSON of weir invoices and of weir reconcile.
type compared struct {
	Lanes []struct {
		Lines, Buckets []struct{ Status, Why string }
	}
}

// count returns how many lines or hours have each status.
func (c compared) count() map[string]int {
	n := map[string]int{}
	for _, lane := range c.Lanes {
		for _, r := range slices.Concat(lane.Lines, lane.Buckets) {
			n[strings.TrimSpace(r.Status+" "+r.Why)]++
		}
	}
	return n
}

func (c compared) allAgree() bool { return c.count()["agrees"] > 0 && len(c.count()) == 1 }

func (c compared) String() string { return fmt.Sprint(c.count()) }

// comparisons returns the commands that compare the invoices of both periods, and the hours of a sum that comes from all databases.
func (w *world) comparisons() (invoices, sums []string) {
	return []string{"invoices", "--since", "48h", "--max-requests", "10000"},
		[]string{"reconcile", "--all", "--customer", w.tenants[0].customer, "--meter", sum, "--from", w.begins(0).Format(time.RFC3339)}
}

// judgeReports checks that weir finds no difference, by itself and when it is asked: all bills are right.
func (w *world) judgeReports(ctx context.Context) error {
	if err := w.confirmed(ctx, w.renewal.Add(2*period-time.Hour)); err != nil {
		return err
	}
	const storedSQL = `
SELECT format('relays have found %s of %s invoice lines equal: %s', count(*) FILTER (WHERE status = 'equal'), $1::int, json_agg(result) FILTER (WHERE status = 'differs'))
  FROM weir.invoice_lines
HAVING count(*) FILTER (WHERE status = 'equal') < $1`
	if err := insist(ctx, glance, func() error { return w.lacks(ctx, 0, storedSQL, w.lines()) }); err != nil {
		return fmt.Errorf("%s: %w", stuck, err)
	}
	const unheardSQL = `SELECT 'it has got no billing periods since the jump' FROM weir.audits WHERE (result ->> 'given')::timestamptz < $1`
	if err := w.everywhere(ctx, after("the last jump"), func(i int) error { return w.lacks(ctx, i, unheardSQL, w.renewal.Add(period+draftFor)) }); err != nil {
		return err
	}
	// weir doctor would miss some of the relays, whose signs of life haven't followed the clock's jumps.
	for i := range w.relays {
		r := &w.relays[i]
		if err := errors.Join(r.Ended(), r.Stop(), r.Wait()); err != nil {
			return fmt.Errorf("stop %s: %w", relayName(i), err)
		}
	}
	var late struct{ Lines []any }
	var listed struct{ Drifts []any }
	var lines, hours compared
	invoices, sums := w.comparisons()
	drifts := []string{"reconcile", "list"}
	if w.failover.loses == nothing { // no hour has ever differed
		drifts = append(drifts, "--resolved")
	}
	failed, err := w.failures(ctx, "doctor")
	wrong := []error{err}
	if len(failed) > 0 {
		wrong = append(wrong, fmt.Errorf("%s: weir doctor fails: %q", wrongReport, failed))
	}
	for _, c := range []struct {
		args   []string
		result any
		right  func() bool
	}{
		{[]string{"invoices", "late"}, &late, func() bool { return len(late.Lines) == 0 }},
		{drifts, &listed, func() bool { return len(listed.Drifts) == 0 }},
		{sums, &hours, func() bool { return hours.allAgree() }},
		{invoices, &lines, func() bool { return lines.count()["equal"] == w.lines() && len(lines.count()) == 1 }}, // LAST: it stores its results
	} {
		a, err := w.ask(ctx, stage.RelayRole, c.result, c.args...)
		switch {
		case err != nil:
			wrong = append(wrong, err)
		case a.code != 0 || !c.right():
			wrong = append(wrong, fmt.Errorf("%s: %v ends with %d: %.600s", wrongReport, a.args, a.code, fmt.Sprint(c.result)))
		}
	}
	return errors.Join(wrong...)
}

// judgeBlindReports checks that weir calls nothing equal or different while a database is down.
func (w *world) judgeBlindReports(ctx context.Context) error {
	down := w.databases[w.outage.database].label
	w.doors[w.outage.database].Cut()
	defer w.doors[w.outage.database].Mend()
	failed, err := w.failures(ctx, "doctor", "--offline")
	wrong := []error{err}
	if len(failed) == 0 || slices.ContainsFunc(failed, func(f string) bool { return !strings.HasPrefix(f, down+":") }) {
		wrong = append(wrong, fmt.Errorf("%s while %s is down: weir doctor fails for %q", wrongReport, down, failed))
	}
	invoices, sums := w.comparisons()
	for _, args := range [][]string{invoices, sums} {
		a, err := w.command(ctx, stage.RelayRole, args...)
		if err != nil {
			return err
		}
		// The exit code 3 would be for a difference.
		text := strings.ToLower(a.out.String() + a.errors.String())
		uncompared := strings.Contains(text, "not compared") || strings.Contains(text, "weren't compared")
		if a.code != 1 || !uncompared || !strings.Contains(text, down) {
			wrong = append(wrong, fmt.Errorf("%s while %s is down: %v", wrongReport, down, a))
		}
	}
	return errors.Join(wrong...)
}

const unpackedSQL = `
SELECT format('none of %s old items is packed', count(*))
  FROM weir.deliveries
 WHERE accepted_at < now() - interval '4 days' AND NOT EXISTS (SELECT FROM weir.packs)
HAVING count(*) > 0`

// judgePacks lets days pass, since a seed's periods are too short for packing. Each database must then pack, and the
// packed items must still add up to the provider's sums.
func (w *world) judgePacks(ctx context.Context) error {
	if err := w.jump(ctx, w.arena.Clock.Now().Add(5*24*time.Hour)); err != nil {
		return err
	}
	for group := range w.groups {
		if err := w.startRelay(2 * group); err != nil {
			return err
		}
	}
	if err := w.everywhere(ctx, after("five days"), func(i int) error { return w.lacks(ctx, i, unpackedSQL) }); err != nil {
		return err
	}
	var hours compared
	_, sums := w.comparisons()
	a, err := w.ask(ctx, stage.RelayRole, &hours, sums...)
	if err == nil && (a.code != 0 || !hours.allAgree()) {
		return fmt.Errorf("%s after packing: %v ends with %d: %v", wrongReport, a.args, a.code, hours)
	}
	return err
}

// failures returns the checks of weir doctor that fail, each after its database. It leaves out those that have to: the
// databases' clock isn't the machine's, and the producers have stopped a day ago.
func (w *world) failures(ctx context.Context, args ...string) (failed []string, err error) {
	var findings []struct{ Database, Code, Level, What string }
	_, err = w.ask(ctx, stage.RelayRole, &findings, args...)
	for _, f := range findings {
		clock := strings.HasPrefix(f.What, "the database's clock is") && strings.Contains(f.What, "this machine's")
		if f.Level == "fail" && !clock && f.Code != "usage.silent" {
			failed = append(failed, f.Database+": "+f.What)
		}
	}
	return failed, err
}
