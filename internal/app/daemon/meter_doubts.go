package daemon

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/accounts"
)

// meterDoubts has the meters whose settings this relay must not store.
type meterDoubts struct {
	names []string
	held  []string // those of them whose usage must wait
}

// doubtMeters finds them: those with a question, and those that the provider's meter would bill wrongly.
func (w *work) doubtMeters(ctx context.Context) error {
	c := w.Settings
	questions, err := c.MeterQuestions(ctx, w.Pool)
	if err != nil {
		return err
	}
	var names, held []string
	for _, q := range questions {
		names = append(names, q.Meter)
		if q.Unbilled {
			held = append(held, q.Meter)
		}
		if !slices.Contains(w.doubts.get().names, q.Meter) {
			w.log.Error(q.Text, "meter", q.Meter, "hint", q.Fix, "problem", q.Code)
		}
	}
	for _, l := range w.accounts.lanes {
		for _, p := range l.found.get() { // its check has logged it
			for name, m := range sorted.Map(c.Usage.Meters) {
				if p.Is(accounts.WrongFormula) && m.Lane == l.name && c.Event(name) == p.Meter {
					names = append(names, name)
				}
			}
		}
	}
	w.doubts.set(meterDoubts{names: names, held: held})
	return nil
}
