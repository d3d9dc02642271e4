package gormoutbox

import (
	"database/sql"
	"fmt"

	"gorm.io/gorm"

	"github.com/weir-relay/weir/outbox"
)

// Enqueue is outbox.Enqueue in GORM's transaction tx, with the context of tx. It also returns the errors of Tx.
func Enqueue(tx *gorm.DB, items ...outbox.Item) ([]outbox.Receipt, error) {
	inner, err := Tx(tx)
	if err != nil {
		return nil, err
	}
	return outbox.EnqueueSQL(tx.Statement.Context, inner, items...)
}

// Tx returns the *sql.Tx behind tx, for use with usage.RecordSQL and inbox.FirstSQL. Don't commit it or roll it back:
// GORM does that.
//
// Errors: ErrNoTransaction; gorm.ErrDryRunModeUnsupported, since a dry run must bill nothing; tx.Error, if it is set.
func Tx(tx *gorm.DB) (*sql.Tx, error) {
	if tx.Error != nil {
		return nil, tx.Error
	}
	if tx.DryRun {
		return nil, fmt.Errorf("gormoutbox: %w", gorm.ErrDryRunModeUnsupported)
	}
	for pool := tx.Statement.ConnPool; ; {
		switch p := pool.(type) {
		case *sql.Tx:
			return p, nil
		case *gorm.PreparedStmtTX: // each session with PrepareStmt adds one such wrapper
			pool = p.Tx
		case gorm.TxCommitter:
			return nil, fmt.Errorf("gormoutbox: a plugin hides the transaction in a %T: call the SQL function weir.enqueue with tx.Exec instead", p)
		default:
			return nil, ErrNoTransaction
		}
	}
}
