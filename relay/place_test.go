package relay

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// placed sends to somewhere.
type placed struct {
	*provider
	place map[string]string
}

func (p placed) Place() map[string]string { return p.place }

var _ exporter.Placed = placed{}

// Relays on one database whose settings send a lane's usage to different places share nothing of it: the
// first sends all, the others say why they don't, and one of them takes over when it has gone.
func TestOnePlaceGetsALanesUsage(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		here, there map[string]string
		kind        string // of the second exporter
	}{
		"url":     {map[string]string{"url": "a.example"}, map[string]string{"url": "b.example"}, "stripe"},
		"account": {map[string]string{"url": "a", "account": "acct_1"}, map[string]string{"url": "a", "account": "acct_2"}, "stripe"},
		"type":    {map[string]string{"url": "a.example"}, nil, "null"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			first, second := placed{newProvider(), tt.here}, placed{newProvider(), tt.there}
			with := func(owner, kind string) func(*Config) {
				return func(c *Config) { c.Owner, c.Lanes[0].Type = owner, kind }
			}
			a := start(t, db.URL(), first, with("a", "stripe"))
			a.streams(t)
			b := start(t, db.URL(), second, with("b", tt.kind))
			pgtest.Eventually(t, patience, func() error {
				for _, trouble := range b.Status().Troubles {
					if trouble.Step == StepPlace && strings.Contains(trouble.Error, "relay a ") && strings.Contains(trouble.Error, " b ") && strings.Contains(trouble.Error, name) {
						return b.Ready() // a rolling deploy goes on
					}
				}
				return fmt.Errorf("b doesn't say why it sends nothing: %+v", b.Status().Troubles)
			})
			enqueue(t, db.Pool(), "x", 500)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 500})
			if _, n := second.most(); n != 0 {
				t.Errorf("%d items went elsewhere", n)
			}
			if err := a.stop(); err != nil {
				t.Fatal(err)
			}
			enqueue(t, db.Pool(), "y", 100)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 600})
			if _, n := second.most(); n != 100 {
				t.Errorf("b has sent %d items after a had gone, want 100", n)
			}
			pgtest.Eventually(t, patience, func() bool { return len(b.Status().Troubles) == 0 })
		})
	}
}

// Of many that start together, all that send send to one place, whatever their owners are called.
func TestOnePlaceAtTheStart(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "x", 2000)
	var places []*provider
	var relays []*rig
	for i := range 6 {
		p := newProvider()
		places = append(places, p)
		relays = append(relays, build(t, db.URL(), placed{p, map[string]string{"url": fmt.Sprint(i % 3)}}, func(c *Config) {
			c.Owner, c.Replication = "same:1", nil
		}))
	}
	for _, r := range relays {
		r.run(t)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 2000})
	used := map[int]int{}
	for i, p := range places {
		if _, n := p.most(); n > 0 {
			used[i%3] += n
		}
	}
	if len(used) != 1 {
		t.Errorf("items by place: %v, want one", used)
	}
}

// Any role can take any advisory lock. None keeps a relay from starting, or from streaming.
func TestAdvisoryLocksKeepNoRelayBack(t *testing.T) {
	db := pgtest.Migrated(t)
	guest := db.Name() + "_guest" // without any grant
	db.Exec(t, `CREATE ROLE `+guest+` LOGIN PASSWORD 'guest'`)
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(guest, "guest")
	conn, err := pgx.Connect(t.Context(), u.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close(context.Background())
		_, _ = db.Pool().Exec(context.Background(), `DROP ROLE `+guest)
	})
	r := build(t, db.URL(), newProvider(), nil)
	if _, err := conn.Exec(t.Context(), `SELECT pg_advisory_lock(hashtextextended(name, 0)) FROM unnest(ARRAY['weir.relays', 'weir slot ' || $1]) name`,
		r.config.Replication.Slot); err != nil {
		t.Fatal(err)
	}
	r.run(t)
	enqueue(t, db.Pool(), "x", 10)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10})
	r.streams(t)
}
