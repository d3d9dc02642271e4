package doctor

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An upgrade of the system changes how text sorts, and nothing else says so.
func TestDoctorComparesCollationVersions(t *testing.T) {
	look := func(db *pgtest.DB) Finding {
		d := &Doctor{db: db.Pool()}
		d.collation(t.Context())
		return d.findings[0]
	}
	db := pgtest.Sorted(t, "en")
	if f := look(db); f.Level != OK || !strings.Contains(f.What, "as when") {
		t.Errorf("got %+v", f)
	}
	db.Exec(t, `UPDATE pg_database SET datcollversion = '1.2' WHERE datname = current_database()`)
	if f := look(db); f.Level != Warn || !strings.Contains(f.What, "built with 1.2") || !strings.Contains(f.Fix, `ALTER DATABASE "`+db.Name()+`" REFRESH`) {
		t.Errorf("got %+v", f)
	}
	if f := look(pgtest.New(t)); f.Level != OK { // LOCALE 'C'
		t.Errorf("got %+v", f)
	}
}
