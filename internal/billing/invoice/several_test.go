package invoice_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// beside returns a rig for another database that bills the same customer.
func (r *rig) beside() *rig {
	o := *r
	o.serial = r.serial + 1000
	o.useDatabase(pgtest.Migrated(r.T))
	return &o
}

// newPair returns two databases with a subscription whose first line has 80 from one and 40 from the other.
func newPair(t *testing.T) (a, b *rig) {
	a = newKept(t)
	a.subscribe("tokens", plain, "")
	b = a.beside()
	a.send("80", hour, hour)
	b.send("40", hour, hour)
	return a, b
}

// before returns the keeper of a list in which r is the first.
func (r *rig) before(other *rig, carry ...string) *invoice.Keeper {
	k := r.keeper("sk_test_weir", 0, carry...)
	for _, d := range []*rig{r, other} {
		k.Databases = append(k.Databases, scope.Database{Label: d.db.Name(), DB: d.relay})
	}
	return k
}

func configOf(k *invoice.Keeper) scope.Config {
	return scope.Config{DB: k.DB, Databases: k.Databases, Lane: k.Lane, Records: k.Records, Provider: k.Feed()}
}

// twin has the other database enqueue an item with the identity of r's latest one, and the provider say that it has it.
func (r *rig) twin(other *rig, value string) {
	serial := other.serial
	other.serial = r.serial - 1
	other.accept(other.claim(other.enqueue(value, hour), 2*hour), 2*hour)
	other.serial = serial
}

func TestLinesAreComparedWithTheTotal(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		then func(a, b *rig)
		want []string
	}{
		"both parts":                   {func(a, b *rig) {}, nil},
		"late in the other":            {func(a, b *rig) { b.send("7", hour, 2*day) }, []string{"7 late"}},
		"one item in both":             {func(a, b *rig) { a.twin(b, "80") }, nil},
		"one identity for two amounts": {func(a, b *rig) { a.twin(b, "9") }, []string{"9 rejected"}},
		"unsent in one, sent by the other": {func(a, b *rig) {
			b.send("5", hour, hour)
			a.serial = b.serial - 1
			a.enqueue("5", hour)
		}, nil},
		"cancelled in the other": {func(a, b *rig) {
			it := a.send("5", hour, hour)
			b.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, it.Identifier()))
		}, []string{"-5 unsent"}},
		"held in the other": {func(a, b *rig) {
			b.db.Exec(b, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
			b.db.Exec(b, `
				INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, next_at, held, owed)
				VALUES ('usage', $2, 'tokens', $1, '{}', $1::timestamptz + interval '1 hour', 'sum', 1, 9, 9, $1, now(), 'max_series', 9)`, b.zero.Add(hour), b.customer)
		}, []string{"9 held"}},
		"many in both": {func(a, b *rig) {
			for _, d := range []*rig{a, b} {
				d.db.Exec(d, `
					INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
					SELECT 'many', n::text, 'test', '1', jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', '1', 'timestamp', $2::bigint)
					  FROM generate_series($3::int, $3 + 299) n`, a.customer, a.zero.Add(hour).Unix(), map[*rig]int{a: 1, b: 101}[d])
			}
		}, []string{"400 unsent"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t)
			tt.then(a, b)
			a.round(a.before(b))
			a.unsettled(tt.want...)
			b.unsettled()
		})
	}
}

// A tenant who has moved leaves windows behind. Its level is that of the database with its latest usage.
func TestLevelOfAMovedTenant(t *testing.T) {
	a := newKept(t)
	a.subscribe("seats", plain, "")
	b := a.beside()
	for d, level := range map[*rig]int{a: 1, b: 2} {
		d.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('seats', 'last', 'test')`)
		d.db.Exec(t, `
			INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
			SELECT 'usage', $2, 'seats', at, '{}', at + interval '1 hour', 'last', 1, $3::int, $3::int, at FROM (SELECT $1::timestamptz + $3::int * interval '1 hour' AS at) w`,
			a.zero, a.customer, level)
	}
	a.round(a.before(b))
	a.unsettled("2 missed_level")
}

// The series that a move has brought belong to the level, and what the old database has kept doesn't.
func TestLevelWithSeriesThatAMoveHasBrought(t *testing.T) {
	a := newKept(t)
	a.subscribe("seats", plain, "")
	b := a.beside()
	const window = `
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, brought)
		VALUES ($3, $2, 'seats', $1, $4, $1::timestamptz + interval '1 hour', 'last', $5, 0, $6, $1, nullif($7, '')::jsonb)`
	for _, d := range []*rig{a, b} {
		d.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('seats', 'last', 'test')`)
	}
	a.db.Exec(t, `INSERT INTO weir.tenants (tenant_key, state) VALUES ($1, 'moved')`, a.customer)
	a.db.Exec(t, window, a.zero.Add(2*hour), a.customer, "usage", `{"region": "eu"}`, 1, 4, "")
	b.db.Exec(t, window, a.zero.Add(2*hour), a.customer, "moved", `{"region": "eu"}`, 0, 4, "{}")
	b.db.Exec(t, window, a.zero.Add(hour), a.customer, "usage", `{"region": "us"}`, 1, 7, "")
	a.round(a.before(b))
	a.unsettled("11 missed_level")
}

// A window across a bound has sent nothing, but one that a move has brought may have billed its keys of the later period.
func TestKeysOfAMovedTenantAcrossABound(t *testing.T) {
	a, b := newPair(t)
	b.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'unique', 'test')`)
	b.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at, recounted) VALUES ($1, $2, true)`, b.customer, b.zero.Add(day))
	b.db.Exec(t, `
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, first_at, last_at, brought)
		VALUES ('usage', $1, 'tokens', $2, '{}', 'infinity', 'unique', 4, 4, 4, $2, $3, NULL),
		       ('moved', $1, 'tokens', $2, '{}', 'infinity', 'unique', 0, 0, 1, $2, $2, '{}')`, b.customer, b.zero.Add(hour), b.zero.Add(day+hour))
	a.round(a.before(b))
	a.unsettled("4 across_bound", "4 across_bound")
}

func TestNothingIsDecidedWithoutADatabase(t *testing.T) {
	pgtest.Long(t)
	a, b := newPair(t)
	k := a.before(b, "tokens")
	a.round(k)
	a.send("7", hour, 2*day)
	for name, fail := range map[string]func() (mend func()){
		"from the start": func() func() {
			k.Databases[1].Check = func(context.Context) error { return errors.New("down") }
			return func() { k.Databases[1].Check = nil }
		},
		"while its items are read": func() func() {
			b.db.Exec(t, `ALTER TABLE weir.removed_items RENAME TO gone`)
			return func() { b.db.Exec(t, `ALTER TABLE weir.gone RENAME TO removed_items`) }
		},
	} {
		mend := fail()
		if out, err := k.RunIfDue(t.Context()); err == nil || !strings.HasPrefix(out.Problem, "not compared: database "+b.db.Name()) {
			t.Errorf("%s: %+v, %v", name, out, err)
		}
		report := ok(invoice.Compare(t.Context(), configOf(k), feeds.Query{MaxRequests: 20}))
		if err := invoice.Store(t.Context(), configOf(k), report); err != nil || report.Count(verdict.NotCompared) != len(report.Lines) || !strings.Contains(report.Incomplete, b.db.Name()) {
			t.Errorf("%s: %+v, %v", name, report, err)
		}
		a.unsettled()
		a.carried("")
		mend()
	}
	a.round(k)
	a.carried("7")
}

func TestCarriedOnceInAnyOrder(t *testing.T) {
	a, b := newPair(t)
	b.send("7", hour, 2*day)
	a.round(a.before(b, "tokens"))
	a.carried("7")
	b.round(b.before(a, "tokens"))
	b.carried("")
	b.unsettled()
	a.send("3", hour, 2*day)
	b.round(b.before(a, "tokens"))
	a.round(a.before(b, "tokens"))
	a.carried("7")
	b.carried("3")
	a.unsettled()

	// The database that has carried 3 is restored to a time before that.
	b.db.Exec(t, `TRUNCATE weir.invoice_lines`)
	b.db.Exec(t, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 hour', now()))`)
	b.db.Exec(t, `SET session_replication_role = replica; DELETE FROM weir.outbox WHERE subject_kind = 'carry'; RESET session_replication_role`)
	a.round(a.before(b, "tokens"))
	a.unsettled()
	a.db.Exec(t, `UPDATE weir.invoice_lines SET (carried, carries) = (7, 1) WHERE carries > 0`) // as if it had never heard of it
	k := a.before(b, "tokens")
	a.round(k)
	a.carried("7")
	if plan := ok(invoice.PlanCarry(t.Context(), configOf(k), &a.unsettled("3 late")[0], &feeds.Budget{Max: 20})); !strings.Contains(plan.Warning, "restore") {
		t.Errorf("%+v", plan.Decision)
	}
}

func TestWrittenOffOnceInAnyOrder(t *testing.T) {
	pgtest.Long(t)
	a, b := newPair(t)
	b.send("7", hour, 2*day)
	a.round(a.before(b))
	b.round(b.before(a))
	a.unsettled()
	if err := b.apply(store.PlanWriteOff(&b.unsettled("7 late")[0])); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		a.round(a.before(b, "tokens"))
		b.round(b.before(a, "tokens"))
	}
	a.carried("")
	b.carried("")
	b.send("3", hour, 2*day)
	a.round(a.before(b))
	a.unsettled("3 late")
}

func TestDatabasesThatRanAloneAreJoined(t *testing.T) {
	pgtest.Long(t)
	t.Run("one has carried", func(t *testing.T) {
		a := newKept(t)
		a.subscribe("tokens", plain, "")
		b := a.beside()
		b.send("7", hour, 2*day)
		b.round(b.keeper("sk_test_weir", 0, "tokens"))
		a.send("5", hour, 2*day)
		a.round(a.before(b, "tokens"))
		a.carried("5")
		b.carried("7")
		a.unsettled()
	})
	t.Run("both have carried under one identity", func(t *testing.T) {
		a := newKept(t)
		a.subscribe("tokens", plain, "")
		b := a.beside()
		for _, d := range []*rig{a, b} {
			d.send("7", hour, 2*day)
			d.round(d.keeper("sk_test_weir", 0, "tokens"))
		}
		a.round(a.before(b, "tokens"))
		a.carried("7") // the provider may yet take both
		for _, d := range []*rig{a, b} {
			d.accept(d.claim(d.carried("7")[0], present), present)
		}
		a.round(a.before(b, "tokens"))
		a.carried("7 7")
		a.unsettled()
	})
	t.Run("each has written off the other's usage", func(t *testing.T) {
		a, b := newPair(t)
		for d, want := range map[*rig]string{a: "-40 more_at_provider", b: "-80 more_at_provider"} {
			d.round(d.keeper("sk_test_weir", 0))
			if err := d.apply(store.PlanWriteOff(&d.unsettled(want)[0])); err != nil {
				t.Fatal(err)
			}
		}
		b.send("7", hour, 2*day)
		a.round(a.before(b))
		if got := a.unsettled("7 late")[0].Missed().String(); got != "7" {
			t.Errorf("%s would be carried", got)
		}
	})
}

func TestUsageWithoutALineIsCarriedOnce(t *testing.T) {
	a := newKept(t)
	sub := a.subscribe("tokens", plain, "billing_mode[type]=classic")
	b := a.beside()
	a.send("80", hour, hour)
	b.send("40", hour, hour)
	a.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+a.price("tokens", plain))
	k := a.before(b)
	a.round(k)
	if err := a.apply(ok(invoice.PlanCarry(t.Context(), configOf(k), &a.unsettled("120 no_line")[0], &feeds.Budget{Max: 20}))); err != nil {
		t.Fatal(err)
	}
	a.carried("120")
	b.round(b.before(a))
	b.unsettled()
}
