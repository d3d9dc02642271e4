package measure

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// Report is the result of a measurement.
type Report interface{ Rows() [][]string }

// Measure makes a measurement, and returns its report and table. Both say which rates its producers have reached. If they
// fell short, no goal is met: the figures are those of a lighter load.
func Measure[O any, R Report](ctx context.Context, measure func(context.Context, O) (R, error), o O) (R, [][]string, error) {
	log := &rateLog{}
	report, err := measure(context.WithValue(ctx, rateLogKey{}, log), o)
	if err != nil {
		return report, nil, err
	}
	fellShort := slices.ContainsFunc(log.rates, ProducerRate.fellShort)
	if paced, ok := any(report).(pacedReport); ok {
		paced.setRates(log.rates)
	}
	if judged, ok := any(report).(judgedReport); ok && fellShort {
		judged.Miss()
	}
	rows := report.Rows()
	if fellShort {
		for _, row := range rows {
			for i := range row {
				row[i] = strings.Replace(row[i], ": met", ": not judged", 1)
			}
		}
	}
	for _, rate := range log.rates {
		rows = append(rows, rate.row())
	}
	return report, rows, nil
}

// ProducerRate is a rate that producers were asked for, and the one that they reached, in items a second.
type ProducerRate struct {
	Asked   float64 `json:"asked"`
	Reached float64 `json:"reached"`

	items   float64
	seconds float64
}

// rateTolerance is the share of a rate that counts as reaching it.
const rateTolerance = 0.95

func (r ProducerRate) fellShort() bool { return r.Reached < rateTolerance*r.Asked }

func (r ProducerRate) row() []string {
	row := []string{fmt.Sprintf("rate reached, of %.0f/s", r.Asked), fmt.Sprintf("%.0f/s", r.Reached)}
	if r.fellShort() {
		row = append(row, "missed")
	}
	return row
}

// Paced is part of each report whose producers keep a rate.
type Paced struct {
	ProducerRates []ProducerRate `json:"producer_rates"`
}

type pacedReport interface{ setRates([]ProducerRate) }

func (p *Paced) setRates(rates []ProducerRate) { p.ProducerRates = rates }

// judgedReport is a paced report with one verdict on all its goals.
type judgedReport interface{ Miss() }

func (s *Soak) Miss() { s.Met = false }

// rateLog adds up the turns of a measurement's producers, for each rate that they were asked for.
type rateLog struct {
	mu    sync.Mutex
	rates []ProducerRate
}

type rateLogKey struct{}

// noteRate tells Measure how long producers took for some items.
func noteRate(ctx context.Context, asked float64, items int, took time.Duration) {
	log, ok := ctx.Value(rateLogKey{}).(*rateLog)
	if !ok || items == 0 || math.IsInf(asked, 1) {
		return
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	i := slices.IndexFunc(log.rates, func(r ProducerRate) bool { return r.Asked == asked })
	if i < 0 {
		i = len(log.rates)
		log.rates = append(log.rates, ProducerRate{Asked: asked})
	}
	rate := &log.rates[i]
	rate.items += float64(items)
	rate.seconds += max(took.Seconds(), float64(items)/asked) // the last commit begins before the time is over
	rate.Reached = rate.items / rate.seconds
}
