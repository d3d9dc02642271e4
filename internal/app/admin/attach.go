package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/usage/attach"
)

// AttachUsage returns the SQL that makes a table a source of usage. With apply it runs it, and tells done of each step.
func (db *Database) AttachUsage(ctx context.Context, table string, o attach.Options, apply bool, done func(string)) (*attach.Plan, error) {
	p, err := attach.With(ctx, db, table, o)
	return db.apply(ctx, p, err, apply, done)
}

// DetachUsage returns the SQL that ends the counting of an attached table. With apply it runs it, and tells done of each
// step.
func (db *Database) DetachUsage(ctx context.Context, source string, loseUncounted, apply bool, done func(string)) (*attach.Plan, error) {
	p, err := attach.Detach(ctx, db, source, loseUncounted)
	return db.apply(ctx, p, err, apply, done)
}

// apply carries out a plan that could be made, if that is wanted.
func (db *Database) apply(ctx context.Context, p *attach.Plan, err error, apply bool, done func(string)) (*attach.Plan, error) {
	if err != nil || !apply {
		return p, err
	}
	if len(p.Lacks) > 0 {
		return nil, inputf("this role can't do it: %s", strings.Join(p.Lacks, ", "))
	}
	// An index is built outside a transaction, and takes as long as it takes.
	conn, err := connect.Direct(ctx, db.Settings.Database.URL.Reveal(), map[string]string{"statement_timeout": "0"}, nil)
	if err != nil {
		return nil, fmt.Errorf("connect to %v: %w: run the SQL that the command prints without --apply", db.Settings.Database.URL, err)
	}
	defer conn.Close(context.WithoutCancel(ctx)) //nolint:errcheck // what it did is committed
	return p, attach.Apply(ctx, conn, p, done)
}
