package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestClock(t *testing.T) {
	at := time.Date(2025, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, tt := range []struct {
		server        time.Duration
		round         time.Duration
		want          Level
		wantDirection string
	}{
		{0, 10 * time.Millisecond, OK, ""},
		{time.Minute, 10 * time.Millisecond, Warn, "by 1m:"},
		{-time.Minute, 10 * time.Millisecond, Warn, "by 1m:"},
		{3 * time.Second, 8 * time.Second, OK, ""}, // a slow answer proves nothing
		{2 * time.Hour, 10 * time.Millisecond, Fail, "2h ahead of"},
		{-2 * time.Hour, 10 * time.Millisecond, Fail, "2h behind"},
	} {
		d := &Doctor{}
		d.clock(at.Add(tt.server), at, at.Add(tt.round))
		if f := d.findings[0]; f.Level != tt.want || !strings.Contains(f.What, tt.wantDirection) {
			t.Errorf("%v: got %+v", tt.server, f)
		}
	}
}

// No relay goes by the clock of an operator's machine.
func TestClockOfAPersonsMachine(t *testing.T) {
	at := time.Date(2025, 1, 2, 3, 4, 5, 0, time.UTC)
	d := &Doctor{Config: &config.Config{}}
	db := pgtest.Migrated(t)
	role := "reader_" + db.Name()
	db.Exec(t, `CREATE ROLE `+role)
	db.Exec(t, `GRANT USAGE ON SCHEMA weir TO `+role)
	db.Exec(t, `GRANT SELECT ON weir.migrations TO `+role)
	db.Exec(t, `GRANT EXECUTE ON FUNCTION weir.usage_so_far TO `+role)
	d.db = pgtest.Open(t, db.URL(), map[string]string{"role": role})

	d.clock(at.Add(2*time.Hour), at, at)
	d.identify(t.Context())
	if f := d.findings[0]; !d.roles.person || f.Level != Warn {
		t.Errorf("roles %+v: got %+v", d.roles, f)
	}
}
