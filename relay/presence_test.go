package relay

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// scoped sends the items of its mode.
type scoped struct {
	*provider
	mode string
}

func (s scoped) Scope() machine.Scope { return machine.Scope{Mode: s.mode, Accounts: []string{""}} }

var _ exporter.Scoped = scoped{}

// Relays on one database know each other, and say where their settings differ.
func TestRelaysKnowEachOther(t *testing.T) {
	db := pgtest.Migrated(t)
	log := &lines{}
	with := func(owner string) func(*Config) {
		return func(c *Config) {
			c.Owner, c.Logger = owner, slog.New(slog.NewTextHandler(log, nil))
		}
	}
	start(t, db.URL(), scoped{newProvider(), "live"}, with("a"))
	pgtest.Eventually(t, patience, func() bool {
		var n int
		err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.relays`).Scan(&n)
		return err == nil && n == 1
	})
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload) VALUES ('t', 'r', 'stirpe', 'test', '1', '{}')`)
	b := start(t, db.URL(), scoped{newProvider(), "test"}, with("b"))
	pgtest.Eventually(t, patience, func() error {
		if s := b.Status(); len(s.Relays) != 1 || s.Relays[0].Owner != "a" || !slices.Equal(s.Unserved, []string{"stirpe"}) {
			return fmt.Errorf("b knows %+v, and of lanes that nobody has %q", s.Relays, s.Unserved)
		}
		if log.with("same lane with other settings") == 0 || log.with("lane=stirpe") == 0 {
			return fmt.Errorf("the log doesn't say so")
		}
		return nil
	})
	if err := b.stop(); err != nil {
		t.Fatal(err)
	}
	var left int
	if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.relays`).Scan(&left); err != nil || left != 1 {
		t.Errorf("after b has ended, %d relays are there, %v; want 1", left, err)
	}
}

// A colleague's relay with a test key stands beside the live one, and a deploy brings mapping 2 while
// mapping 1 still runs. Each sends what it can and leaves the rest to the other; what neither can is held for a person.
func TestWhatAnotherRelayCanSendIsLeftToIt(t *testing.T) {
	db := pgtest.Migrated(t)
	held := func(mode string) *provider {
		p := newProvider()
		p.say(func(it *machine.Item) exporter.Outcome {
			if it.Mode != mode || it.Account != "" {
				return exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: "mode_mismatch"}
			}
			return exporter.Outcome{Kind: exporter.Accepted}
		})
		return p
	}
	live, test := held("live"), held("test")
	// a streams, and gets each wake first.
	a := start(t, db.URL(), scoped{test, "test"}, func(c *Config) { c.Owner = "a" })
	a.streams(t)
	b := start(t, db.URL(), scoped{live, "live"}, func(c *Config) { c.Owner = "b" })
	know := func(r *rig) {
		t.Helper()
		pgtest.Eventually(t, patience, func() error {
			if err := r.peers.Report(t.Context()); err != nil {
				return err
			}
			if s := r.Status(); len(s.Relays) != 1 {
				return fmt.Errorf("%s knows %d others", s.Owner, len(s.Relays))
			}
			return nil
		})
	}
	know(b)
	know(a)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, destination_account)
SELECT 't', g::text, CASE WHEN g % 2 = 0 THEN 'live' ELSE 'test' END, '1', '{}', CASE WHEN g > 40 THEN 'acct_x' ELSE '' END
  FROM generate_series(1, 42) g`)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 40, machine.Quarantined: 2})
}
