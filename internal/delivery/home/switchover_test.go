package home

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// promoted is a database whose row names an earlier timeline. The relays a and b are listed, and an item has one claim.
type promoted struct {
	*pgtest.DB
	t      *testing.T
	looker Looker
	found  Finding
	a, b   Witness
}

func newPromoted(t *testing.T) *promoted {
	db := pgtest.Migrated(t)
	p := &promoted{DB: db, t: t, looker: Looker{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Horizon: 23 * time.Hour}}
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('t', 'r', 'test', '{}')`)
	db.Exec(t, `UPDATE weir.home SET history = replace(history, '/00000001/', '/00000000/'), seen_at = now()`)
	claims, err := machine.NewStore(p.looker.DB, machine.DefaultPolicy()).Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "a"}, 0, 1)
	p.must(err)
	p.found, err = p.looker.Look(t.Context())
	p.must(err)
	if p.found.Kind != Failover || len(claims) != 1 {
		t.Fatalf("%s, with %d claims", p.found.Kind, len(claims))
	}
	was, started := p.found.Record.History.String(), time.Now().Truncate(time.Second)
	p.a = Witness{StartedAt: started, History: was, Attended: p.found.Record.SeenAt, Claims: claims, SawItEnd: true}
	p.b = Witness{StartedAt: started.Add(time.Second), History: was, SawItEnd: true}
	_, err = db.Pool().Exec(t.Context(), `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('a', '', $1, '{}'), ('b', '', $2, '{}')`,
		p.a.StartedAt, p.b.StartedAt)
	p.must(err)
	return p
}

func (p *promoted) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *promoted) testifies(w Witness, want Loss) {
	p.t.Helper()
	if got, err := p.looker.Testify(p.t.Context(), p.found, w); got != want || err != nil {
		p.t.Fatalf("got %d (%v), want %d", got, err, want)
	}
}

func (p *promoted) hasGap(want bool) {
	p.t.Helper()
	found, err := p.looker.Look(p.t.Context())
	p.must(err)
	if at := found.Record.Home(); found.Kind != Same || at.LostUntil.IsZero() == want {
		p.t.Fatalf("%s with %+v, want a gap: %v", found.Kind, at, want)
	}
}

// A new timeline has a gap unless each listed relay finds its claims there, and one of them has seen the old one end.
func TestWhenAFailoverLeavesAGap(t *testing.T) {
	for name, story := range map[string]func(*promoted){
		"all find their claims": func(p *promoted) {
			p.testifies(p.a, Undecided)
			p.testifies(p.b, LacksNone)
			p.must(p.looker.Continue(p.t.Context(), p.found, p.b, LacksNone))
			p.hasGap(false)
		},
		"a claim is missing": func(p *promoted) {
			p.a.Claims[0].Token++
			p.testifies(p.a, MayLack)
			p.testifies(p.b, Undecided)
			p.must(p.looker.Continue(p.t.Context(), p.found, p.a, MayLack))
			p.hasGap(true)
		},
		"the standby was cut off before a relay met another": func(p *promoted) {
			p.a.Attended = p.a.Attended.Add(time.Millisecond)
			p.testifies(p.a, MayLack)
		},
		"a relay has died long ago": func(p *promoted) {
			p.Exec(p.t, `UPDATE weir.relays SET seen_at = now() - interval '1 hour' WHERE owner = 'b'`)
			p.testifies(p.a, LacksNone)
		},
		"a relay stops on the new primary before it has looked": func(p *promoted) {
			p.must(Leave(p.t.Context(), p.looker.DB, Relay{Owner: "a", StartedAt: p.a.StartedAt}, p.a.History))
			p.testifies(p.b, Undecided)
		},
		"a successor has the name of a relay that died in a long outage": func(p *promoted) {
			p.Exec(p.t, `UPDATE weir.relays SET seen_at = now() - interval '5 minutes'; UPDATE weir.home SET seen_at = now() - interval '5 minutes'`)
			tx, err := p.Pool().Begin(p.t.Context())
			p.must(err)
			successor := Relay{Owner: "a", StartedAt: p.b.StartedAt.Add(time.Second), Lanes: map[string]Lane{}}
			_, _, err = Present(p.t.Context(), tx, successor)
			p.must(err)
			p.must(tx.Commit(p.t.Context()))
			p.testifies(Witness{StartedAt: successor.StartedAt}, Undecided)
			p.testifies(p.b, Undecided)
		},
		"no relay was running": func(p *promoted) {
			p.Exec(p.t, `DELETE FROM weir.relays`)
			p.testifies(Witness{StartedAt: time.Now()}, MayLack)
			p.found.Kind = Upgrade
			p.testifies(Witness{StartedAt: time.Now()}, LacksNone)
			p.found.Server.Now = p.found.Server.Now.Add(upgradeTakes)
			p.testifies(Witness{StartedAt: time.Now()}, MayLack)
		},
		"the old primary has only fallen silent": func(p *promoted) {
			p.a.SawItEnd = false
			p.b.SawItEnd = false
			p.testifies(p.a, Undecided)
			p.testifies(p.b, MayLack)
		},
		"a restore": func(p *promoted) {
			p.found.Kind = Restore
			p.testifies(p.a, MayLack)
		},
		"a relay that wasn't listed comes late": func(p *promoted) {
			p.Exec(p.t, `DELETE FROM weir.relays WHERE owner = 'a'`)
			p.testifies(p.b, LacksNone)
			p.must(p.looker.Continue(p.t.Context(), p.found, p.b, LacksNone))
			for _, want := range []bool{true, false} {
				if recorded, err := p.looker.ReportLate(p.t.Context(), p.found, p.a); recorded != want || err != nil {
					p.t.Fatalf("got %v (%v), want %v", recorded, err, want)
				}
				p.hasGap(true)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { story(newPromoted(t)) })
	}
}

// Two relays claim until the primary dies, and the one with the earlier claim adopts the standby.
func TestLateClaimExtendsTheGap(t *testing.T) {
	for name, tt := range map[string]struct {
		after    time.Duration // from the gap's end to the claim
		untilNow bool
	}{
		"in the second of the promotion":           {300 * time.Millisecond, false},
		"a relay has stayed on the former primary": {2 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPromoted(t)
			p.must(p.looker.Continue(t.Context(), p.found, p.b, MayLack))
			end := time.Now().Add(-time.Minute).Truncate(time.Second)
			p.Exec(t, `UPDATE weir.home SET forked_after = $1, gaps = tstzmultirange(tstzrange($1, $2))`, end.Add(-time.Minute), end)
			late := Witness{Claims: []machine.Item{{ClaimedAt: end.Add(tt.after)}}}
			if recorded, err := p.looker.ReportLate(t.Context(), p.found, late); !recorded || err != nil {
				t.Fatalf("got %v (%v), want a longer gap", recorded, err)
			}
			var newEnd time.Time
			p.must(p.Pool().QueryRow(t.Context(), `SELECT upper(gaps) FROM weir.home`).Scan(&newEnd))
			if beyond := newEnd.Sub(late.latestClaim()); beyond <= 0 || (beyond > time.Millisecond) != tt.untilNow {
				t.Errorf("the gap ends %s after the claim", beyond)
			}
		})
	}
}
