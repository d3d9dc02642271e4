// Package judge checks the promises of README.md from outside. It imports nothing of weir, and knows only what a user
// can know: the producers' journal, the provider's ledger, the rows of weir.outbox, and the output of weir list
// and weir status.
//
//   - A record that committed and is still in the database is billed once, or weir list --attention shows it with a
//     reason, or a person has abandoned it.
//     If the provider still fails for its customer, the record has an error, or weir status names the customer.
//   - No record is billed twice, and no record that rolled back is billed.
//   - A record that committed is still there, unless a fault lost the commits of that time.
//   - A record that is enqueued after all faults is billed, not merely held.
//
// A fault may lose a record, and its producer may enqueue it again more than a day after it was billed. Nobody can know
// then that it was billed, so this doesn't count against weir.
package judge

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Witnesses are what the judge asks. No producer may write meanwhile.
type Witnesses struct {
	Outbox  []string                             // the subject_ref of each row of weir.outbox
	Weir    func(args ...string) ([]byte, error) // runs a command with --json, and returns its output
	Ledger  func() map[string]int                // returns how often each Record.Mark was billed
	Failing []string                             // customers for whom the provider still fails
}

// Verdict lists what is wrong at one moment: one example of each kind, and how many records share it.
type Verdict struct {
	Broken []string // broken promises
	Open   []string // records that wait unseen, and may still be billed
	Sum    string
}

// item is a line of weir list.
type item struct {
	ID        int64  `json:"id"`
	Ref       string `json:"subject_ref"`
	State     string `json:"state"`
	Reason    string `json:"quarantine_reason"`
	Error     string `json:"last_error"`
	Abandoned string `json:"abandoned_at"`
}

// Judge compares the journal with what the witnesses say.
func (j *Journal) Judge(w Witnesses) (Verdict, error) {
	items, err := w.list("--include-abandoned")
	if err != nil {
		return Verdict{}, err
	}
	attention, err := w.list("--attention")
	if err != nil {
		return Verdict{}, err
	}
	var status []byte
	if len(w.Failing) > 0 {
		if status, err = w.Weir("status"); err != nil {
			return Verdict{}, err
		}
	}
	billed := w.Ledger() // after the lists, so that it has whatever they call accepted
	there := map[string]bool{}
	for _, ref := range w.Outbox {
		there[ref] = true
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	broken, open, strays := complaints{}, complaints{}, maps.Clone(billed)
	for ref, r := range j.records {
		delete(strays, r.Mark)
		bills, it, failing := billed[r.Mark], items[ref], slices.Contains(w.Failing, r.Customer)
		waiting, held := attention[ref]
		complain := func(c complaints, what string) {
			c[what] = append(c[what], fmt.Sprintf("%s of %s, %v, billed %d times: item %d is %q (%s)",
				ref, r.Customer, r.tries, bills, it.ID, it.State, cmp.Or(it.Reason, it.Error)))
		}
		if bills > 1 && !r.forgotten(j.lost) {
			complain(broken, "billed more than once")
		}
		if bills > 0 && r.rolledBack() {
			complain(broken, "billed, though rolled back")
		}
		switch {
		case !there[ref] && r.survives(j.lost):
			complain(broken, "committed, and not in the database")
		case !there[ref] || bills > 0:
		case held && r.Last && !failing:
			complain(broken, "held, though enqueued when all was well")
		case held && waiting.Reason == "" && waiting.Error == "":
			complain(broken, "held without a reason")
		case held, it.Abandoned != "", failing && it.Error != "":
		case failing && it.State == "pending" && bytes.Contains(status, []byte(`"`+r.Customer+" ")): // an isolated key
		case it.State == "accepted" || it.State == "confirmed":
			complain(broken, "accepted, and never billed")
		default:
			complain(open, "not billed, and waiting unseen")
		}
	}
	for mark := range strays {
		const what = "billed, though nobody enqueued it"
		broken[what] = append(broken[what], mark)
	}
	sum := fmt.Sprintf("%d records, %d in the database, %d billed, %d held", len(j.records), len(there), len(billed), len(attention))
	return Verdict{broken.lines(), open.lines(), sum}, nil
}

// complaints are examples by their kind.
type complaints map[string][]string

func (c complaints) lines() (lines []string) {
	for _, what := range slices.Sorted(maps.Keys(c)) {
		lines = append(lines, fmt.Sprintf("%d × %s, such as %s", len(c[what]), what, slices.Min(c[what])))
	}
	return lines
}

// list runs weir list, and returns the items by their subject_ref.
func (w Witnesses) list(flags ...string) (map[string]item, error) {
	out, err := w.Weir(append([]string{"list", "--limit", "100000"}, flags...)...)
	if err != nil {
		return nil, err
	}
	items := map[string]item{}
	for lines := json.NewDecoder(bytes.NewReader(out)); lines.More(); {
		var it item
		if err := lines.Decode(&it); err != nil {
			return nil, fmt.Errorf("weir list: %w in %.200s", err, out)
		}
		items[it.Ref] = it
	}
	return items, nil
}
