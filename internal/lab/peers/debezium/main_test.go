package main

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/peers/checkout"
	"github.com/weir-relay/weir/internal/lab/postgres"
)

var weirProgram = flag.String("weir", "", "weir's executable (default: compile this checkout)")

// Without Java, the comparison says so, and measures weir from both of its tables.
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
	args := strings.Fields("-arms ordered|tuned -trials 200,busy,backlog -rounds 1 -slice 200ms -busy 1000 -items 1500 -warm-items 1000")
	var output strings.Builder
	if err := run(t.Context(), append(args, "-weir", program), &output, t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`Debezium and Kafka are left out`,
		`medians \| weir-ordered \| weir-plain-ordered \|\n`,
		`200 commits/s: p50, ms( \| [\d.]+){2}`,
		`rows: p99, ms( \| [\d.]+){2}`,
		`items/s( \| [1-9][\d.]*){2}`,
	} {
		if !regexp.MustCompile(want).MatchString(output.String()) {
			t.Errorf("no %s in:\n%s", want, &output)
		}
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
