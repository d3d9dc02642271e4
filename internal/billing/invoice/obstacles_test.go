package invoice_test

import (
	"cmp"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// These tests record what each obstacle to a carry does: to a person's preview, and to the standing policy.

var updateTranscripts = flag.Bool("update", false, "rewrite the transcripts in testdata")

// transcript collects a text for each case, and compares them with a file when the test ends.
type transcript struct {
	mu    sync.Mutex
	cases []string
}

func newTranscript(t *testing.T, file string) *transcript {
	path := filepath.Join("testdata", file)
	all := &transcript{}
	t.Cleanup(func() {
		slices.Sort(all.cases)
		if *updateTranscripts {
			ok(0, os.WriteFile(path, []byte(strings.Join(all.cases, "")), 0o644))
		}
		recorded := string(ok(os.ReadFile(path)))
		for _, text := range all.cases {
			if !strings.Contains(recorded, text) {
				t.Errorf("%s doesn't have this; if it is right, run the whole test with -update:\n%s", path, text)
			}
		}
	})
	return all
}

func (all *transcript) add(name, text string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.cases = append(all.cases, "# "+name+"\n"+text+"\n")
}

// differences returns the customer's lines that differ or were decided on, oldest first.
func (r *rig) differences() []store.Stored {
	lines := ok(store.List(r.Context(), r.relay, store.Filter{Customer: r.customer}))
	slices.SortFunc(lines, func(a, b store.Stored) int { return a.Start.Compare(b.Start) })
	return slices.DeleteFunc(lines, func(l store.Stored) bool { return !l.Unsettled && !l.Settled })
}

// previews says what a person sees who wants to carry the customer's differences.
func (r *rig) previews() string {
	var text strings.Builder
	for _, line := range r.differences() {
		plan := r.planCarry(&line)
		fmt.Fprintf(&text, "preview: %s; then %s, now %s\n", plan.Amount, plan.OwnCost, plan.NewCost)
		if plan.Refused != "" {
			fmt.Fprintf(&text, "  refused: %s\n", plan.Refused)
		}
		if plan.Warning != "" {
			fmt.Fprintf(&text, "  warning: %s\n", plan.Warning)
		}
	}
	return text.String()
}

// verdicts says what the policy has done with the customer's differences.
func (r *rig) verdicts() string {
	var text strings.Builder
	for _, line := range r.differences() {
		state := "settled"
		if line.Settling {
			state = "waits"
		} else if line.Unsettled {
			state = "asks"
		}
		fmt.Fprintf(&text, "policy: %s; of %s, %s carried and %s written off\n", state, line.Lacks, line.Carried, line.WrittenOff)
		if line.PolicyNote != "" {
			fmt.Fprintf(&text, "  note: %s\n", line.PolicyNote)
		}
	}
	return text.String()
}

// Each customer has 20,000 late units at one cent. A trigger adds some stored facts to that line whenever it is written,
// so this also defends their keys, which earlier releases have written.
func TestObstaclesInStoredFacts(t *testing.T) {
	pgtest.Long(t)
	cases := []struct{ facts, line string }{
		{},
		{facts: `"Formula": "last"`},
		{facts: `"Divided": true`},
		{facts: `"Pricing": 2`},
		{facts: `"Crossed": true`},
		{facts: `"Guessed": true`},
		{facts: `"CarryOpen": true`},
		{facts: `"Dividing": true`},
		{facts: `"Terms": null`},
		{facts: `"Repriced": true`},
		{facts: `"Rounded": true`},
		{facts: `"Unowed": "20000"`},
		{facts: `"Shares": null, "Model": 987654`},
		{line: `"NoCarry": "the product has pricing groups"`},
		{line: `"Unbillable": true`},
		{facts: `"Crossed": true, "Guessed": true, "Repriced": true`, line: `"Unbillable": true`},
		{facts: `"Divided": true, "Pricing": 2`, line: `"Unbillable": true`},
	}
	r := newKept(t)
	all := newTranscript(t, "stored_facts.txt")
	r.db.Exec(t, `
		CREATE TABLE public.planted (customer text, facts jsonb, line jsonb);
		CREATE FUNCTION public.plant() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			SELECT jsonb_set(NEW.facts || p.facts, '{Line}', NEW.facts -> 'Line' || p.line) INTO NEW.facts
			  FROM public.planted p
			 WHERE p.customer = NEW.customer;
			RETURN NEW;
		END $$;
		CREATE TRIGGER plant BEFORE INSERT ON weir.invoice_lines
		   FOR EACH ROW WHEN (NEW.lacks <> 0) EXECUTE FUNCTION public.plant()`)
	var customers []string
	for _, c := range cases {
		r.subscribe("tokens", oneCent, "")
		customers = append(customers, r.customer)
		r.db.Exec(t, `INSERT INTO public.planted VALUES ($1, $2::text::jsonb, $3::text::jsonb)`,
			r.customer, "{"+c.facts+"}", "{"+c.line+"}")
	}
	for _, r.customer = range customers {
		r.late("20000")
	}
	r.round(r.keeper(fullKey, 0))
	previews := map[string]string{}
	for _, r.customer = range customers {
		previews[r.customer] = r.previews()
	}
	r.round(r.withPolicy())
	for i, c := range cases {
		r.customer = customers[i]
		all.add(fmt.Sprintf("facts {%s}, line {%s}", c.facts, c.line), previews[r.customer]+r.verdicts())
	}
}

// Each story begins with a flexible subscription at one cent. Most amounts exceed the limit, so the policy must say why
// it doesn't carry them.
func TestObstaclesInStories(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	lateAfter := func(form string) func(*rig, object) {
		return func(r *rig, sub object) {
			r.update(sub, today, form)
			r.late("700")
		}
	}
	dropped := func(r *rig, sub object) {
		r.use("700", hour)
		r.reprice(sub, 2*hour, oneCent, "")
	}
	restore := func(r *rig) {
		r.db.Exec(r, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 hour', now()))`)
	}
	all := newTranscript(t, "obstacles.txt")
	for name, tt := range map[string]struct {
		meter, form string
		key         stripe.Key
		story       func(*rig, object)
	}{
		"collection is paused": {story: lateAfter("pause_collection[behavior]=keep_as_draft")},
		"no events":            {form: classicMode, key: "rk_test_subscriptions", story: dropped},
		"paused": {story: func(r *rig, sub object) {
			r.post(today, "/v1/subscriptions/"+sub.ID+"/pause", "")
			r.late("700")
		}},
		"cancelled": {story: func(r *rig, sub object) {
			r.cancelNow(sub, today, "invoice_now=true")
			r.late("700")
		}},
		"two open lines": {story: func(r *rig, _ object) {
			r.subscribeAgain(today, "")
			r.late("700")
		}},
		"two lines in its own period": {story: func(r *rig, _ object) {
			r.cancelNow(r.subscribeAgain(30*time.Minute, ""), 2*hour, "invoice_now=true")
			r.late("700")
		}},
		"two lines that lack different usage": {story: func(r *rig, _ object) {
			r.cancelNow(r.subscribeAgain(30*time.Minute, ""), 2*hour, "invoice_now=true")
			r.late("700")
			r.send("5", 3*hour, present)
		}},
		"a dearer price": {story: func(r *rig, sub object) {
			r.reprice(sub, today, twoCents, "")
			r.late("700")
		}},
		"a credit at a cheaper price": {story: func(r *rig, sub object) {
			r.use("900", hour)
			r.reprice(sub, today, "unit_amount=0", "")
			r.late("-700")
		}},
		"a credit note": {story: func(r *rig, _ object) {
			r.use("300", hour)
			r.late("700")
			r.round(r.keeper(fullKey, 0))
			r.post(time.Since(r.zero), "/v1/credit_notes", "amount=1&refund_amount=1&invoice="+r.differences()[0].Invoice)
		}},
		"a restore": {story: func(r *rig, _ object) {
			r.late("700")
			restore(r)
		}},
		"a level after a restore": {meter: "seats", story: func(r *rig, _ object) {
			r.late("7")
			restore(r)
		}},
		"a refund that was wrong": {story: func(r *rig, _ object) {
			r.use("900", hour)
			r.late("-700")
			r.writeOff("billed_by_hand", "-700 late")
			r.late("700")
		}},
		"a correction exceeds its line": {story: func(r *rig, sub object) {
			dropped(r, sub)
			r.use("-700", 3*hour)
		}},
		"still unsent": {story: func(r *rig, _ object) {
			r.late("700")
			r.enqueue("5", hour)
		}},
		"lost by the provider": {story: func(r *rig, _ object) {
			r.accept(r.claim(r.enqueue("700", hour), hour), hour)
		}},
		"another line has a surplus": {story: func(r *rig, _ object) {
			r.use("10", day+hour)
			r.post(day+2*hour, "/v1/billing/meter_events", "event_name=tokens&payload[value]=700&payload[stripe_customer_id]="+r.customer)
			r.late("700")
		}},
		"without proration": {story: func(r *rig, sub object) {
			r.use("700", hour)
			r.reprice(sub, 2*hour, oneCent, "proration_behavior=none")
		}},
		"a pending invoice item": {story: func(r *rig, sub object) {
			r.use("700", 2*day+10*hour)
			r.reprice(sub, 2*day+11*hour, oneCent, "")
			r.update(sub, 2*day+13*hour, "billing_cycle_anchor=now&payment_behavior=pending_if_incomplete")
		}},
		"invoiced before the upgrade": {form: classicMode, story: func(r *rig, sub object) {
			dropped(r, sub)
			r.round(r.keeper(fullKey, 0))
			r.asEarlierRelease()
		}},
		"no permission for tiers": {story: func(r *rig, _ object) {
			r.late("700")
			r.rewrite.Store(new(func(asked *http.Request, reply map[string]any) int {
				if !strings.Contains(asked.URL.RawQuery, "tiers") {
					return 0
				}
				reply["error"] = map[string]string{"type": "invalid_request_error", "message": "denied"}
				return http.StatusForbidden
			}))
		}},
		"a credit grant": {story: func(r *rig, _ object) {
			const credits = `[{"type": "credit_balance_transaction", "amount": 300}]`
			r.use("300", hour)
			r.late("700")
			r.rewrite.Store(new(func(_ *http.Request, reply map[string]any) int {
				patch(reply, "invoice", `{"total_pretax_credit_amounts": `+credits+`}`)
				patch(reply, "line_item", `{"pretax_credit_amounts": `+credits+`}`)
				return 0
			}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			key := cmp.Or(tt.key, fullKey)
			tt.story(r, r.subscribe(cmp.Or(tt.meter, "tokens"), oneCent, tt.form))
			r.exporter = ok(stripe.New(stripe.Config{Key: key, URL: r.url}))
			r.round(r.keeper(key, 0))
			previews := r.previews()
			k := r.keeper(key, 0, r.meter)
			k.WriteOffUpTo = r.withPolicy().WriteOffUpTo
			r.round(k)
			all.add(name, providerID.ReplaceAllString(previews+r.verdicts(), "${1}_ID"))
		})
	}
}

var providerID = regexp.MustCompile(`\b(price|in|sub|req)_\w+`)
