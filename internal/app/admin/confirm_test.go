package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// desk is a database and a Stripe, as an operator has them.
type desk struct {
	*Database
	t      *testing.T
	pg     *pgtest.DB
	stripe *sandbox.Sandbox
}

func newDesk(t *testing.T) *desk {
	t.Helper()
	t.Parallel()
	d := &desk{t: t, pg: pgtest.Migrated(t), stripe: sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})}
	server := httptest.NewServer(d.stripe.Handler())
	t.Cleanup(server.Close)
	file := t.TempDir() + "/weir.yaml"
	d.must(os.WriteFile(file, []byte(`lanes: {stripe: {stripe: {mapping: {version: "2", features: {chat: {meter: tokens}}}}}}`), 0o600))
	settings, err := config.Load(config.Sources{Types: lanes.Types(), File: file, Env: []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=" + server.URL}})
	d.must(err)
	d.Database = &Database{Pool: pgtest.Open(t, d.pg.URL(), nil), Settings: settings, Logger: slog.New(slog.DiscardHandler)}
	return d
}

func (d *desk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// stage adds items with the values 0.1, 0.2 and so on, for two customers in turn. With a reason they are quarantined.
func (d *desk) stage(items int, reason, payload string) {
	d.t.Helper()
	d.pg.Exec(d.t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		SELECT 't', gen_random_uuid(), 'test', '1', nullif($2, ''),
		       jsonb_build_object('customer', 'cus_' || n % 2, 'value', n * 0.1, 'timestamp', now() - interval '1 day') || $3::text::jsonb
		  FROM generate_series(1, $1::int) n`, items, reason, payload)
}

func (d *desk) look(act *Action, names ...string) *Preview {
	d.t.Helper()
	p, err := d.Preview(d.t.Context(), Request{Action: act, Actor: "ann", Names: names})
	d.must(err)
	return p
}

func yesTo(p *Preview) Confirmation {
	return Confirmation{Token: p.Token, By: machine.Operator{Actor: "bob", Reason: "mended"}}
}

func (d *desk) do(c Confirmation) *Applied {
	d.t.Helper()
	done, err := d.Confirm(d.t.Context(), c)
	d.must(err)
	return done
}

// interrupt confirms a preview, and stops after its first transaction.
func (d *desk) interrupt(p *Preview) {
	d.t.Helper()
	ctx, stop := context.WithCancel(d.t.Context())
	defer stop()
	c := yesTo(p)
	c.Progress = func(*action.Act) { stop() }
	if _, err := d.Confirm(ctx, c); !errors.Is(err, context.Canceled) {
		d.t.Fatalf("got %v", err)
	}
}

func (d *desk) pass(time string) {
	d.pg.Exec(d.t, `WITH p AS (UPDATE weir.previews SET made_at = made_at - $1::text::interval) UPDATE weir.proofs SET made_at = made_at - $1::text::interval`, time)
}

func (d *desk) is(got any, want string) {
	d.t.Helper()
	if fmt.Sprint(got) != want {
		d.t.Errorf("got  %v\nwant %s", got, want)
	}
}

func (d *desk) has(sql, want string) {
	d.t.Helper()
	var got string
	d.must(d.QueryRow(d.t.Context(), `SELECT coalesce(string_agg(q::text, ' '), '') FROM (`+sql+`) q`).Scan(&got))
	d.is(got, want)
}

func (d *desk) answers(p *Preview, wants ...string) {
	d.t.Helper()
	for _, want := range wants {
		if got := fmt.Sprint(p.Checks); !strings.Contains(got, want) {
			d.t.Errorf("want %q in %s", want, got)
		}
	}
}

// fail claims an item, and settles it by a transition such as Doubt.
func (d *desk) fail(id int64, settle func(*machine.Store, context.Context, []machine.Failure) ([]int64, error)) {
	d.t.Helper()
	s := machine.NewStore(d, d.Settings.Policy)
	items, err := s.Claim(d.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{id})
	d.must(err)
	_, err = settle(s, d.t.Context(), []machine.Failure{{Ref: items[0].Ref(), Code: "horizon reached", Detail: "a: b"}})
	d.must(err)
}

func TestPreviewSaysWhatWouldHappen(t *testing.T) {
	d := newDesk(t)
	d.stage(4, "meter_unknown", `{"meter": "seats"}`)
	d.stage(1, "mapping_changed", `{"feature": "chat"}`)
	d.pg.Exec(t, `INSERT INTO weir.edges SELECT 't', date_trunc('second', now()) + days * interval '1 day' FROM unnest('{-3,3}'::int[]) days`) // no month's end counts
	p, err := Previewed(t.Context(), d, d.look(Requeue).Token)
	d.must(err)
	d.is([]any{p.Matched, p.Ready, p.Customers, p.LeftOut()[0].ID, p.Moves}, "[5 4 2 5 [{stripe quarantined pending seats 4 1 0}]]")
	d.is([]any{p.Bills[0].Customer, p.Bills[0].Value, p.Bills[1].Value}, "[cus_0 0.6 0.4]")
	d.answers(p, "gone? No. 4 items", "twice? No.", "billed? Unknown: weir hasn't seen whether", "no relay runs this lane")

	d.must(d.stripe.Seed(sandbox.Seed{Meters: []sandbox.Meter{{EventName: "seats"}}}))
	d.pg.Exec(t, `INSERT INTO weir.edges VALUES ('t', date_trunc('second', now()) - interval '2 hours')`)
	d.pg.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes) VALUES ('r', '1', now(), now() + interval '1 day', '{"stripe": {}}')`)
	d.answers(d.look(Requeue), "gone? Yes", "billed? Maybe not.", "at the lane's top speed")
	d.stripe.Down(true)
	d.answers(d.look(Requeue), "gone? Unknown for 4 items")
	d.has(`SELECT state, count(*) FROM weir.deliveries GROUP BY 1`, "(quarantined,5)")
}

func TestConfirmLeavesAndNamesWhatHasMoved(t *testing.T) {
	d := newDesk(t)
	d.stage(6, "odd", `{}`)
	p := d.look(Abandon)
	d.do(yesTo(d.look(Requeue, "1", "3"))) // item 1 keeps its claim, and abandon takes pending items too
	d.do(yesTo(d.look(Abandon, "2")))
	d.fail(3, func(s *machine.Store, ctx context.Context, f []machine.Failure) ([]int64, error) {
		return s.Quarantine(ctx, []machine.Hold{{Ref: f[0].Ref}})
	})
	d.pg.Exec(t, `WITH o AS (DELETE FROM weir.outbox WHERE id = 4) DELETE FROM weir.deliveries WHERE id = 4`)
	d.stage(2, "odd", `{}`)
	for _, repeated := range []string{"false", "true"} {
		done := d.do(yesTo(p))
		d.is(done.Repeated, repeated)
		d.is([]any{done.ID, done.LookedBy, done.Actor, done.Asked, done.Done, done.Left, done.LeftItems},
			"[3 ann bob 6 2 4 [{1 pending} {2 abandoned} {3 quarantined again} {4 removed}]]")
		d.pass("2 days")
		d.look(Hold) // removes old previews
	}
	d.has(`SELECT item_id FROM weir.operations WHERE act_id = 3 ORDER BY 1`, "(5) (6)")
	d.has(`SELECT id FROM weir.attention ORDER BY 1`, "(3) (7) (8)")
}

func TestPreviewsLapse(t *testing.T) {
	d := newDesk(t)
	d.stage(action.Portion+1, "odd", `{}`)
	refuses := func(p *Preview, want error) {
		t.Helper()
		if _, err := d.Confirm(t.Context(), yesTo(p)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	begun, unconfirmed := d.look(Abandon), d.look(Requeue, "1001")
	d.interrupt(begun)
	d.pass("10 minutes")
	refuses(unconfirmed, ErrLapsed)
	d.pass("50 minutes")
	refuses(begun, ErrLapsed)
	d.pass("1 day")
	d.look(Hold)
	refuses(unconfirmed, action.ErrNoPreview)
	d.has(`SELECT id, (SELECT count(*) FROM weir.proofs) FROM weir.attention`, "(1001,0)")
}

// An act is stopped between two transactions, dies within one, and is taken up by two people at once.
func TestInterruptedActMovesEachItemOnce(t *testing.T) {
	d := newDesk(t)
	d.stage(2*action.Portion+5, "odd", `{}`)
	p := d.look(Requeue)
	d.interrupt(p)
	d.pass("11 minutes")
	d.pg.Exec(t, `CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); RETURN NULL; END $$;
		CREATE TRIGGER die AFTER UPDATE ON weir.acts EXECUTE FUNCTION die()`)
	if _, err := d.Confirm(t.Context(), yesTo(p)); err == nil {
		t.Fatal("it has survived")
	}
	d.pg.Exec(t, `DROP FUNCTION die CASCADE`)
	d.has(`SELECT moved -> 'pending', finished_at, (SELECT count(*) FROM weir.deliveries WHERE open) FROM weir.acts`, "(1000,,1000)")
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			if done, err := d.Confirm(t.Context(), yesTo(p)); err != nil || done.Done != 2005 || done.Left != 0 {
				t.Errorf("got %+v, %v", done, err)
			}
		})
	}
	both.Wait()
	d.has(`SELECT act_id, count(*), count(DISTINCT item_id) FROM weir.operations GROUP BY 1`, "(1,2005,2005)")
}

// A person may be wrong that the provider lacks an item. Only the items whose risk they accept get a new horizon.
func TestWordAloneKeepsTheHorizon(t *testing.T) {
	d := newDesk(t)
	d.stage(2, "", `{}`)
	age := func(id int, by string) {
		d.pg.Exec(t, fmt.Sprintf(`SET LOCAL session_replication_role = replica;
			UPDATE weir.deliveries SET first_attempt_at = first_attempt_at - interval '%s' WHERE id = %d`, by, id))
	}
	resend := func(risky string) {
		t.Helper()
		p := d.look(RecoverAs(machine.Pending))
		d.is(p.Risky, risky)
		c := yesTo(p)
		c.MayBillTwice = true
		d.do(c)
	}
	claim := func(id int64, pastHorizon string) {
		t.Helper()
		s := machine.NewStore(d, d.Settings.Policy)
		items, err := s.Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{id})
		d.must(err)
		d.is(items[0].PastHorizon, pastHorizon)
		_, err = s.Doubt(t.Context(), []machine.Failure{{Ref: items[0].Ref(), Code: "timeout"}})
		d.must(err)
	}
	claim(1, "false")
	claim(2, "false")
	age(1, "20 hours")
	age(2, "30 hours")
	resend("1")
	age(1, "5 hours")
	claim(1, "true")
	claim(2, "false")
	resend("2") // the new horizon of item 2 says nothing about its first attempt
	claim(1, "false")

	// A short horizon needs the same yes, or the item would never be sent.
	d.stage(1, "", `{}`)
	claim(3, "false")
	age(3, "3 hours")
	d.is(d.look(RecoverAs(machine.Pending), "3").Risky, "0")
	d.Settings.Lanes["stripe"].Horizon /= 10
	d.is(d.look(RecoverAs(machine.Pending), "3").Risky, "1")
}

func TestLateResendNeedsItsOwnYes(t *testing.T) {
	d := newDesk(t)
	d.stage(1, "", `{}`)
	d.fail(1, (*machine.Store).Doubt)
	resend := RecoverAs(machine.Pending)
	d.answers(d.look(resend), "No. weir sends the items only within their deduplication window")
	d.stage(1, "restored", `{}`)
	d.is(d.look(Requeue).Risky, "1") // however young it is
	d.pg.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries SET first_attempt_at = now() - interval '23 hours' WHERE id = 1;
		UPDATE weir.outbox SET inserted_at = now() - interval '2 days' WHERE id = 2`)
	d.is(d.look(RecoverAs(machine.Accepted)).Risky, "0")
	for _, act := range []*Action{resend, Requeue} {
		c := yesTo(d.look(act))
		if _, err := d.Confirm(t.Context(), c); !errors.As(err, &action.InputError{}) {
			t.Errorf("%s: got %v", act.Name, err)
		}
		c.MayBillTwice = true
		d.is(d.do(c).Moved, "map[pending:1]")
	}
}

func TestAlteredPreviewDoesNothing(t *testing.T) {
	d := newDesk(t)
	d.stage(2, "review", `{"meter": "tokens"}`)
	const swap = `DELETE FROM weir.proofs WHERE preview = 'MINE'; UPDATE weir.proofs SET preview = 'MINE' WHERE preview = 'OTHER';`
	for _, sql := range []string{
		swap,
		swap + `UPDATE weir.previews SET shown = (SELECT shown FROM weir.previews WHERE token = 'OTHER') WHERE token = 'MINE'`,
		`UPDATE weir.proofs SET preview = 'MINE' WHERE preview = 'OTHER'`,
		`UPDATE weir.proofs SET to_state = 'accepted' WHERE preview = 'MINE'`,
		`UPDATE weir.previews SET shown = shown || '{"action": "requeue"}' WHERE token = 'MINE'`,
	} {
		mine, other := d.look(Abandon, "1"), d.look(Abandon, "2")
		d.pg.Exec(t, strings.NewReplacer("'MINE'", "'"+mine.Token+"'", "'OTHER'", "'"+other.Token+"'").Replace(sql))
		if _, err := d.Confirm(t.Context(), yesTo(mine)); !errors.Is(err, action.ErrAltered) {
			t.Errorf("%s: got %v", sql, err)
		}
	}
	d.has(`SELECT count(*), (SELECT count(*) FROM weir.acts) FROM weir.attention`, "(2,0)")
}
