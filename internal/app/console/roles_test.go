package console

import (
	"context"
	"fmt"
	"net/url"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// The database roles of the relay and of an operator can serve every page, and act. A reader's can only look.
func TestDatabaseRoles(t *testing.T) {
	pgtest.Long(t)
	s := newStripeSite(t)
	name := s.db.Name() + "_"
	roles, err := migrations.Grant(t.Context(), s.db.Pool(), migrations.Roles{Producer: name + "p", Relay: name + "r", Operator: name + "o", Reader: name + "l", Consumer: name + "c"})
	s.must(nil, err)
	for _, role := range roles {
		t.Cleanup(func() {
			s.must(s.db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role.Name+`; DROP ROLE `+role.Name))
		})
		if role.Job == "producer" || role.Job == "consumer" {
			continue
		}
		s.db.Exec(t, `ALTER ROLE `+role.Name+` LOGIN PASSWORD 'secret'`)
		u, err := url.Parse(s.db.URL())
		s.must(nil, err)
		u.User = url.UserPassword(role.Name, "secret")
		as := siteOn(t, s.db.URL(), "", "http.console.database_url="+u.String(), "WEIR_STRIPE_URL="+s.stripe, "WEIR_STRIPE_KEY=sk_test_weir")
		s.stage(1, role.Job, "meter_inactive")
		for _, path := range []string{"/", "/queue", "/lanes/stripe", "/items/1", "/items?q=a&meter=b&hour=2026-01-01T00", "/usage", "/reconcile", "/invoices", "/operations", "/customer?q=t_" + role.Job, "/customer?rows=true&q=cus_" + role.Job + "&hour=" + s.hour.Format("2006-01-02T15")} {
			as.get(path).is(200).lacks("couldn't be read")
		}
		if preview := as.post("/previews", "of", "act=requeue"); role.Job == "reader" {
			preview.is(409).has("permission denied")
			for _, path := range []string{"/", "/queue", fmt.Sprint("/items/", s.count(`weir.outbox`))} {
				s.get(path).has("Preview: requeue")
				as.get(path).has("database role can only read").lacks("Preview:", "Act on these")
			}
		} else {
			as.post(preview.Path, "reason", "meter reactivated").has("1 item requeued.")
		}
	}
}
