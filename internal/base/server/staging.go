package server

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// ErrUnstaged reports that inserts into weir.outbox fail, since the trigger that gives an item its identity and its row in
// weir.deliveries was dropped or disabled. Test with errors.Is.
var ErrUnstaged = errors.New("the trigger write_delivery of weir.outbox was dropped or disabled, so your application can't enqueue items: run weir migrate up")

// StagedSQL reports whether new items get their row in weir.deliveries.
const StagedSQL = `
       EXISTS (SELECT FROM pg_trigger t
                 JOIN pg_proc p ON p.oid = t.tgfoid
                WHERE t.tgrelid = 'weir.outbox'::regclass AND p.proname = 'stage' AND t.tgenabled IN ('O', 'A'))`

// Staging returns ErrUnstaged if new items get no row in weir.deliveries.
func Staging(ctx context.Context, db fetch.Writer) error {
	there, err := fetch.Value[bool](ctx, db, "find the trigger write_delivery", `SELECT `+StagedSQL)
	if err == nil && !there {
		return ErrUnstaged
	}
	return err
}
