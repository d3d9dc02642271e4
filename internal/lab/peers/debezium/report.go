package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// report collects the measurements, and prints them as Markdown.
type report struct {
	figures []string // the rows, in the order of their first measurement
	values  map[cell][]float64
	notes   []string
}

type cell struct {
	arm    arm
	figure string
}

func (r *report) add(a arm, figure string, value float64) {
	if r.values == nil {
		r.values = map[cell][]float64{}
	}
	if !slices.Contains(r.figures, figure) {
		r.figures = append(r.figures, figure)
	}
	c := cell{arm: a, figure: figure}
	r.values[c] = append(r.values[c], value)
}

func (r *report) note(text string) { r.notes = append(r.notes, text) }

// median is NaN if nothing was measured.
func (r *report) median(c cell) float64 {
	sorted := slices.Sorted(slices.Values(r.values[c]))
	if len(sorted) == 0 {
		return math.NaN()
	}
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (r *report) ratio(c cell) float64 {
	return r.median(c) / r.median(cell{arm: tunedDebezium(c.arm.destination), figure: c.figure})
}

func (r *report) print(w io.Writer, arms []arm) {
	for _, to := range []string{webhook, kafka} {
		weirs := slices.DeleteFunc(slices.Clone(arms), func(a arm) bool { return a.destination != to || !a.isWeir() })
		others := slices.DeleteFunc(slices.Clone(arms), func(a arm) bool { return a.destination != to || a.isWeir() })
		r.printTable(w, to+", medians", slices.Concat(weirs, others), r.median)
		if slices.Contains(others, tunedDebezium(to)) {
			r.printTable(w, to+", over the tuned Debezium", weirs, r.ratio)
		}
	}
	for _, text := range r.notes {
		fmt.Fprintln(w, "-", text)
	}
}

func (r *report) printTable(w io.Writer, title string, arms []arm, value func(cell) float64) {
	if len(arms) == 0 {
		return
	}
	fmt.Fprintf(w, "| %s |", title)
	for _, a := range arms {
		fmt.Fprintf(w, " %s |", a.name)
	}
	fmt.Fprintf(w, "\n|---|%s\n", strings.Repeat("--:|", len(arms)))
	for _, figure := range r.figures {
		fmt.Fprintf(w, "| %s |", figure)
		for _, a := range arms {
			fmt.Fprintf(w, " %s |", formatFigure(value(cell{arm: a, figure: figure})))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w)
}

func formatFigure(value float64) string {
	switch {
	case math.IsNaN(value), math.IsInf(value, 0):
		return "–"
	case value >= 100:
		return fmt.Sprintf("%.0f", value)
	case value >= 1:
		return fmt.Sprintf("%.3g", value)
	default:
		return fmt.Sprintf("%.2g", value)
	}
}
