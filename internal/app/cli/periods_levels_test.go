package cli

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// repricing is a customer's period. Relays work after each of its three rounds. A round has levels,
// keys such as @ada, and changes of price: swap keeps the item, replace doesn't, and remove and add are requests of their
// own. A proration_behavior may follow after a colon.
type repricing struct {
	customer, mode, meter, rounds, lines string
}

// reprice plays all stories side by side, and checks their invoices.
func (s *subscribed) reprice(stories []repricing) {
	subs := map[string]stripeObject{}
	flat := s.price("tokens")
	for _, story := range stories {
		subs[story.customer] = s.ask(0, http.MethodPost, "/v1/subscriptions", fmt.Sprintf(
			"billing_mode[type]=%s&customer=cus_%s&items[0][price]=%s&items[1][price]=%s",
			story.mode, story.customer, flat, s.price(story.meter)))
	}
	for round, begins := range []time.Duration{time.Hour, recently, recently + 2*time.Minute} {
		for step := range 4 {
			for _, story := range stories {
				if words := strings.Fields(strings.Split(story.rounds+"||", "|")[round]); step < len(words) {
					at := begins + time.Duration(step)*5*time.Second
					subs[story.customer] = s.act(at, story, subs[story.customer], words[step])
				}
			}
		}
		s.workAt(begins + time.Minute)
	}
	var want []string
	for _, story := range stories {
		want = append(want, story.customer+story.lines)
	}
	s.invoiced(strings.Join(want, " "))
	s.run("usage", "audit").wants(exitOK)
}

func (s *subscribed) act(at time.Duration, story repricing, sub stripeObject, word string) stripeObject {
	if level, err := strconv.Atoi(word); err == nil || word[0] == '@' {
		s.db.Exec(s.t, `INSERT INTO weir.usage (tenant_key, meter, value, at, key) VALUES ($1, $2, $3, $4, $5)`,
			"cus_"+story.customer, story.meter, level, s.zero.Add(at), word)
		return sub
	}
	item := "items[0][id]=" + sub.Items.Data[len(sub.Items.Data)-1].ID
	price := s.price(story.meter)
	return s.ask(at, http.MethodPost, "/v1/subscriptions/"+sub.ID, strings.NewReplacer(
		"swap", item+"&items[0][price]="+price,
		"replace", item+"&items[0][deleted]=true&items[1][price]="+price,
		"remove", item+"&items[0][deleted]=true",
		"add", "items[0][price]="+price,
		":", "&proration_behavior=").Replace(word))
}

// A period owes its level once, however its price changes. The line before the last is that of another meter.
func TestPeriodOwesItsLevelOnce(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.reprice([]repricing{
		{"same", "flexible", "disk", "8 | swap 8", "[{8} {0} {0}]"},
		{"silent", "flexible", "disk", "8 | swap", "[{8} {0} {0}]"},
		{"rises", "flexible", "disk", "8 | swap 11 | swap 15", "[{8} {3} {0} {4}]"},
		{"falls", "flexible", "disk", "8 | swap 5 | swap 9", "[{8} {0} {0} {1}]"},
		{"missed", "flexible", "disk", "8 | 11 swap", "[{8} {0} {3}]"},
		{"dips", "flexible", "disk", "8 | 5 swap | 11", "[{8} {0} {3}]"},
		{"recovers", "flexible", "disk", "8 | 5 swap | 11 swap 9", "[{8} {0} {0} {1}]"},
		{"replaced", "flexible", "disk", "8 | replace 11", "[{8} {0} {3}]"},
		{"peak", "flexible", "seats", "8 | replace 11", "[{8} {0} {3}]"},
		{"keys", "flexible", "users", "@a @b | replace @b @c", "[{2} {0} {1}]"},
	})
	s.run("invoices").wants(exitOK, " 0 differ")
	s.run("explain", "cus_rises").wants(exitOK, "Billed at the earlier price")
}

// The first price has billed 8 for a level of 5, and the period ends with 3. Only the second price may bill the rest.
func TestLevelThatItsPriceNeverHadIsGivenBack(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.reprice([]repricing{{"c", "flexible", "disk", "8 | 5 swap | 11 swap 3", "[{8} {0} {0} {0}]"}})
	s.run("invoices").wants(exitFindings, " 3 too much", " 3 too little", " 2 differ")
}

// The first price has rightly billed two tenants. One leaves, and the other stays below their sum.
func TestLevelOfATenantThatHasLeftStaysBilled(t *testing.T) {
	pgtest.Long(t)
	for _, paying := range []string{"NULL", "true"} {
		t.Run("paying is "+paying, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			story := repricing{customer: "a", meter: "disk"}
			sub := s.subscribe(0, "c", "flexible", "disk")
			s.subscribe(time.Minute, "other", "flexible", "disk")
			s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying)
				SELECT unnest('{cus_a,cus_b}'::text[]), 'cus_c', `+paying)
			s.use(time.Hour, "a", "disk", 5)
			s.use(time.Hour, "b", "disk", 5)
			s.workAt(2 * time.Hour)
			s.act(recently, story, sub, "swap")
			s.workAt(recently + time.Minute)
			s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_other' WHERE tenant_key = 'cus_b'`)
			s.act(hoursBack+2*time.Minute, story, sub, "8")
			s.workAt(hoursBack + 2*time.Minute)
			s.act(hoursBack+3*time.Minute, story, sub, "swap")
			s.act(hoursBack+4*time.Minute, story, sub, "6")
			s.workAt(hoursBack + 4*time.Minute)
			s.invoiced("c[{10} {0} {0}] other[{5}]")
			s.run("invoices").wants(exitOK, "4 equal, 0 differ")
		})
	}
}

// Here an invoice item shows one unit, and not which price it is for.
func TestCountingStartsAgainAfterADroppedPart(t *testing.T) {
	pgtest.Long(t)
	newSubscribed(t, sandbox.Readings{BareInvoiceItems: true, OldEvents: true}).reprice([]repricing{
		{"prompt", "flexible", "disk", "8 | swap:always_invoice 11", "[{1}] prompt[{0} {3}]"},
		{"classic", "classic", "disk", "8 | swap", "[{0} {8}]"},
		{"level", "flexible", "disk", "8 | swap:none", "[{0} {8}]"},
		{"peak", "flexible", "seats", "10 | replace:none 7", "[{0} {7}]"},
		{"first", "flexible", "disk", "8 | swap:none | swap 11", "[{1} {0} {3}]"},
		{"second", "flexible", "disk", "8 | swap 11 | swap:none", "[{1} {0} {3}]"},
		{"peaks", "flexible", "seats", "8 | swap 50 | swap:none 11", "[{1} {0} {3}]"},
		{"keys", "flexible", "users", "@a @b | swap @c @d | swap:none @a @c", "[{1} {0} {1}]"},
		{"apart", "flexible", "disk", "8 | remove add 11", "[{1} {0} {3}]"},
		{"pause", "flexible", "seats", "8 | remove | add 11", "[{1} {0} {3}]"},
	})
}

func TestEarlierPartIsTakenAsBilledIfInvoicesAreUnreadable(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{}, "/v1/billing", "/v2", "/v1/subscriptions", "/v1/events")
	s.reprice([]repricing{{"c", "flexible", "disk", "8 | swap:none 11", "[{0} {3}]"}})
}

// A tenant takes its level from one customer to the next, whether or not weir keeps a history of who pays.
func TestLevelsOfTenantsThatMerge(t *testing.T) {
	pgtest.Long(t)
	for _, paying := range []string{"NULL", "true"} {
		t.Run("paying is "+paying, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			s.subscribe(0, "large", "classic", "disk")
			s.subscribe(time.Hour, "shared", "classic", "disk")
			s.subscribe(2*time.Hour, "empty", "classic", "disk")
			small := s.subscribe(3*time.Hour, "small", "classic", "disk")
			s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) SELECT *, `+paying+`
				FROM unnest('{cus_a,cus_b,cus_c,cus_d,cus_e}'::text[],
				            '{cus_large,cus_small,cus_shared,cus_shared,cus_empty}'::text[])`)
			s.use(2*time.Hour, "a", "disk", 200)
			s.use(4*time.Hour, "b", "disk", 2)
			s.use(4*time.Hour, "c", "disk", 7)
			s.use(5*time.Hour, "d", "disk", 30)
			s.use(5*time.Hour, "e", "disk", 1000)
			s.sandbox.SetTime(s.zero.Add(6 * time.Hour))
			s.run("run", "--once").wants(exitOK, "accepted=4")
			s.ask(recently, http.MethodDelete, "/v1/subscriptions/"+small.ID+"?invoice_now=true", "")
			s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_large' WHERE tenant_key IN ('cus_b', 'cus_d', 'cus_e')`)
			s.work()
			s.use(5*time.Hour+time.Minute, "e", "disk", 4000) // late
			s.work()
			s.invoiced("small[{2}] large[{4232}] shared[{7}] empty[{0}]")
			s.run("invoices").wants(exitOK, "4 equal, 0 differ")
			s.run("explain", "cus_shared").wants(exitOK, "The invoice has 7, exactly what was used")
			s.run("explain", "cus_empty").wants(exitOK, "The invoice has 0, exactly what was used")
			s.run("usage", "audit").wants(exitOK)
			s.run("doctor").wants(exitOK)
		})
	}
}

// The first price has billed 8 for a level of 5. A second tenant begins under the next price, so the period ends with 7.
func TestFinalLevelHasTenantsThatBeginAfterANewPrice(t *testing.T) {
	pgtest.Long(t)
	for payer, want := range map[string]struct{ invoices, surplus string }{
		"cus_c":     {"c[{8} {0}] other[{0}]", " 1 too much"},
		"cus_other": {"c[{8} {0}] other[{2}]", " 3 too much"},
	} {
		t.Run(payer, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			story := repricing{customer: "a", meter: "disk"}
			sub := s.subscribe(0, "c", "flexible", "disk")
			s.subscribe(time.Minute, "other", "flexible", "disk")
			s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_a', 'cus_c'), ('cus_b', 'cus_c')`)
			s.use(time.Hour, "a", "disk", 8)
			s.workAt(2 * time.Hour)
			s.act(recently, story, sub, "5")
			s.act(recently+5*time.Second, story, sub, "swap")
			s.workAt(recently + time.Minute)
			s.db.Exec(t, `UPDATE weir.customers SET customer = $1 WHERE tenant_key = 'cus_b'`, payer)
			s.use(recently+2*time.Minute, "b", "disk", 2)
			s.work()
			s.invoiced(want.invoices)
			s.run("invoices").wants(exitFindings, want.surplus, " 1 differ")
		})
	}
}
