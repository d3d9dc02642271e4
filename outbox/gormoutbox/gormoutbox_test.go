package gormoutbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func open(t *testing.T, prepare bool) *gorm.DB {
	t.Helper()
	server := pgtest.Migrated(t)
	server.Exec(t, `CREATE TABLE jobs (id text PRIMARY KEY)`)
	pool, err := sql.Open("pgx", server.URL())
	is(t, err, nil)
	t.Cleanup(func() { pool.Close() })
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: pool}), &gorm.Config{PrepareStmt: prepare, Logger: logger.Discard})
	is(t, err, nil)
	return db
}

func is(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func item(ref string) outbox.Item {
	return outbox.Item{TenantKey: "t", SubjectRef: ref, Exporter: "events", Mode: "test", MappingVersion: "1", Payload: json.RawMessage(`{"n": 9007199254740993}`)}
}

func enqueue(tx *gorm.DB, ref string) error {
	_, err := Enqueue(tx, item(ref))
	return err
}

func holds(t *testing.T, db *gorm.DB, want string) {
	t.Helper()
	var refs []string
	is(t, db.Model(&Record{}).Order("id").Pluck("subject_ref", &refs).Error, nil)
	if got := strings.Join(refs, " "); got != want {
		t.Errorf("the outbox has %q, want %q", got, want)
	}
}

// job is a model that enqueues in its hook.
type job struct{ ID string }

func (j *job) AfterCreate(tx *gorm.DB) error { return enqueue(tx, j.ID) }

func TestItemsEndWithTheirTransaction(t *testing.T) {
	undo := errors.New("undo")
	undone := func(tx *gorm.DB) error {
		if err := enqueue(tx, "undone"); err != nil {
			return err
		}
		return undo
	}
	for _, prepare := range []bool{false, true} {
		db := open(t, prepare)
		is(t, db.Transaction(undone), undo)
		is(t, db.Transaction(func(tx *gorm.DB) error {
			is(t, enqueue(tx, "before"), nil)
			is(t, tx.Transaction(undone), undo) // a savepoint
			holds(t, db, "")
			return enqueue(tx.Session(&gorm.Session{PrepareStmt: true}), "after")
		}), nil)
		is(t, db.Create(&job{"hook"}).Error, nil)
		holds(t, db, "before after hook")
	}
}

func TestEnqueueRefuses(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, prepare := range []bool{false, true} {
		db := open(t, prepare)
		is(t, enqueue(db, "pool"), ErrNoTransaction)
		is(t, db.Connection(func(conn *gorm.DB) error { return enqueue(conn, "connection") }), ErrNoTransaction)
		is(t, db.Session(&gorm.Session{SkipDefaultTransaction: true}).Create(&job{"hook"}).Error, ErrNoTransaction)
		is(t, enqueue(db.WithContext(cancelled).Begin(), "never begun"), context.Canceled)
		tx := db.Begin()
		is(t, enqueue(tx.Session(&gorm.Session{DryRun: true}), "dry"), gorm.ErrDryRunModeUnsupported)
		is(t, enqueue(tx.WithContext(cancelled), "cancelled"), context.Canceled)
		is(t, tx.Commit().Error, nil)
		is(t, enqueue(tx, "late"), sql.ErrTxDone)
		holds(t, db, "")
	}
}

// Each receipt leads to its own item, also behind one that existed.
func TestRecord(t *testing.T) {
	db := open(t, false)
	is(t, db.Create(&job{"b"}).Error, nil)
	items := []outbox.Item{item("a"), item("b"), item("c")}
	tx := db.Begin()
	receipts, err := Enqueue(tx, items...)
	is(t, errors.Join(err, tx.Commit().Error), nil)
	for i, receipt := range receipts {
		var r Record
		is(t, db.Session(&gorm.Session{QueryFields: true}).First(&r, receipt.ID).Error, nil) // fails if a field has no column
		if r.Identifier != outbox.Identifier(items[i]) || r.State != "pending" || string(r.Payload) != `{"n": 9007199254740993}` || receipt.Existing != (i == 1) {
			t.Errorf("item %d: got %+v for %+v", i, r, receipt)
		}
		is(t, db.Model(&r).Update("state", "accepted").Error, ErrReadOnly)
		is(t, db.Delete(&r).Error, ErrReadOnly)
	}
	is(t, db.Create(&Record{}).Error, ErrReadOnly)
}

func TestUsageOfAnyDateIsKept(t *testing.T) {
	db := open(t, false)
	for _, at := range []string{"2001-03-01T14:00:00Z", "2100-03-01T14:00:00Z"} {
		payload := map[string]string{"customer": "cus_1", "meter": "tokens", "value": "1", "timestamp": at}
		is(t, db.Transaction(func(tx *gorm.DB) error {
			_, err := Enqueue(tx, outbox.Item{TenantKey: "t", SubjectRef: at[:4], Mode: "test", Payload: payload})
			return err
		}), nil)
	}
	holds(t, db, "2001 2100")
}
