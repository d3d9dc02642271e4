package explain

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// matchesLedger checks that what a report has added up in SQL as sent is the total of the ledger's entries.
func (w *world) matchesLedger(r *Report) {
	w.t.Helper()
	all := ledger.Ledger{{DB: w.pool, Lane: "stripe", Records: mapped{}}}
	for _, b := range r.Bills {
		q := ledger.Query{Items: ledger.OfAll, Since: b.From}
		var sent ledger.Total
		_, err := all.Read(w.t.Context(), q, func(e *ledger.Entry) {
			billed := e.Customer == b.Customer && e.Meter == b.Meter && span{From: b.From, To: b.To}.has(e.At)
			if billed && e.Arrived() && (e.Cancel == nil || !e.Cancel.Arrived()) {
				sent.Add(ledger.Event{Value: e.Value, At: e.At, Rank: e.Rank()})
			}
		})
		w.must(err)
		meters, err := provider{}.MetersByEvent(w.t.Context())
		w.must(err)
		if want := sent.Numbers(meters[b.Meter].Formula)[0]; !want.Equal(b.Sent) {
			w.t.Errorf("%s: the report has sent %s, and the ledger %s", b.Meter, b.Sent, want)
		}
	}
}

// mapped also knows the feature of configOf.
type mapped struct{ provider }

func (m mapped) Usage(it *machine.Item) (ledger.Usage, bool) {
	sent := *it
	sent.Payload = bytes.ReplaceAll(it.Payload, []byte(`"feature": "chat"`), []byte(`"meter": "tokens"`))
	return m.provider.Usage(&sent)
}

func TestEveryFormulaMatchesTheLedger(t *testing.T) {
	w := newWorld(t)
	for i, value := range []int{4, 9, 2} {
		after := time.Duration(i+1) * day
		for _, meter := range []string{"tokens", "calls", "seats", "users", "stored"} {
			w.use("acme", meter, after, value, fmt.Sprint(i%2))
		}
		w.enqueue("usage", fmt.Sprint(i), after, value, `{"meter": "events"}`, "")
		w.sendInTime()
	}
	w.enqueue("usage", "unsent", day, 100, `{}`, "")
	w.invoice(lineOf("events", 3))
	r := w.read(Query{Name: "cus_1", At: begins})
	same(t, len(r.Bills), "6")
	w.matchesLedger(r)
}
