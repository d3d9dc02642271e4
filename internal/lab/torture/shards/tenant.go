package shards

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// tenant is a tenant with a subscription to all meters.
type tenant struct {
	key, customer string
	renews        time.Time
	home          int  // its first database
	roams         bool // its sums and counts are written to any database
	busy          bool // see busy.go
	moves         []move
	writes        []*write // in order: the ledger
}

// move is a tenant's change of databases.
type move struct {
	moment          // of weir usage move
	switched moment // from then on the application writes to the new database
	from, to int
	kills    []float64 // each ends the command after this part of the time that its preview took
}

// write is a producer's transaction: a row of raw usage, or an item of its own.
type write struct {
	moment
	id          string
	database    int
	meter       string
	at          time.Time
	value       int64
	region, key string
	late        bool   // it is dated in an earlier act, so weir sends it at once
	repeats     bool   // it is an item that another database has too
	subject     string // of an item

	committed, lost bool // set by the run
}

func (p *plan) drawTenant(d dice, i int) *tenant {
	t := &tenant{key: fmt.Sprint("cus_", i), renews: p.renewal.Add(d.below(20 * time.Second).Truncate(time.Second)), home: i % len(p.databases)}
	if t.customer = t.key; p.mapped {
		t.key = fmt.Sprint("tenant", i)
	}
	t.roams = i == 0 || d.oneIn(4)
	if i == 1 || d.oneIn(2) {
		p.drawMoves(d, t)
	}
	for act := range acts {
		for range 8 + d.IntN(8) {
			t.writes = append(t.writes, p.drawWrite(d, t, moment{act, d.below(span)}))
		}
	}
	for _, w := range t.writes {
		if w.meter == own && d.oneIn(3) {
			again := *w
			again.database, again.repeats = d.other(w.database, len(p.databases)), true
			again.act = min(w.act+d.IntN(2), acts-1)
			t.writes = append(t.writes, &again)
		}
	}
	slices.SortStableFunc(t.writes, func(a, b *write) int { return cmp.Or(a.act-b.act, cmp.Compare(a.after, b.after)) })
	for n, w := range t.writes {
		w.id = fmt.Sprint(t.key, "/", n)
	}
	return t
}

// drawMoves draws one move or two. None runs while commits are lost, and each is over before the next begins.
func (p *plan) drawMoves(d dice, t *tenant) {
	for from, act := t.home, d.IntN(acts-1); act < acts && len(t.moves) < 2; {
		first, second := moment{act, d.below(span)}, moment{min(act+d.IntN(2), acts-1), d.below(span)}
		m := move{moment: first, switched: second, from: from, to: d.other(from, len(p.databases))}
		if d.oneIn(2) {
			m.moment, m.switched = second, first
		}
		if p.lossy(m.act) {
			act++
			continue
		}
		for range d.IntN(3) {
			m.kills = append(m.kills, 0.5+2*d.Float64())
		}
		t.moves, from, act = append(t.moves, m), m.to, second.act+1+d.IntN(3)
	}
}

func (p *plan) drawWrite(d dice, t *tenant, when moment) *write {
	w := &write{
		moment: when, database: t.home, meter: pick(d, sum, sum, count, last, maximum, unique, unique, own),
		at: p.begins(when.act).Add(when.after), value: 1 + d.Int64N(60), region: pick(d, "eu", "us"),
	}
	for _, m := range t.moves {
		if m.switched.before(when) {
			w.database = m.to
		}
	}
	if t.roams && addsUp(w.meter) {
		w.database = d.IntN(len(p.databases))
	}
	w.late = when.act > 0 && d.oneIn(5)
	dated := d.IntN(max(when.act, 1))
	if p.lossy(when.act) {
		// What weir repairs by itself are sums and counts of an hour in which no period ends.
		w.late = p.failover.loses == sentWindows && addsUp(w.meter) && !d.oneIn(3)
		dated = min(dated, 1)
	}
	if p.failover.loses == sentWindows && when.act > p.failover.act && addsUp(w.meter) {
		// weir leaves a difference to a person if the loss of a later item of its hour would explain it too.
		w.late = w.late && dated >= min(p.failover.act, 2)
	}
	if w.late {
		w.at = p.begins(dated).Add(d.below(span))
	}
	switch w.meter {
	case unique:
		w.key = fmt.Sprint("user", d.IntN(6))
	case own:
		w.subject = fmt.Sprint("order:", d.Uint64())
	}
	return w
}

// lives returns the database to which a tenant has been moved by the end of an act.
func (t *tenant) lives(act int) int {
	database := t.home
	for _, m := range t.moves {
		if m.act <= act {
			database = m.to
		}
	}
	return database
}

// inTransit reports whether, at the end of an act, the application and weir disagree on where the tenant lives.
func (t *tenant) inTransit(act int) bool {
	return slices.ContainsFunc(t.moves, func(m move) bool { return (m.act <= act) != (m.switched.act <= act) })
}
