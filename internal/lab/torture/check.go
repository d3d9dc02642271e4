package torture

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// check is the verdict of make torture: it compares what weir did with what really happened. It stops the relays in
// order at the end, and checks that too.
func (w *world) check(ctx context.Context) error {
	rows, err := w.finalRows(ctx)
	if err != nil {
		return err
	}
	if w.decisions, err = w.readDecisions(ctx); err != nil {
		return harness(err)
	}
	w.checkItems(rows)
	w.checkLedger(rows)
	w.checkUsage(ctx)
	w.checkPings(ctx)
	if w.history != nil {
		for _, r := range rows {
			w.checkHistory(r, w.history.rows[r.id], w.decisions[r.id])
		}
		w.checkOrder(rows)
		w.checkFlow()
	}
	w.checkPromises(ctx, 0)
	if !w.failed() {
		w.failIf(w.checkAudit(ctx))
	}
	w.checkStop(ctx)
	w.checkLogs()
	return nil
}

// finalRows reads the history to its end, and returns the rows.
func (w *world) finalRows(ctx context.Context) (map[string]row, error) {
	if w.history != nil {
		if err := w.history.read(ctx); err != nil {
			return nil, harness(err)
		}
	}
	rows, err := w.rows(ctx)
	return rows, harness(err)
}

// harness marks an error that is no finding about weir.
func harness(err error) error { return fetch.Wrap("harness", err) }

// checkItems compares the committed items with the rows and the ledger.
func (w *world) checkItems(rows map[string]row) {
	for identifier, it := range w.truth.committed {
		r, ok := rows[identifier]
		if !ok {
			w.fail("item %s was committed and is not there", it.Ref)
			continue
		}
		entry, _ := w.provider.Entry(identifier)
		if why := w.misplaced(it, r, entry); why != "" {
			w.fail("item %d (%s, %s) is %s, billed %d times, received %d times, last error %q, reason %q: %s",
				r.id, it.Ref, it.Flaw, r.state, entry.Billed, entry.Received, r.lastError, r.reason, why)
		}
	}
	for identifier, it := range w.truth.undone {
		if _, also := w.truth.committed[identifier]; also {
			continue
		}
		if _, there := rows[identifier]; there {
			w.fail("item %s was rolled back and is there", it.Ref)
		}
		if _, sent := w.provider.Entry(identifier); sent {
			w.fail("item %s was rolled back and was sent", it.Ref)
		}
	}
	for identifier, r := range rows {
		if _, known := w.truth.committed[identifier]; !known {
			w.fail("item %d is there and nobody committed it", r.id)
		}
	}
}

// misplaced returns why an item must not be in its state, or "".
func (w *world) misplaced(it Item, r row, entry sandbox.Entry) string {
	switch {
	case entry.Billed > 1:
		return "billed twice"
	case it.Flaw != sound && entry.Received > 0 && (it.Flaw != tooOld || w.lost(r) == 0):
		// If an item may have been sent in time, the harness asks the provider: only the provider knows.
		return "it was not fit to be sent, and was"
	case it.Flaw == staged && (r.state != machine.Quarantined || r.reason != string(staged)):
		return "its producer staged it"
	}
	switch r.state {
	case machine.Accepted, machine.Confirmed:
		if it.Flaw != sound || entry.Billed != 1 {
			return "accepted, and not billed"
		}
	case machine.Uncertain:
		if distrusted(r.lastError) {
			return w.clearable(it)
		}
		return w.certain(r, entry)
	case machine.Quarantined:
		deleted := slices.ContainsFunc(w.provider.seen(r.identifier), func(c call) bool { return c.ref == "req_gone" })
		if deleted && r.reason == "customer_not_found" && entry.Billed == 0 {
			return "" // a strike has deleted its customer, and the call before was refused instead of cut off
		}
		if it.Flaw == sound || r.reason != string(it.Flaw) {
			return fmt.Sprintf("there is no such reason; its flaw is %q", it.Flaw)
		}
	case machine.Rejected:
		if it.Flaw == sound || !slices.Contains(w.decisions[r.id], decision{machine.Uncertain, machine.Rejected}) {
			return "it was refused without cause, and by no person"
		}
	default:
		return "it has not come to rest"
	}
	return ""
}

// certain returns why an uncertain item need not be uncertain. It returns "" if the item's reason is true: an attempt
// may have arrived, and no further one was allowed.
func (w *world) certain(r row, entry sandbox.Entry) string {
	versions, lost := w.history.rows[r.id], w.lost(r)
	if entry.Received == 0 && lost == 0 && len(w.provider.seen(r.identifier)) == 0 { // the ledger lacks requests that were cut off
		return "no attempt can have arrived"
	}
	last := versions[len(versions)-1]
	switch past := !last.first.IsZero() && last.commit.Sub(last.first) > w.plan.Horizon-backoffCap*5/4-lease; {
	case strings.HasPrefix(r.lastError, "attempts exhausted"), strings.Contains(r.lastError, "has used up its attempts"):
		if r.attempts < w.plan.Attempts {
			return "there were attempts left"
		}
	case strings.HasPrefix(r.lastError, "horizon reached"), strings.Contains(r.lastError, "(horizon) has passed"),
		strings.HasPrefix(r.lastError, "past_horizon"):
		// These wait for longer than any backoff, and the row says until when.
		waits := strings.Contains(r.lastError, "timestamp_ahead") || strings.Contains(r.lastError, "or tenant keep failing")
		if !past && !(waits && last.next.Sub(last.first) > w.plan.Horizon-time.Millisecond) {
			return "the horizon was far"
		}
	case strings.Contains(r.lastError, "Stripe may have taken an earlier attempt"):
		if lost == 0 && len(w.provider.seen(r.identifier)) < 2 {
			return "there was no earlier attempt"
		}
	default:
		return "nobody knows why"
	}
	return ""
}

// lost returns how many claims of an item have no recorded outcome.
func (w *world) lost(r row) int {
	n := 0
	versions := w.history.rows[r.id]
	if w.copied {
		n++ // all usage is older than the copy, so the original may have sent it
	}
	for i := 1; i < len(versions); i++ {
		if versions[i].takesOver(versions[i-1]) {
			n++
		}
	}
	return n
}

// checkLedger compares what was sent with what was committed.
func (w *world) checkLedger(rows map[string]row) {
	totals := w.provider.Totals()
	if totals.BilledAgain != 0 {
		w.fail("%d items were billed again", totals.BilledAgain)
	}
	for entry := range w.provider.Entries() {
		it, ok := w.truth.committed[entry.Identifier]
		if _, removed := w.truth.removed[entry.Identifier]; removed {
			continue
		}
		if !ok {
			w.fail("%s was sent, and nobody committed it", entry.Identifier)
			continue
		}
		if entry.Billed > 0 && (entry.Customer != it.Customer || entry.Meter != it.Meter || entry.Value != fmt.Sprint(it.Value)) {
			w.fail("item %s was billed as %s %s %s, need %s %s %d", it.Ref, entry.Customer, entry.Meter, entry.Value, it.Customer, it.Meter, it.Value)
		}
	}
	states := map[string]int{}
	for _, r := range rows {
		kind := string(r.state)
		if r.state == machine.Uncertain {
			code, _, _ := strings.Cut(r.lastError, ":")
			kind += " (" + code + ")"
		}
		states[kind]++
	}
	w.journal.note("%d items committed, %d billed, %d requests: %v", len(w.truth.committed), totals.Billed, totals.Received, states)
}

// checkAudit runs an audit on the relay that streams.
func (w *world) checkAudit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	r := w.streamer(ctx)
	if r == nil {
		return nil
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+r.listen+"/audit", nil)
	if err != nil {
		return harness(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	defer response.Body.Close()
	var finding struct{ Drift int64 }
	if err := json.NewDecoder(response.Body).Decode(&finding); err != nil || response.StatusCode != http.StatusOK || finding.Drift != 0 {
		return fmt.Errorf("audit: %s, drift %d (%v)", response.Status, finding.Drift, err)
	}
	return nil
}

// checkStop stops the relays in order. The last one must leave no item leased, and must report its position to the
// server.
func (w *world) checkStop(ctx context.Context) {
	for _, r := range w.relays {
		if err := r.stop(); err != nil {
			w.fail("stop relay %d: %w", r.index, err)
		}
	}
	if w.failed() {
		return
	}
	w.failIf(w.none(ctx, "items are leased after the last relay stopped", `SELECT count(*) FROM weir.deliveries WHERE state = 'leased'`))
	if len(w.relays) > 1 {
		return // another relay may have taken over the slot meanwhile
	}
	var told bool
	err := w.db().QueryRow(ctx, `
SELECT s.confirmed_flush_lsn = c.lsn
  FROM pg_replication_slots s
  JOIN weir.checkpoints c ON c.slot = s.slot_name
 WHERE s.slot_name = $1`, w.slot()).Scan(&told)
	if err != nil || !told {
		w.fail("after the stop the server has not been told what the checkpoint has (%v)", err)
	}
}

// checkLogs searches the relays' logs for messages that must never appear.
func (w *world) checkLogs() {
	for _, r := range w.relays {
		text, err := os.ReadFile(filepath.Join(w.dir, filepath.Base(r.logFile.Name())))
		if err != nil {
			w.fail("harness: %w", err)
			continue
		}
		for _, word := range []string{"DATA RACE", "panic:", "fatal error:", "the exporter panicked", "is not weir's"} {
			if strings.Contains(string(text), word) {
				w.fail("relay %d said %q", r.index, word)
			}
		}
	}
}
