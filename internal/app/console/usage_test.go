package console

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// use records rows of usage, given as VALUES of tenant, meter and value, and counts them. With emit, all windows emit.
func (p *plant) use(at time.Time, rows string, emit bool) {
	p.t.Helper()
	p.db.Exec(p.t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) SELECT *, $1, '{"model": "large"}' FROM (VALUES `+rows+`) r`, at)
	cutter := &pass.Cutter{DB: p.pool}
	pgtest.Eventually(p.t, time.Minute, func() error {
		p.db.Exec(p.t, `UPDATE weir.windows SET next_at = '2000-01-01' WHERE $1 AND next_at IS NOT NULL`, emit)
		done, err := cutter.Cut(p.t.Context())
		if err == nil && (done.More || done.Rows > 0) {
			err = fmt.Errorf("still counting: %+v", done)
		}
		return err
	})
}

// accept has a tenant's next item accepted. Stripe gets it with this value, or not at all.
func (p *plant) accept(tenant, value string) (id int64) {
	p.t.Helper()
	var sent string
	p.ok(p.db.Pool().QueryRow(p.t.Context(), `SELECT id, payload ->> 'value' FROM weir.items WHERE tenant_key = $1 AND state = 'pending' ORDER BY id`, tenant).Scan(&id, &sent))
	item := p.claim(id)
	stripe, err := lanes.Stripe(p.admin.Settings, "stripe", p.admin.Logger, nil)
	p.ok(err)
	item.Payload = bytes.Replace(item.Payload, []byte(`"`+sent+`"`), []byte(`"`+value+`"`), 1)
	pgtest.Eventually(p.t, time.Minute, func() bool {
		return value == "" || stripe.Deliver(p.t.Context(), []machine.Item{*item})[0].Kind == exporter.Accepted
	})
	_, err = machine.NewStore(p.pool, machine.DefaultPolicy()).Accept(p.t.Context(), []machine.Acceptance{{Ref: item.Ref()}})
	p.ok(err)
	return id
}

// compare compares with Stripe's sums until so many accepted items are left, each in an hour that differs.
func (p *plant) compare(differ int) {
	p.t.Helper()
	pgtest.Eventually(p.t, time.Minute, func() (err error) {
		var accepted, drifts int
		_, err = p.admin.Compare(p.t.Context(), "", reconcile.Query{MaxRequests: 100}, true)
		p.ok(p.db.Pool().QueryRow(p.t.Context(), `
SELECT count(*), (SELECT count(*) FROM weir.drifts WHERE resolved_at IS NULL) FROM weir.deliveries WHERE state = 'accepted'`).Scan(&accepted, &drifts))
		if accepted != differ || drifts != differ {
			return fmt.Errorf("%d accepted items and %d drifts: %v", accepted, drifts, err)
		}
		return nil
	})
}

// press presses a button of a page, and confirms its preview.
func (p *plant) press(path, button string) {
	p.t.Helper()
	page := p.get(path)
	form := page.find(`name="form" value="([^"]*)"`)
	shown := p.post("/previews", "form", form, "of", page.find(`value="([^"]*)">`+button)).is(http.StatusOK)
	p.post(shown.Path, "form", form, "reason", "asked Stripe").is(http.StatusOK)
}

func TestUsageAddsUpToTheDigit(t *testing.T) {
	pgtest.Long(t)
	p := newPlant(t)
	p.get("/usage").has("no meter is configured")
	p.get("/reconcile").has("No hour was compared")
	p.db.Exec(t, `
INSERT INTO weir.meters (meter, aggregate, mode, dimensions, needs_customer, grace)
VALUES ('tokens', 'sum', 'test', '{model}', true, '1 hour'), ('api/calls', 'count', 'test', '{}', false, '1 hour'), ('seats', 'last', 'test', '{}', false, '1 hour');
INSERT INTO weir.customers (tenant_key, customer) SELECT t, 'cus_' || t FROM unnest('{right,more,less,late,slow}'::text[]) t`)
	// A window doesn't stay open once its period has ended, as the calendar month may have.
	p.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at)
SELECT tenant_key, date_trunc('day', now()) + d FROM weir.customers, unnest('{-10d,10d}'::interval[]) d`)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)
	p.use(hour, `('right', 'tokens', 1000), ('right', 'tokens', 0.25), ('more', 'tokens', 200), ('less', 'tokens', 18), ('late', 'tokens', 4),
		('slow', 'tokens', 50), ('nobody', 'tokens', 7), ('other', 'api/calls', 9), ('other', 'api/calls', 9), ('other', 'seats', 3), ('other', 'gpu_secnds', 11)`, true)
	p.use(hour, `('right', 'tokens', 0.5)`, true)
	p.use(hour, `('slow', 'tokens', 0.001)`, false)
	p.use(time.Now(), `('right', 'tokens', 60), ('more', 'tokens', 20)`, false)
	p.accept("right", "1000.25")
	p.accept("right", "0.5")
	p.accept("more", "450")
	dropped := p.accept("less", "")
	p.compare(2)
	p.accept("late", "4")
	p.audit()
	p.relay()

	period := "?" + web.QueryOf([]any{"span", "hour", "from", hour})
	const counted = "tokens sum 1,279.751 = 1,279.751 −7.001 (−0.001 in windows that are still open, −7 held) 1,272.75 "
	const differing = "in hours where the provider's sum differs"
	const queued = "−18 in the queue, waiting for you"
	const acknowledged = "+250 in differences that somebody has acknowledged"
	p.shows("/usage"+period, "Every committed row is counted")
	p.get("/usage"+period).has(counted+"+178 (−50 on their way, −4 accepted and not compared yet, +232 "+differing+") 1,450.75",
		"api/calls count 2 = 2 = 2 −2 (−2 on their way) 0", "seats last 1 row; this meter bills its latest value",
		"gpu_secnds not configured 11 −11 (−11 held before aggregation) 0", "15 rows counted, and 15 found in windows or held",
		"which customer pays for the tenant", "usage.customers_query")
	p.get("/usage.csv" + period).has(",9,1279.751,0,1279.751,0.001,7,0,0,1272.75,50,4,0,0,0,232,0,1450.75")
	p.get("/usage/tokens" + period + "&tenant=right&dim.model=large").has("3 1,000.75 1,000.75")
	p.get("/usage/tokens" + period + "&tenant=right&dim.model=small").has("has no matching usage")
	p.get("/usage/api%2Fcalls" + period).has("recorded api/calls 2 ")
	p.get("/usage?from=yesterday").is(http.StatusBadRequest)
	held := p.get("/")
	held.find(`(held on meter <code>gpu_secnds</code>[^<]*<code>unknown_meter</code>)`)
	held.find(`(held on meter <code>tokens</code>[^<]*<code>no_customer</code>)`)

	for customer, want := range map[string]string{"cus_right": "1000.75 = 1000.25 + 0.5; 1000.75 false", "more": "200 = 200; 450 true"} {
		h, err := report.ReadHour(t.Context(), p.admin, customer, "tokens", hour)
		p.ok(err)
		var items []string
		for _, item := range h.Items {
			items = append(items, item.Value.String())
		}
		if got := fmt.Sprintf("%v = %s; %v %v", h.Windows[0].Value, strings.Join(items, " + "), h.Provider, h.Differs); got != want {
			t.Errorf("the hour of %s: got %s, want %s", customer, got, want)
		}
	}

	p.get("/reconcile").has("2 hours differ: Stripe has 18 fewer in one, 250 more in the other.", "1 sum agreed", "cus_more tokens 200 450 Stripe + 250").find(`(<path class="diff")`)
	if n := strings.Count(p.get("/queue").Text, "2 hours"); n != 1 {
		t.Errorf("the queue names the hours %d times", n)
	}
	p.get("/reconcile?customer=cus_right").has("None with customer cus_right").lacks("cus_more")
	p.get("/reconcile.csv?customer=cus_less").has("cus_less,tokens,18,0,-18,weir").lacks("cus_more")
	p.looks("/usage/tokens"+period+"&tenant=right", "/reconcile")

	p.press("/reconcile", "Preview: acknowledge 250")
	p.get("/reconcile").has("1 hour differs: Stripe has 18 fewer.", "Reconcile 1 ").lacks("Preview: acknowledge")
	p.audit()
	p.get("/usage" + period).has("−18 " + differing + ", " + acknowledged + ") 1,450.75")
	named := p.get(fmt.Sprint("/reconcile?customer=cus_less&items=", dropped))
	if found, typed := named.find(`value="([^"]*)">Preview: take as`), named.find(`value="([^"]*)">Preview: take 1 item as`); found != typed {
		t.Errorf("the candidate's button asks for %s, and that of its id for %s", found, typed)
	}
	p.press(named.Path, "Preview: take as missing")
	p.audit()
	p.get("/usage" + period).has(queued + ", " + acknowledged + ") 1,450.75")
	p.compare(0)
	p.audit()
	p.get("/reconcile").has("No hour differs")
	p.get("/usage" + period).has(counted + "+182 (−50 on their way, " + queued + ", " + acknowledged + ") 1,454.75")

	p.db.Exec(t, `
INSERT INTO weir.suspects (exporter, event_id, code, detail, events, identity) SELECT 'stripe', 'evt_1', 'c', 'archived_meter', 1, identity FROM weir.outbox WHERE id = 1;
INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads) VALUES ('stripe', 'relay-a', now(), 7.5);
INSERT INTO weir.awaiting (exporter, mode, meter, customer, hour, oldest, items) VALUES ('stripe', 'test', 'tokens', 'cus_slow', date_bin('1 hour', now(), '2000-01-01Z'), now(), '{1}')`)
	p.get("/reconcile").has("item 1 archived_meter", "allowed 7 more", "1 not compared yet").find(`(<path class="later")`)
	p.shows("/", "Confirmed by Stripe 100% of the accepted items", "only after its hour has ended", `unchecked items have waited up to \d`)

	p.db.Exec(t, `DELETE FROM weir.windows WHERE meter = 'api/calls'`)
	p.audit()
	p.get("/usage").has("The recorded usage differs from what weir has counted.")
	p.get("/").has("2 rows are lost.")
}
