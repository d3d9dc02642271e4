package torture

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// These trials show that one problem stops nothing else.

// promised is how soon a good customer's item leaves, however many items of failing customers are older.
const promised = 5 * time.Second

// failingCustomers enqueues items of many customers for whom the provider fails, and later some good ones.
func (w *world) failingCustomers(ctx context.Context) error {
	id, err := w.provider.AddFault(fault.Rule{Name: failingCustomers, Match: fault.Match{Customer: "cus_failing_*"}, Action: fault.Action{Kind: fault.Fail}})
	if err != nil {
		return err
	}
	defer w.provider.RemoveFault(id)
	if err := w.commit(ctx, &Transaction{Items: w.aimAt("cus_failing", 100, 100)}); err != nil {
		return err
	}
	if err := wait.For(ctx, 2*time.Second); err != nil {
		return err
	}
	good := w.aimAt("cus_good", 10, 10)
	if err := w.commit(ctx, &Transaction{Items: good}); err != nil {
		return err
	}
	return within(ctx, promised, func() error {
		waiting := slices.DeleteFunc(slices.Clone(good), func(it Item) bool { return w.billed(it) })
		if len(waiting) > 0 {
			return fmt.Errorf("%d of %d good items wait behind those of failing customers", len(waiting), len(good))
		}
		return nil
	})
}

func (w *world) billed(it Item) bool {
	entry, _ := w.provider.Entry(it.identifier())
	return entry.Billed > 0
}

// obstacle is the name of the constraint or trigger, and the order_key of the item that it refuses.
const obstacle = "torture_refuses"

// obstacles are two ways in which a user's schema refuses that one item is accepted, and how each is removed.
var obstacles = [][2]string{
	{
		`ALTER TABLE weir.deliveries ADD CONSTRAINT ` + obstacle + ` CHECK (order_key IS DISTINCT FROM '` + obstacle + `' OR state <> 'accepted')`,
		`ALTER TABLE weir.deliveries DROP CONSTRAINT ` + obstacle,
	},
	{
		`CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''not this one''; END';
CREATE TRIGGER ` + obstacle + ` BEFORE UPDATE ON weir.deliveries FOR EACH ROW
    WHEN (NEW.order_key = '` + obstacle + `' AND NEW.state = 'accepted') EXECUTE FUNCTION public.refuse()`,
		`DROP FUNCTION public.refuse() CASCADE`,
	},
}

// refusedOutcome has the database refuse the outcome of one item of a transaction, for several leases.
func (w *world) refusedOutcome(ctx context.Context) error {
	sql := dealt(w.plan.Seed, obstacles...)
	if _, err := w.db().Exec(ctx, sql[0]); err != nil {
		return err
	}
	items := w.aimAt("cus_beside", 20, 60)
	items[1].Key = obstacle
	refused, others := items[1], slices.Delete(slices.Clone(items), 1, 2)
	if err := w.commit(ctx, &Transaction{Items: items}); err != nil {
		return err
	}
	begun := time.Now()
	if err := w.become(ctx, others, machine.Accepted); err != nil {
		return err
	}
	var id int64
	if err := w.db().QueryRow(ctx, `SELECT id FROM weir.items WHERE subject_ref = $1`, refused.Ref).Scan(&id); err != nil {
		return err
	}
	if err := w.doctorFails(ctx, fmt.Sprintf("item %d: ", id), obstacle); err != nil {
		return err
	}
	if err := wait.For(ctx, time.Until(begun.Add(3*lease))); err != nil {
		return err
	}
	// On a busy machine the first lease may end before the relay has found the row.
	if n := len(w.provider.seen(refused.identifier())); n == 0 || n > 2 {
		return fmt.Errorf("item %d was sent %d times while its outcome was refused", id, n)
	}
	if _, err := w.db().Exec(ctx, sql[1]); err != nil {
		return err
	}
	return w.become(ctx, items, machine.Accepted)
}

// doctorFails waits until weir doctor has a failure that contains all texts.
func (w *world) doctorFails(ctx context.Context, texts ...string) error {
	return within(ctx, trialPatience, func() error {
		failures, err := w.doctorsFailures(ctx, "--offline")
		hasAll := func(f finding) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(f.What+f.Fix, text) })
		}
		if err != nil || slices.ContainsFunc(failures, hasAll) {
			return err
		}
		return fmt.Errorf("no failure of weir doctor has %q: %q", texts, failures)
	})
}

func (w *world) doctorsFailures(ctx context.Context, flags ...string) (all []finding, err error) {
	err = w.weir(ctx, &all, append([]string{"doctor"}, flags...)...)
	return slices.DeleteFunc(all, func(f finding) bool { return f.Level != "fail" }), err
}
