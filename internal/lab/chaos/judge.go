package chaos

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// judge is the verdict of make chaos: it compares the producers' journal, the surviving database and the provider's
// ledger.
func (w *World) judge(looker *Weir) (v Verdict, err error) {
	records, lost := w.journal.Copy()
	rows, err := w.primary.query("app", "SELECT subject_ref FROM weir.outbox")
	if err != nil {
		return v, err
	}
	there := map[string]bool{}
	for _, row := range rows {
		there[row[0]] = true
	}
	items, err := looker.list()
	if err != nil {
		return v, err
	}
	attention, err := looker.list("--attention")
	if err != nil {
		return v, err
	}
	billed := map[int][]Billed{}
	for _, b := range w.stripe.Ledger() {
		n, err := strconv.Atoi(b.Value)
		if err != nil || n < 1 || n > len(records) {
			v.Broken = append(v.Broken, Complaint{0, fmt.Sprintf("billed, though nobody enqueued it: %+v", b)})
			continue
		}
		billed[n] = append(billed[n], b)
	}
	for _, r := range records {
		complain := func(to *[]Complaint, format string, args ...any) {
			what := fmt.Sprintf("record %d (%s, %s) ", r.N, r.ref(), r.Customer)
			*to = append(*to, Complaint{r.N, what + fmt.Sprintf(format, args...)})
		}
		events, item := billed[r.N], items[r.ref()]
		if len(events) > 1 && !r.forgotten(lost) {
			complain(&v.Broken, "billed %d times, %s apart", len(events), events[len(events)-1].At.Sub(events[0].At).Round(time.Second))
		}
		if len(events) > 0 && r.result() == RolledBack {
			complain(&v.Broken, "billed, though it rolled back")
		}
		waits, held := attention[r.ref()]
		switch {
		case !there[r.ref()] && r.survives(lost):
			complain(&v.Broken, "committed, and isn't in the database: %v", r.Tries)
		case !there[r.ref()] || len(events) > 0:
		case held && r.Last && w.poisoned[r.Customer] == 0:
			complain(&v.Broken, "enqueued when all was well, is held: %s", waits.reason())
		case held && waits.reason() == "":
			complain(&v.Broken, "is %s without a reason", waits.State)
		case held:
		case w.poisoned[r.Customer] != 0 && item.Error != "":
		case item.State == "accepted" || item.State == "confirmed":
			complain(&v.Broken, "is %s, and was never billed (id %d)", item.State, item.ID)
		default:
			complain(&v.Open, "isn't billed, and waits as %q unseen (id %d, %s)", item.State, item.ID, item.Error)
		}
	}
	v.Sum = fmt.Sprintf("%d records, %d in the database, %d billed, %d held", len(records), len(there), len(billed), len(attention))
	return v, nil
}

var digits = regexp.MustCompile(`[0-9]+|api_requests|gb_hours`)

// Verdict lists what is wrong at one moment. Open problems may still resolve; broken promises can't.
type Verdict struct {
	Open, Broken []Complaint
	Sum          string
}

func (i Item) reason() string {
	if i.Reason != "" {
		return i.Reason
	}
	return i.Error
}

// forgotten reports whether a strike lost the record and its producer enqueued it again: a day later, nobody can know
// that it was billed.
func (r *Record) forgotten(lost []Window) bool {
	gone := false
	for _, t := range r.Tries {
		if t.Outcome == RolledBack {
			continue
		}
		if gone && !within(t, lost) {
			return true
		}
		gone = gone || within(t, lost)
	}
	return false
}

// kinds counts complaints by their text without numbers, with the history of one of each kind.
func (w *World) kinds(complaints []Complaint) string {
	seen, first := map[string]int{}, map[string]Complaint{}
	var order []string
	for _, c := range complaints {
		k := digits.ReplaceAllString(c.Text, "#")
		if seen[k]++; seen[k] == 1 {
			first[k], order = c, append(order, k)
		}
	}
	var text strings.Builder
	for _, k := range order {
		fmt.Fprintf(&text, "%4d × %s\n%s", seen[k], first[k].Text, w.history(first[k].N))
	}
	return text.String()
}

// history returns what the producers and the provider know of a record.
func (w *World) history(n int) string {
	records, _ := w.journal.Copy()
	if n == 0 {
		return ""
	}
	type line struct {
		at   time.Time
		text string
	}
	var lines []line
	for _, t := range records[n-1].Tries {
		lines = append(lines, line{t.Ended, "enqueued: " + t.String()})
	}
	for _, c := range w.stripe.Calls(fmt.Sprint(n)) {
		lines = append(lines, line{c.At, "called: " + c.Text})
	}
	slices.SortFunc(lines, func(a, b line) int { return a.at.Compare(b.at) })
	var text strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&text, "       %6.2fs  %s\n", l.at.Sub(w.began).Seconds(), l.text)
	}
	return text.String()
}

// Complaint is one broken promise, with the number of the record, or 0.
type Complaint struct {
	N    int
	Text string
}

// settle waits until everything is delivered or visibly held, and returns what isn't.
func (w *World) settle() (complaints []Complaint, err error) {
	looker, err := w.weir("looker", w.primary.dsn("app"), "")
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(patience)
	for {
		v, err := w.judge(looker)
		if err != nil {
			return nil, err
		}
		if len(v.Open) == 0 || time.Now().After(deadline) {
			w.say("judged: %s; %d broken promises, %d records stand still", v.Sum, len(v.Broken), len(v.Open))
			for i, r := range w.relays {
				w.say("/healthz of relay%d: %d", i, r.health())
			}
			if len(v.Open) > 0 {
				w.show(looker)
				v.Broken = append(v.Broken, w.silence(looker, len(v.Open))...)
			}
			return append(v.Broken, v.Open...), nil
		}
		pause(200 * time.Millisecond)
	}
}

// token is what a preview of weir recover ends with.
var token = regexp.MustCompile(`--token[ =]([0-9a-zA-Z-]+)`)

// morning lets a day pass, and then weir recover settles the items that Stripe's sums decide.
func (w *World) morning() ([]Complaint, error) {
	if err := w.later(); err != nil {
		return nil, err
	}
	w.line.To(w.primary.address())
	person, err := w.weir("person", w.primary.dsn("app"), "")
	if err != nil {
		return nil, err
	}
	out, code, err := person.ask("recover")
	w.say("weir recover ends with %d:\n%s", code, last(string(out), 1500))
	if found := token.FindStringSubmatch(string(out)); err == nil && found != nil {
		out, code, err = person.ask("recover", "--yes", "--token", found[1], "--may-bill-twice", "--reason", "the sums prove it")
		w.say("weir recover --yes ends with %d:\n%s", code, last(string(out), 500))
	}
	if err != nil {
		return nil, err
	}
	pause(2 * time.Second)
	return w.settle()
}

// show lets weir explain the oldest record that makes no progress.
func (w *World) show(looker *Weir) {
	items, err := looker.list("--state", "pending,leased", "--oldest-first", "--limit", "1")
	for _, item := range items {
		out, _, err := looker.ask("show", fmt.Sprint(item.ID))
		w.say("weir show %d (%v):\n%s", item.ID, err, out)
	}
	if err != nil {
		w.say("%v", err)
	}
}

// silence returns the relays that report themselves healthy although records make no progress.
func (w *World) silence(looker *Weir, n int) (complaints []Complaint) {
	out, code, err := looker.ask("status")
	w.say("weir status ends with %d (%v):\n%s", code, err, out)
	for i, r := range w.relays {
		if r.health() == 200 {
			complaints = append(complaints, Complaint{0, fmt.Sprintf("/healthz of relay%d says 200 while %d records have stood still for %s", i, n, patience)})
		}
	}
	return complaints
}

// history matches the history that weir adopt prints, if the database is a copy that a person has to adopt.
var history = regexp.MustCompile(`history here +(\S+)`)

// adopt does what the documentation requires after a restore or a cutover.
func (w *World) adopt() error {
	person, err := w.weir("person", w.primary.dsn("app"), "")
	if err != nil {
		return err
	}
	out, _, err := person.ask("adopt")
	w.say("weir adopt: %s", last(string(out), 700))
	if found := history.FindStringSubmatch(string(out)); err == nil && found != nil && !strings.Contains(string(out), "nothing to adopt") {
		out, _, err = person.ask("adopt", found[1], "--reason", "the original is gone")
		w.say("weir adopt: %s", last(string(out), 500))
	}
	if err != nil {
		w.say("%v", err)
	}
	return nil
}
