package home

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestJudgeByAddress(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	const days = 72 * time.Hour
	known := []string{"first:5432", "second:5432"}
	for name, tt := range map[string]struct {
		recorded   []string
		configured []string
		idle, up   time.Duration
		promoted   bool
		want       Kind
	}{
		"a drill":                          {known, []string{"drill:5432"}, days, time.Minute, false, Elsewhere},
		"a drill on the same machine":      {known, []string{"first:5433"}, days, time.Minute, false, Elsewhere},
		"a drill with a detached standby":  {known, []string{"drill:5432"}, days, 2 * days, true, Elsewhere},
		"a restart after a weekend":        {known, known, days, time.Minute, false, Rewound},
		"a failover among listed hosts":    {known, []string{"second:5432", "third:5432"}, days, 2 * days, true, Failover},
		"a quick failover to another host": {known, []string{"third:5432"}, 10 * time.Minute, days, true, Failover},
		"a pooler of the same server":      {known, []string{"pooler:6432"}, days, 2 * days, false, Same},
		"no relay has recorded any":        {nil, known, days, time.Minute, false, Rewound},
	} {
		r := Record{History: History{"71", "00000002", "16384"}, SeenAt: now.Add(-tt.idle), Addresses: tt.recorded}
		s := Server{History: r.History, Now: now, Started: now.Add(-tt.up), Addresses: tt.configured}
		if tt.promoted {
			s.History.Timeline = "00000003"
			s.Reason = noTarget
		}
		if got := Judge(r, s, "", 23*time.Hour); got != tt.want {
			t.Errorf("%s: want %q, got %q", name, tt.want, got)
		}
	}
}

// byName is a database whose URL has these addresses.
type byName struct {
	machine.DB
	addresses []string
}

func (b byName) Addresses() []string { return b.addresses }

// One relay goes through a pooler, and another one doesn't. After a restart, either may come first.
func TestAddressesOfAllRelaysAreKept(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), machine.SessionParameters())
	look := func(address string) (Looker, Finding) {
		l := Looker{DB: byName{pool, []string{address}}, Horizon: 23 * time.Hour}
		found, err := l.Look(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return l, found
	}
	for _, address := range []string{"server:5432", "pooler:6432", "pooler:6432"} {
		l, found := look(address)
		if _, err := l.Attend(t.Context(), found.Record.Home()); err != nil {
			t.Fatal(err)
		}
	}
	db.Exec(t, `UPDATE weir.home SET seen_at = now() - interval '3 days'`)
	for address, want := range map[string]Kind{"server:5432": Rewound, "pooler:6432": Rewound, "drill:5432": Elsewhere} {
		if _, found := look(address); found.Kind != want || found.NewAddress() != (want == Elsewhere) {
			t.Errorf("%s: want %s, got %+v", address, want, found)
		}
	}
}
