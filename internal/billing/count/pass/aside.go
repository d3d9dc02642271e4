package pass

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

const (
	asideFor  = time.Minute
	asideMost = 100 // more are the table's fault
	// A cut's statement may hang after hangsAfter, and does after longestCut.
	hangsAfter = 5 * time.Second
	longestCut = time.Hour
)

// recallAside keeps the tenants aside that an earlier cut has found. Once their time is up, they are suspects again.
func (p *pass) recallAside(ctx context.Context, search bool) error {
	c := p.cutter
	if search || p.began.After(c.aside.Until) || p.cursor.failure == "" {
		p.suspects = c.aside.Tenants
		c.aside = store.Aside{}
	}
	return c.aside.Set(ctx, p.tx)
}

// setAside finds the suspects for whom the pass can't write. With search, all tenants are suspects.
func (p *pass) setAside(ctx context.Context, search bool) (err error) {
	c := p.cutter
	if search {
		p.suspects, err = tenants(ctx, p.tx, NewRows(p.source, p.from, p.to, c.unmapped.ids))
		if err != nil {
			return err
		}
	}
	if len(p.suspects) == 0 {
		if search {
			limit(p.tx, hangsAfter)
		}
		return nil
	}
	hurried := c.hurried
	c.aside, err = findAside(ctx, p.tx, p.suspects, func(others store.Aside) error {
		err := p.write(ctx, others)
		// The try is rolled back, so the cutter forgets it too.
		c.hurried = hurried
		c.part = 0
		return err
	})
	return err
}

// tenantsSQL lists the tenants that a cut may write for. %s is its new rows.
const tenantsSQL = `
SELECT coalesce(array_agg(tenant_key ORDER BY tenant_key), '{}')
  FROM (SELECT tenant_key FROM (%s) r
         UNION SELECT tenant_key FROM weir.windows WHERE next_at IS NOT NULL OR EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL)
         UNION SELECT tenant_key FROM weir.strays
         UNION SELECT tenant_key FROM weir.accruals WHERE next_at <= now()
         UNION SELECT tenant_key FROM weir.flushes WHERE done_at IS NULL) t
 WHERE tenant_key IS NOT NULL`

var errTried = errors.New("only tried")

// limitSQL has statements end after $1 ms if one of the tables that a cut writes to has a trigger that isn't weir's.
// Without one, a statement that takes long has much to do.
const limitSQL = `
SELECT set_config('statement_timeout', $1, true)
  FROM pg_trigger t
  JOIN pg_proc p ON p.oid = t.tgfoid
 WHERE t.tgrelid = ANY ('{weir.windows,weir.strays,weir.seen,weir.levels,weir.accruals,weir.flushes,weir.outbox,weir.deliveries}'::regclass[])
   AND NOT t.tgisinternal AND t.tgenabled <> 'D' AND p.pronamespace <> 'weir'::regnamespace
 LIMIT 1`

// limit ends statements of tx that hang in somebody's trigger.
func limit(tx *store.Pipeline, d time.Duration) {
	tx.Queue("look for triggers", limitSQL, strconv.FormatInt(d.Milliseconds(), 10))
}

// tenants returns those that a cut of some rows may write for.
func tenants(ctx context.Context, tx pgx.Tx, rows string) (all []string, err error) {
	err = tx.QueryRow(ctx, fmt.Sprintf(tenantsSQL, rows), pgx.QueryExecModeSimpleProtocol).Scan(&all)
	return all, err
}

// lacksGrant reports whether the relay's own statement was refused for a missing privilege, which is no tenant's fault.
// The error of somebody's trigger has a context.
func lacksGrant(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pgerr.Missing(err) && pg.Where == ""
}

// findAside halves the suspects until those are alone for whom write fails or hangs. Nothing that write does meanwhile
// stays. If it fails with all of them set aside, or for too many, the fault is not theirs, and that is the error.
func findAside(ctx context.Context, tx *store.Pipeline, all []string, write func(store.Aside) error) (found store.Aside, err error) {
	patience := longestCut
	try := func(from, to int) error {
		others := store.Aside{Tenants: slices.Concat(all[:from], all[to:])}
		err := tx.Try(ctx, func() error {
			if err := others.Set(ctx, tx); err != nil {
				return err
			}
			limit(tx, patience)
			if err := write(others); err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, `SET CONSTRAINTS ALL IMMEDIATE`); err != nil {
				return err
			}
			return errTried
		})
		if errors.Is(err, errTried) {
			return nil
		}
		return err
	}
	var halve func(from, to int) error
	halve = func(from, to int) error {
		err := try(from, to)
		switch cause := store.Refusal(err); {
		case cause == "" || from == to || len(found.Tenants) == asideMost || lacksGrant(err):
			return err
		case to-from == 1:
			if found.Tenants = append(found.Tenants, all[from]); found.Cause == "" {
				found.Cause = cause
			}
			return nil
		}
		if err := halve(from, (from+to)/2); err != nil {
			return err
		}
		return halve((from+to)/2, to)
	}
	began := time.Now()
	if err := try(0, 0); err != nil {
		return store.Aside{}, err
	}
	patience = time.Second + 4*time.Since(began)
	if err := halve(0, len(all)); err != nil {
		return store.Aside{}, err
	}
	found.Until = time.Now().Add(asideFor)
	return found, found.Set(ctx, tx)
}
