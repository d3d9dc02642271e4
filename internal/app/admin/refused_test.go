package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// An action moves every item that the database lets it move, and says why it left the others.
func TestActionLeavesOnlyRefusedItems(t *testing.T) {
	for _, tt := range []struct {
		action *Action
		reason string
	}{{Requeue, "odd"}, {Hold, ""}, {Abandon, "odd"}} {
		t.Run(tt.action.Name, func(t *testing.T) {
			d := newDesk(t)
			d.stage(40, tt.reason, `{}`)
			p := d.look(tt.action)
			d.pg.Exec(t, `
ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK (id <> 2) NOT VALID;
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER skip BEFORE UPDATE ON weir.deliveries FOR EACH ROW WHEN (NEW.id = 11) EXECUTE FUNCTION skip();
CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'at the commit'; END $$;
CREATE CONSTRAINT TRIGGER late AFTER UPDATE ON weir.deliveries INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.id = 30) EXECUTE FUNCTION late()`)
			tx, err := d.pg.Pool().Begin(t.Context())
			d.must(err)
			defer tx.Rollback(t.Context())
			var pid int
			d.must(tx.QueryRow(t.Context(), `SELECT pg_backend_pid() FROM weir.deliveries WHERE id = 12 FOR UPDATE`).Scan(&pid))

			done := d.do(yesTo(p))
			if done.Done != 36 || len(done.LeftItems) != 4 {
				t.Fatalf("want 36 done and 4 left, got %+v", done.Act)
			}
			for i, want := range []string{`constraint "mine"`, "skip on weir.deliveries", fmt.Sprintf("pg_terminate_backend(%d)", pid), "at the commit"} {
				if left := done.LeftItems[i]; !strings.Contains(left.Now, want) {
					t.Errorf("item %d: want %q in %q", left.ID, want, left.Now)
				}
			}
			d.has(`SELECT count(DISTINCT item_id) FROM weir.operations`, "(36)")
			if refused, err := stuckrows.Refused(t.Context(), d); err != nil || len(refused) == 0 || !strings.Contains(refused[0], "item 2: ") {
				t.Errorf("weir doctor would find %q, %v", refused, err)
			}
		})
	}
}
