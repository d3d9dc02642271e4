package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A transaction that stays open holds vacuum back, and the dead rows pile up. Doctor names whose it is.
func TestDoctorFindsWhatHoldsVacuumBack(t *testing.T) {
	db := pgtest.New(t)
	held, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it only read
	var pid int
	if err := held.QueryRow(t.Context(), `SELECT pg_backend_pid()`).Scan(&pid); err != nil {
		t.Fatal(err)
	}
	look := func(limit time.Duration) (warned bool) {
		d := &Doctor{db: db.Pool()}
		d.longTransactions(t.Context(), limit)
		for _, f := range d.findings {
			if f.Check != "transactions" || f.Level == Fail {
				t.Errorf("got %+v", f)
			}
			if strings.Contains(f.What, fmt.Sprintf("process %d ", pid)) {
				warned = f.Level == Warn && f.Code == "setup.transactions" && f.Fix != ""
			}
		}
		return warned
	}
	if look(time.Hour) {
		t.Error("a young transaction is no finding")
	}
	pgtest.Eventually(t, 10*time.Second, func() bool { return look(10 * time.Millisecond) })
}

// Ids say whose turn it is, and transactions which cut counts a row. A role that may choose them is named, with the fix.
func TestDoctorNamesWhoChoosesIds(t *testing.T) {
	db := pgtest.Migrated(t)
	look := func() Finding {
		d := &Doctor{db: db.Pool()}
		d.producers(t.Context())
		return d.findings[0]
	}
	if f := look(); f.Level != OK {
		t.Errorf("got %+v", f)
	}
	role := "producer_" + db.Name()
	db.Exec(t, `CREATE ROLE `+role)
	t.Cleanup(func() {
		if _, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Error(err)
		}
	})
	db.Exec(t, `GRANT INSERT (tenant_key) ON weir.outbox TO `+role)
	if f := look(); f.Level != OK {
		t.Errorf("a grant on columns: got %+v", f)
	}
	for _, table := range []string{"weir.outbox", "weir.usage"} {
		db.Exec(t, `GRANT INSERT ON `+table+` TO `+role)
		if f := look(); f.Level != Warn || !strings.HasPrefix(f.What, role) || !strings.Contains(f.Fix, "REVOKE INSERT ON "+table+" FROM "+role) {
			t.Errorf("got %+v", f)
		}
		db.Exec(t, `REVOKE INSERT ON `+table+` FROM `+role)
	}
}
