package presence

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// idleHost is a relay that has nothing to tell.
type idleHost struct{}

func (idleHost) Describe(context.Context, map[string]home.Lane) {}
func (idleHost) Saw(home.Relay, []home.Relay)                   {}
func (idleHost) Reported(error)                                 {}
func (idleHost) ClaimedIn() string                              { return "" }
func (idleHost) ScopesChanged()                                 {}

// A relay that couldn't say that it is alive sends as long as it can see that nobody sends elsewhere.
func TestRowOfTheRelayIsLocked(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), machine.SessionParameters())
	me := home.Relay{Owner: "a", StartedAt: time.Now().Truncate(time.Microsecond), Lanes: map[string]home.Lane{"stripe": {}}}
	p := New(pool, machine.NewStore(pool, machine.DefaultPolicy()), slog.New(slog.DiscardHandler), me, idleHost{})
	if err := p.Report(t.Context()); err != nil {
		t.Fatal(err)
	}
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `SELECT FROM weir.relays FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	p.until = time.Now() // the time has passed
	if why, _ := p.Holds("stripe"); why == "" {
		t.Fatal("the lane may claim without a valid report")
	}
	p.failed(t.Context())
	if why, _ := p.Holds("stripe"); why != "" {
		t.Errorf("the lane may not claim: %s", why)
	}
}
