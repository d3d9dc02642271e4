package main

import (
	"encoding/xml"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/peers/checkout"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

var weirProgram = flag.String("weir", "", "weir's executable (default: compile this checkout)")

// TestMain lets the test program be River's process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == riverCommand {
		main()
		return
	}
	m.Run()
}

// Without Java, the comparison says so, and measures River, and weir from both of its tables.
func TestWithoutJava(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs weir")
	}
	server, err := postgres.Find(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	program := *weirProgram
	if program == "" {
		if program, err = checkout.Build(t.Context(), t.TempDir()); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("WEIR_POSTGRES_BIN", server.Dir)
	t.Setenv("PATH", t.TempDir())
	args := strings.Fields("-arms ordered|tuned -trials 200,busy,backlog,snapshot -snapshot 600ms -rounds 1 -slice 200ms -busy 1000 -items 1500 -warm-items 1000")
	plot := filepath.Join(t.TempDir(), "plot.svg")
	var output strings.Builder
	if err := run(t.Context(), append(args, "-weir", program, "-plot", plot), &output, t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`Debezium and Kafka are left out`,
		`medians \| weir-ordered \| weir-plain-ordered \| river-tuned \|\n`,
		`200 commits/s: p50, ms( \| [\d.]+){3}`,
		`rows: p99, ms( \| [\d.]+){3}`,
		`items/s( \| [1-9][\d.]*){3}`,
	} {
		if !regexp.MustCompile(want).MatchString(output.String()) {
			t.Errorf("no %s in:\n%s", want, &output)
		}
	}
	drawn, err := os.ReadFile(plot)
	if err != nil {
		t.Fatal(err)
	}
	var svg struct {
		Curves []struct{} `xml:"polyline"`
	}
	if err := xml.Unmarshal(drawn, &svg); err != nil || len(svg.Curves) != 3 {
		t.Errorf("got %d curves and %v, want one for each arm:\n%s", len(svg.Curves), err, drawn)
	}
}

// A step has the median of the items that were committed in it, whenever they arrived.
func TestCurve(t *testing.T) {
	got := curveOf([]timedWait{
		{committed: 2500 * time.Millisecond, wait: 7},
		{committed: 1, wait: time.Hour},
		{committed: 2, wait: 1},
		{committed: 3, wait: 5},
		{committed: time.Hour, wait: 9},
	}, time.Second)
	if want := (curve{0: 5, 2: 7}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestArrivals(t *testing.T) {
	for name, c := range map[string]struct {
		ordered bool
		numbers []int
		repeats int
		fault   error
	}{
		"a late repeat":            {ordered: true, numbers: []int{1, 1001, 1}, repeats: 1},
		"another tenant overtakes": {ordered: true, numbers: []int{2, 1}},
		"a swap":                   {ordered: true, numbers: []int{1001, 1}, fault: errOutOfOrder},
		"a swap without order":     {numbers: []int{1001, 1}},
	} {
		a := newArrivals(c.ordered)
		for _, number := range c.numbers {
			a.add(fmt.Appendf(nil, `{"number": %d}`, number), time.Now())
		}
		if got := a.tally(); got.items != 2 || got.repeats != c.repeats || !errors.Is(got.fault, c.fault) {
			t.Errorf("%s: got %+v", name, got)
		}
		if _, err := a.of(3); !errors.Is(err, errLost) {
			t.Errorf("%s: got %v for an item that never arrived", name, err)
		}
	}
}

// Only a rate counts that both the producers and the relay keep up with.
func TestHighestRate(t *testing.T) {
	for _, c := range []struct{ relay, producers, want int }{
		{relay: 2600, producers: 9000, want: 2500},
		{relay: 9000, producers: 1300, want: 1250},
		{relay: 400, producers: 9000, want: 375},
		{relay: 0, producers: 9000, want: 0},
	} {
		got, above, err := highestRate(func(rate int) (flow, error) {
			f := flow{wanted: rate, reached: float64(min(rate, c.producers)), waits: []time.Duration{time.Millisecond}}
			if rate > c.relay {
				f.waits[0] = time.Second
			}
			return f, nil
		})
		if err != nil || got != c.want || above.keptPace() != (c.relay < c.producers) {
			t.Errorf("%+v: got %d below %+v, %v", c, got, above, err)
		}
	}
}

// Ratios are those of medians, and an arm without figures leaves only its own cells empty.
func TestReport(t *testing.T) {
	arms := allArms()[:3]
	var r report
	for _, value := range []float64{90, 1, 2} {
		r.add(arms[0], "p50", value)
	}
	r.add(tunedDebezium(webhook), "p50", 4)
	var output strings.Builder
	r.print(&output, arms)
	for _, want := range []string{"| p50 | 2 | – | 4 |\n", "| p50 | 0.5 | – |\n"} {
		if !strings.Contains(output.String(), want) {
			t.Errorf("no %q in:\n%s", want, &output)
		}
	}
}
