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
	Lanes []struct{ Lines, Buckets []struct{ Status string } }
}

// count returns how many lines or hours have each status.
func (c compared) count() map[string]int {
	n := map[string]int{}
	for _, lane := range c.Lanes {
		for _, r := range slices.Concat(lane.Lines, lane.Buckets) {
			n[r.Status]++
		}
	}
	return n
}

// comparisons returns the commands that compare all invoices, and the hours of a sum that comes from all databases.
func (w *world) comparisons() (invoices, sums []string) {
	return []string{"invoices", "--max-requests", "10000"},
		[]string{"reconcile", "--all", "--customer", w.tenants[0].customer, "--meter", sum, "--from", w.begins(0).Format(time.RFC3339)}
}

// judgeReports checks that weir finds no difference, by itself and when it is asked: all bills are right.
func (w *world) judgeReports(ctx context.Context) error {
	if err := w.confirmed(ctx, w.arena.clock.Now().Add(time.Hour)); err != nil {
		return err
	}
	const storedSQL = `SELECT format('relays have compared %s of %s invoice lines', count(*), $1::int) FROM weir.invoice_lines HAVING count(*) < $1`
	if err := insist(ctx, glance, func() error { return w.lacks(ctx, 0, storedSQL, w.lines()) }); err != nil {
		return fmt.Errorf("%s: %w", stuck, err)
	}
	var late struct{ Lines []any }
	var listed struct{ Drifts []any }
	var lines, hours compared
	var findings []struct{ Level, What string }
	invoices, sums := w.comparisons()
	drifts := []string{"reconcile", "list"}
	if w.failover.loses == nothing { // no hour has ever differed
		drifts = append(drifts, "--resolved")
	}
	var wrong []error
	for _, c := range []struct {
		args   []string
		result any
		right  func() bool
	}{
		{[]string{"invoices", "late"}, &late, func() bool { return len(late.Lines) == 0 }},
		{drifts, &listed, func() bool { return len(listed.Drifts) == 0 }},
		{[]string{"doctor"}, &findings, func() bool { return len(findings) > 0 }},
		{sums, &hours, func() bool { return hours.count()["agrees"] > 0 && len(hours.count()) == 1 }},
		{invoices, &lines, func() bool { return lines.count()["equal"] == w.lines() && len(lines.count()) == 1 }}, // LAST: it stores its results
	} {
		a, err := w.ask(ctx, stage.RelayRole, c.result, c.args...)
		switch {
		case err != nil:
			wrong = append(wrong, err)
		case a.code != 0 && c.args[0] == "doctor":
			failed := slices.DeleteFunc(findings, func(f struct{ Level, What string }) bool { return f.Level != "fail" })
			wrong = append(wrong, fmt.Errorf("%s: weir doctor ends with %d: %v", wrongReport, a.code, failed))
		case a.code != 0 || !c.right():
			wrong = append(wrong, fmt.Errorf("%s: %.300s: %v", wrongReport, fmt.Sprint(c.result), a))
		}
	}
	return errors.Join(wrong...)
}

// judgeBlindReports checks that weir calls nothing equal or different while a database is down.
func (w *world) judgeBlindReports(ctx context.Context) error {
	down := w.databases[w.outage.database]
	w.doors[w.outage.database].Cut()
	invoices, sums := w.comparisons()
	var wrong []error
	for _, args := range [][]string{invoices, sums, {"doctor", "--offline"}} {
		a, err := w.command(ctx, stage.RelayRole, args...)
		if err != nil {
			return err
		}
		text := strings.ToLower(a.out.String() + a.errors.String())
		// Exit code 3 is for findings: for doctor a database that is down is one, and for the others it would be a difference.
		right := a.code == 3
		if args[0] != "doctor" {
			right = a.code == 1 && strings.Contains(text, "not compared")
		}
		if !right || !strings.Contains(text, down.label) {
			wrong = append(wrong, fmt.Errorf("%s while %s is down: %v", wrongReport, down.label, a))
		}
	}
	return errors.Join(wrong...)
}
