package invoice

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Inspector looks for lanes whose invoices or items aren't verified in time.
type Inspector struct {
	DB machine.DB
	// Confirms has the lanes that this database verifies for, and whether relays confirm their items.
	Confirms map[string]bool
	// Relays returns those that run.
	Relays func(context.Context) ([]Verifier, error)
}

// Verifier is a relay, with the errors of its latest comparisons of sums.
type Verifier struct {
	Owner, Version string
	Errors         []string
}

// Sources returns its check.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{{Of: "Verification", Find: in.checkVerification}}
}

// arrears is what a lane's verification is behind with. Items that wait for their invoice are no arrears.
type arrears struct {
	Lane     string
	Cause    string     // why the latest round of invoices was incomplete
	Invoices *time.Time // when they were last compared or first tried, if rounds have failed for a day since
	Sums     *time.Time // since when an item waits, if that is a week and invoices were never compared
	Proofs   *time.Time // since when the items of a line are due, if rounds have left them for a day
}

const arrearsSQL = `
SELECT exporter, coalesce(invoices_problem, ''),
       (SELECT since
          FROM coalesce(invoices_at, (SELECT at FROM weir.audits WHERE kind = 'failing/invoices/' || r.exporter)) since
         WHERE invoices_problem IS NOT NULL AND since < least(invoices_next_at, now()) - interval '26 hours'),
       (SELECT min(oldest)
          FROM (SELECT * FROM weir.awaiting ORDER BY id LIMIT 1000) a
         WHERE r.invoices_at IS NULL
           AND r.reads < 1
           AND a.exporter = r.exporter
           AND a.meter <> ''
           AND a.oldest < r.reads_at - interval '7 days'),
       (SELECT min(prove_at)
          FROM weir.invoice_lines l
         WHERE (l.exporter, l.mode) = (r.exporter, r.invoices_progress ->> 'mode')
           AND NOT unsettled
           AND prove_at < r.invoices_at - interval '26 hours')
  FROM weir.reconcilers r
 ORDER BY 1`

func (in Inspector) checkVerification(ctx context.Context, cases *problem.Found) error {
	if len(in.Confirms) == 0 {
		return nil
	}
	all, err := fetch.Structs[arrears](ctx, in.DB, "check whether comparing and confirming have fallen behind", arrearsSQL)
	if pgerr.Missing(err) { // a relay that doesn't reconcile need not read them
		return nil
	}
	for _, a := range all {
		add := func(kind *problem.Kind, since *time.Time, fix, text, effect string) {
			p := cases.Add(kind, fix, "lane %s: %s since %s, so %s", a.Lane, text, units.Time(*since), effect)
			p.Lane = a.Lane
			p.Since = since
			p.Cause = a.Cause
		}
		switch confirms, configured := in.Confirms[a.Lane]; {
		case !configured:
		case a.Invoices != nil:
			add(reconcile.InvoicesBehind, a.Invoices,
				invoicesFix(a.Cause),
				"relays haven't been able to compare all invoices with the recorded usage",
				"a wrong bill may go unnoticed")
		case !confirms:
		case a.Sums != nil:
			add(reconcile.SumsBehind, a.Sums,
				invoicesFix(a.Cause),
				"relays have never finished comparing this lane's invoices, so they can confirm sent items only by the "+
					"provider's hourly sums, and can't read those fast enough. "+
					"Sent items have been waiting for confirmation",
				"an event that the provider has dropped may go unnoticed")
		case a.Proofs != nil:
			relays, err := in.Relays(ctx)
			if err != nil {
				return err
			}
			add(reconcile.ConfirmationBehind, a.Proofs,
				confirmationFix(relays),
				"sent items whose invoices are finalized have been waiting for relays to mark them as confirmed",
				"they are still shown as accepted")
		}
	}
	return err
}

// lacksPrivilege reports whether a stored error is Postgres's insufficient_privilege.
func lacksPrivilege(text string) bool { return pgerr.StateIn(text) == "42501" }

// invoicesFix returns the advice for the stored text that says why a round of invoices was incomplete. It looks
// only for values that the producers of that text use too: see words.
func invoicesFix(cause string) string {
	switch {
	case cause == "":
		return "keep a relay running until it has finished its first comparison of invoices. " +
			"If one has been running all along, look for errors in its log"
	case strings.Contains(cause, tooFewRequests):
		return "raise reconcile.read_allowance, the number of read requests that weir may make at the provider. " +
			"That leaves fewer for your other programs"
	case lacksPrivilege(cause):
		return "the relays lack a privilege in Postgres: have the owner of weir's schema run weir migrate roles"
	case strings.Contains(cause, feeds.ErrPermission.Error()), strings.Contains(cause, reconcile.ErrDenied.Error()):
		return "give the lane's API key the missing permission; relays notice that by themselves"
	}
	return "check the lane's API key and the provider's status page; relays try again by themselves"
}

// confirmationFix says why relays that compare invoices leave their items unconfirmed.
func confirmationFix(relays []Verifier) string {
	if len(relays) == 0 {
		return "start a relay, and keep it running until it has caught up"
	}
	for _, r := range relays {
		if slices.ContainsFunc(r.Errors, lacksPrivilege) {
			return "relay " + r.Owner + " lacks a privilege in Postgres: have the owner of weir's schema run weir migrate roles"
		}
	}
	for _, r := range relays {
		if first := relays[0]; r.Version != first.Version {
			return "relays run the versions " + first.Version + " and " + r.Version + ": finish the upgrade"
		}
	}
	return "the relays have a backlog: keep them running until they have caught up"
}
