package prospect

import (
	"cmp"
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// notSubscribed is only a note, since an application may record usage before it creates the subscription.
var notSubscribed = problem.Bills.Declare(problem.Kind{Code: "payers.not_subscribed_yet", Severity: problem.Note,
	Title: "A new customer has usage, but no subscription yet"})

// The statements return the usage of customers who may never have subscribed, with its amount or "".

// gapsSQL takes it from the largest gaps that wait for a sign-up. Once an account has a debt, that has the problem.
const gapsSQL = `
SELECT exporter, customer, meter, '', period_end, trim_scale(amount)::text
  FROM (SELECT *, (facts ->> 'AwaitsSignUp')::numeric AS amount
          FROM weir.invoice_lines
         WHERE period_end BETWEEN now() - interval '2 days' AND now() + interval '1 hour'
           AND invoice || '' = '' AND status <> 'equal' -- by their age, since free usage has many gaps
        OFFSET 0) g
 WHERE amount > 0
   AND NOT EXISTS (SELECT FROM weir.invoice_lines l
                    WHERE (l.exporter, l.mode, l.customer, l.meter) = (g.exporter, g.mode, g.customer, g.meter) AND l.lacks <> 0)
 ORDER BY amount DESC, customer, meter
 LIMIT 100`

// payersSQL takes it from the latest items of the lane's new payers, for whom the reading of subscriptions at $2 has found
// none. That reading is rarely more than minutes away, while the search for gaps may be an hour or a day.
const payersSQL = `
SELECT $1::text, y.customer, item.meter, '', now(), ''
  FROM (SELECT DISTINCT y.customer COLLATE "C"
          FROM weir.payers y
         WHERE hashtext(y.exporter) = hashtext($1) AND y.noted_at BETWEEN now() - interval '1 day' AND $2 AND y.paying
           AND NOT EXISTS (SELECT FROM weir.periods p
                            WHERE (p.customer, p.exporter) = (y.customer COLLATE "C", $1) AND p.item <> '' OFFSET 0)
           AND EXISTS (SELECT FROM weir.customers c
                        WHERE (c.tenant_key, c.exporter) = (y.tenant_key, $1) AND c.customer = y.customer AND c.paying OFFSET 0)) y,
       LATERAL (SELECT coalesce(o.payload ->> 'meter', o.payload ->> 'feature') AS meter, o.exporter, o.payload ->> 'customer' AS customer
                  FROM weir.outbox o
                 WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(y.customer)
                 ORDER BY o.inserted_at DESC
                 LIMIT 1) item
 WHERE item.exporter = $1 AND item.customer COLLATE "C" = y.customer AND item.meter IS NOT NULL
   AND NOT EXISTS (SELECT FROM weir.invoice_lines l WHERE (l.exporter, l.customer) = ($1, y.customer) AND l.mode = ANY ('{live,test}'))
 ORDER BY y.customer
 LIMIT 100`

// signUp is a row of those.
type signUp struct {
	Used
	Amount string
}

// Sources returns the check for customers who have never subscribed, while their usage is too recent to be a debt.
func Sources(db machine.DB) []problem.Source {
	find := func(ctx context.Context, found *problem.Found) error {
		if err := findSignUps(ctx, db, found); !pgerr.Missing(err) { // a relay that compares no invoices need not read them
			return err
		}
		return nil
	}
	return []problem.Source{{Of: "New customers", Find: find}}
}

func readSignUps(ctx context.Context, db machine.DB) ([]signUp, error) {
	const step = "look for customers without a subscription"
	states, err := periods.States(ctx, db)
	if err != nil {
		return nil, err
	}
	all, err := fetch.Structs[signUp](ctx, db, step, gapsSQL)
	for _, s := range states {
		hasRead := s.From == "" && s.Denied == "" && !s.Listed.IsZero() // only the first database has gaps too
		if hasRead && err == nil {
			var payers []signUp
			payers, err = fetch.Structs[signUp](ctx, db, step, payersSQL, s.Lane, ledger.Later(s.Listed, s.Followed))
			all = append(all, payers...)
		}
	}
	return all, err
}

func findSignUps(ctx context.Context, db machine.DB, found *problem.Found) error {
	signUps, err := readSignUps(ctx, db)
	if err != nil || len(signUps) == 0 {
		return err
	}
	var usage []Used
	for _, s := range signUps {
		usage = append(usage, s.Used)
	}
	all, err := Read(ctx, db, nil, 0, usage...)
	var named []string
	for i, p := range all {
		if p.Unseen() { // a subscription may have been learnt since the gap was stored
			amount := cmp.Or(units.Thousands(signUps[i].Amount), "some")
			named = append(named, amount+" `"+p.Meter+"` of `"+p.Customer+"`")
		}
	}
	if len(named) > ledger.NamedCustomers {
		named = append(named[:ledger.NamedCustomers], "and more")
	}
	if named != nil {
		found.Add(notSubscribed,
			"If the customer is just signing up, do nothing. Otherwise create a subscription, and backdate it so that it "+
				"bills this usage. This note becomes a ticket once the usage is an hour old, or a day old for a tenant with "+
				"`paying = true`.",
			"This usage is on no invoice so far, because weir has found no subscription for its customer yet: %s.",
			strings.Join(named, ", "))
	}
	return err
}
