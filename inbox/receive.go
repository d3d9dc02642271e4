package inbox

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
)

// ErrOtherContent is returned, wrapped, for a message whose id was handled with other content. The sender's database may
// have lost commits. Trying again doesn't help: keep the message for a person. Test with errors.Is.
var ErrOtherContent = errors.New("a message with this id was handled before with other content")

// otherContent is the SQLSTATE with which weir.receive says so.
const otherContent = "WR001"

const receive = `SELECT weir.receive($1, $2, coalesce($3, ''::bytea))`

// Receive is First for a sender that may use an id again for other content, as weir may after a failover. content must be
// the same in each delivery of a message. If it isn't, Receive returns ErrOtherContent, and tx can only roll back.
func Receive(ctx context.Context, tx pgx.Tx, consumer, messageID string, content []byte) (bool, error) {
	return received(consumer, messageID, func(first *bool) error { return tx.QueryRow(ctx, receive, consumer, messageID, content).Scan(first) })
}

// ReceiveSQL is Receive for database/sql, with a Postgres driver whose errors have the method SQLState.
func ReceiveSQL(ctx context.Context, tx *sql.Tx, consumer, messageID string, content []byte) (bool, error) {
	return received(consumer, messageID, func(first *bool) error {
		return tx.QueryRowContext(ctx, receive, consumer, messageID, content).Scan(first)
	})
}

func received(consumer, messageID string, call func(first *bool) error) (bool, error) {
	return record(consumer, messageID, func() (int64, error) {
		var first bool
		var refusal interface{ SQLState() string }
		switch err := call(&first); {
		case errors.As(err, &refusal) && refusal.SQLState() == otherContent:
			return 0, ErrOtherContent
		case err != nil || !first:
			return 0, err
		}
		return 1, nil
	})
}
