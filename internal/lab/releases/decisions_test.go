package releases

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// keepsDecisions has a person carry and write off usage with a release and with today's program. Then today's relay runs
// with all that it may do by itself. It must carry nothing more, and leave nothing unsettled.
func keepsDecisions(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	round := func(b build, flags ...string) {
		s.build = b
		s.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now(), invoices_progress = invoices_progress - 'swept_at'`)
		s.weir(append([]string{"run", "--once"}, flags...)...)
	}
	s.weir("migrate", "up")
	for _, customer := range []string{"old_carry", "old_write-off", "new_carry", "new_write-off"} {
		s.dropUsage("cus_" + customer)
	}
	for i, b := range []build{old, now} {
		s.build = b
		s.weir("migrate", "up")
		round(b)
		for _, verb := range []string{"carry", "write-off"} {
			args := []string{"invoices", verb, "--customer", []string{"cus_old_", "cus_new_"}[i] + verb}
			s.weir(append(args, "--token", s.preview(args...), "--reason", "a test", "--actor", "operator", "--yes")...)
		}
	}
	policy := strings.Fields("--set usage.meters.tokens.carry_forward=true --set usage.meters.tokens.write_off_up_to=5000")
	for range 2 {
		round(now, policy...)
		carried := s.count(`SELECT sum((payload ->> 'value')::numeric)::bigint FROM weir.outbox WHERE subject_kind = 'carry'`)
		writtenOff := s.count(`SELECT sum(written_off)::bigint FROM weir.settlements`)
		if late := s.weir("invoices", "late"); carried != 2*321 || writtenOff != 2*321 || late.code != 0 {
			t.Errorf("%d are carried and %d written off, want %d of each:\n%s", carried, writtenOff, 2*321, late.stdout)
		}
	}
}

// dropUsage gives a customer an invoiced period in which two classic changes drop 300 and 20, and 1 comes late.
func (s *site) dropUsage(customer string) {
	var sub struct {
		ID    string
		Items struct{ Data []struct{ ID string } }
	}
	at := s.hour.Add(-4 * time.Hour)
	path := "/v1/subscriptions"
	form := "billing_mode[type]=classic&customer=" + customer
	for _, value := range []int{300, 20, 1} {
		s.stripe.SetTime(at)
		s.ask(&sub, http.MethodPost, path, form+"&items[0][price]="+s.price())
		path = "/v1/subscriptions/" + sub.ID
		form = "items[0][id]=" + sub.Items.Data[0].ID
		s.db.Exec(s.T, `
			SELECT weir.enqueue($1::text, $2::int::text, 'test', '1', jsonb_build_object(
			       'customer', $1::text, 'meter', 'tokens', 'value', $2::int::text, 'timestamp', $3::bigint))`,
			customer, value, at.Add(30*time.Minute).Unix())
		at = at.Add(time.Hour)
	}
	s.stripe.SetTime(at)
	s.ask(&sub, http.MethodPost, path, "billing_cycle_anchor=now")
	s.stripe.SetTime(time.Now())
}
