package divide

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// This file decides how a torn window is divided. It reads and writes nothing.
//
// What was counted stays counted. If rows of an attached table were changed or deleted since, what they no longer show
// stays before the edge, unless the window's first row is there and its last one is gone.

// windowKey names a window.
type windowKey struct {
	Source     string    `json:"source"`
	Tenant     string    `json:"tenant"`
	Meter      string    `json:"meter"`
	From       time.Time `json:"from_at"`
	Dimensions string    `json:"dimensions"`
}

// tornWindow is a row of torn.sql.
type tornWindow struct {
	windowKey
	Aggregate string  `json:"aggregate"`
	Counted   piece   `json:"counted"` // all that the window has
	Found     []piece `json:"found"`   // its rows between each two edges, as they are now
	Mark      *piece  `json:"mark"`    // what it had before the first of the rows that were read; nil: nothing
	Trimmed   bool    `json:"trimmed"` // retention may have removed rows from after its first edge
}

// piece is a window's usage between two edges.
type piece struct {
	Since time.Time           `json:"since"`
	Until time.Time           `json:"until"`
	Rows  int64               `json:"rows"`
	Value decimal.Decimal     `json:"value"`
	Total decimal.Decimal     `json:"total"`
	Max   decimal.NullDecimal `json:"max"`
	Level decimal.NullDecimal `json:"level"`    // the value of its latest row
	First time.Time           `json:"first_at"` // zero: no usage is known
	Last  time.Time           `json:"last_at"`
	Keys  []seenKey           `json:"keys"` // not of the first piece

	Corrections decimal.Decimal `json:"corrections"` // of Total, what its negative rows add up to
}

// seenKey is a unique key in a piece.
type seenKey struct {
	Key   string    `json:"key"`
	At    time.Time `json:"at"`
	Dated bool      `json:"dated"` // weir.seen says when it was first counted
	New   bool      `json:"new"`   // nothing shows it in the first piece
}

// sentItems is the row of sent.sql.
type sentItems struct {
	Revision int         `json:"revision"`
	BilledAt time.Time   `json:"billed_at"`
	Items    []datedItem `json:"items"` // those that are still kept, in their order
	Fixed    bool        `json:"fixed"` // rows and items don't tell what the window has billed, as after a write-off
}

// datedItem is the value and the timestamp of an item.
type datedItem struct {
	At     time.Time       `json:"at"`
	Value  decimal.Decimal `json:"value"`
	MadeAt time.Time       `json:"made_at"`
	OpenAt time.Time       `json:"open_at"` // At, or a later time of its period at which a line is still open
	Missed bool            `json:"missed"`  // it was made after a new price had closed its line, and its period goes on
}

// windowSplit is the parameter of divide.sql.
//
// Invariant: the pieces' rows and values add up to the window's, and so do the totals of a sum or count.
type windowSplit struct {
	windowKey
	Pieces    []piece     `json:"pieces"`
	Leaving   []string    `json:"leaving"` // the keys that the first piece lacks
	Reversals []datedItem `json:"reversals"`
	Standing  *datedItem  `json:"standing"` // the latest item that is dated in the first piece
}

// split returns false if what is left of the rows and items doesn't tell how to divide the window.
func (w tornWindow) split(sent sentItems) (windowSplit, bool) {
	s := windowSplit{windowKey: w.windowKey, Pieces: []piece{w.Counted}}
	if sent.Fixed || !sent.knownFrom(w.Found[0].Until.Truncate(time.Minute)) && w.Aggregate != "last" {
		return s, false
	}
	own := w.Found[0]
	if len(w.Found) > 1 {
		if w.Trimmed && !w.addsUp() {
			return s, false
		}
		if w.additive() && w.addsUp() {
			w.Found = w.withUsageBilledAhead(sent)
		}
		s.Pieces = w.pieces()
		if !w.total(&s, sent) {
			return s, false
		}
		own = s.Pieces[0]
	}
	for _, item := range sent.Items {
		switch {
		case w.Aggregate != "last" && !own.surelyHas(item.At):
			s.reverse(item)
		case item.Missed && len(w.Found) == 1:
			s.reverse(item)
		case item.At.Before(own.Until):
			s.Standing = &item
		}
	}
	return s, true
}

// addsUp reports whether the rows that were found are those that were counted.
func (w tornWindow) addsUp() bool {
	rest := w.Counted
	for _, p := range w.Found {
		rest.deduct(p)
	}
	return rest.Rows == 0 && rest.Value.IsZero()
}

func (w tornWindow) hasFirstRow() bool { return w.Found[0].First.Equal(w.Counted.First) }
func (w tornWindow) hasLastRow() bool  { return w.Found[len(w.Found)-1].Last.Equal(w.Counted.Last) }
func (w tornWindow) additive() bool    { return w.Aggregate == "sum" || w.Aggregate == "count" }

// knowsStart reports whether the usage before the first edge is known from its beginning.
func (w tornWindow) knowsStart() bool { return w.Mark != nil || w.hasFirstRow() || w.addsUp() }

// pieces returns those with usage. The window itself adds what it knows of rows that are gone or weren't read.
func (w tornWindow) pieces() []piece {
	all := slices.Clone(w.Found)
	if w.Mark != nil {
		all[0].include(w.Mark.Last, w.Mark.Level)
		all[0].raise(w.Mark.Total)
	}
	if !w.addsUp() { // else the time may only be the start of the hour, as for usage that was a stray
		all[0].include(w.Counted.First, decimal.NullDecimal{})
	}
	all[len(all)-1].include(w.Counted.Last, w.Counted.Level)
	for i := range all {
		for _, k := range all[i].Keys {
			all[i].include(k.At, decimal.NullDecimal{})
		}
	}
	return slices.DeleteFunc(all, func(p piece) bool {
		return p.First.IsZero() || w.additive() && w.addsUp() && p.Rows == 0 && p.Value.IsZero() && p.Total.IsZero()
	})
}

// total gives the pieces their rows, values and totals, and reports whether those are known.
func (w tornWindow) total(s *windowSplit, sent sentItems) bool {
	w.share(s.Pieces)
	before, after := sent.around(s.Pieces[0].Until)
	switch w.Aggregate {
	case "last":
		for i, p := range s.Pieces {
			s.Pieces[i].Total = p.Level.Decimal
		}
		return s.Pieces[0].Level.Valid
	case "max":
		return w.maxima(s.Pieces, before) || !after.IsPositive()
	case "unique":
		later := w.keys(s)
		dated := slices.ContainsFunc(w.Found[len(w.Found)-1].Keys, func(k seenKey) bool { return k.Dated })
		return w.knowsStart() || dated || later.GreaterThanOrEqual(after)
	}
	someRow := slices.ContainsFunc(w.Found, func(p piece) bool { return !p.First.IsZero() })
	return someRow && !slices.ContainsFunc(s.Pieces, func(p piece) bool { return p.Rows < 1 })
}

// share makes the pieces add up to what was counted. What no row shows any more stays before the edge, unless the
// window's first row is there and its last one is gone.
func (w tornWindow) share(pieces []piece) {
	taker := 0
	if w.hasFirstRow() && !w.hasLastRow() {
		taker = len(pieces) - 1
	}
	var least int64
	if w.additive() {
		least = 1
	}
	rest := w.Counted
	for i := range pieces {
		if i == taker {
			continue
		}
		p := &pieces[i]
		p.Rows = max(min(p.Rows, rest.Rows-1), least)
		if !w.addsUp() {
			p.Value = upTo(p.Value, rest.Value)
			p.Total = upTo(p.Total, rest.Total)
		}
		rest.deduct(*p)
	}
	pieces[taker].Rows = rest.Rows
	pieces[taker].Value = rest.Value
	pieces[taker].Total = rest.Total
}

// upTo returns the number between 0 and limit that is nearest to d.
func upTo(d, limit decimal.Decimal) decimal.Decimal {
	return decimal.Min(decimal.Max(d, decimal.Min(limit, decimal.Zero)), decimal.Max(limit, decimal.Zero))
}

// maxima reports whether a piece shows the window's maximum. If none does, the first one gets it.
func (w tornWindow) maxima(pieces []piece, sentBefore decimal.Decimal) (shown bool) {
	if !w.knowsStart() {
		pieces[0].raise(sentBefore)
	}
	for i, p := range pieces {
		pieces[i].Total = decimal.Min(p.Max.Decimal, w.Counted.Total)
		shown = shown || pieces[i].Total.Equal(w.Counted.Total)
	}
	if !shown {
		pieces[0].Total = w.Counted.Total
	}
	return shown
}

// keys takes those from the first piece that only later ones have, and returns how many the later ones have in all.
func (w tornWindow) keys(s *windowSplit) (later decimal.Decimal) {
	settled := map[string]bool{}
	for _, k := range s.Pieces[0].Keys {
		settled[k.Key] = true
	}
	s.Pieces[0].Keys = nil
	complete := w.addsUp()
	for i, p := range s.Pieces {
		s.Pieces[i].Total = decimal.NewFromInt(int64(len(p.Keys)))
		later = later.Add(s.Pieces[i].Total)
		for _, k := range p.Keys {
			if k.New && (k.Dated || complete) && !settled[k.Key] {
				settled[k.Key] = true
				s.Leaving = append(s.Leaving, k.Key)
			}
		}
	}
	s.Pieces[0].Total = w.Counted.Total.Sub(decimal.NewFromInt(int64(len(s.Leaving))))
	return later
}

// reverse takes an item back, unless it has itself taken one back. Values aren't added up: a sum may have more digits
// than a provider takes.
func (s *windowSplit) reverse(item datedItem) {
	i := slices.IndexFunc(s.Reversals, func(r datedItem) bool {
		return r.At.Equal(item.OpenAt) && r.Value.Equal(item.Value)
	})
	if i >= 0 {
		s.Reversals = slices.Delete(s.Reversals, i, i+1)
		return
	}
	s.Reversals = append(s.Reversals, datedItem{At: item.OpenAt, Value: item.Value.Neg()})
}

// surelyHas reports whether an item with that timestamp is on the piece's line, wherever in an edge's minute the
// provider cuts. Between two edges in one minute, no timestamp is better than another.
func (p *piece) surelyHas(at time.Time) bool {
	end := p.Until.Truncate(time.Minute)
	if end.Sub(p.Since) < 2*time.Second {
		return !at.Before(p.Since) && at.Before(p.Until)
	}
	return at.After(p.Since) && at.Before(end)
}

// include notes a row that was counted, and its value if that is known.
func (p *piece) include(at time.Time, value decimal.NullDecimal) {
	if p.First.IsZero() || at.Before(p.First) {
		p.First = at
	}
	if at.After(p.Last) || at.Equal(p.Last) && value.Valid {
		p.Last = at
		p.Level = value
	}
	if value.Valid {
		p.raise(value.Decimal)
	}
}

func (p *piece) raise(value decimal.Decimal) {
	if !p.Max.Valid || value.GreaterThan(p.Max.Decimal) {
		p.Max = decimal.NewNullDecimal(value)
	}
}

func (p *piece) deduct(other piece) {
	p.Rows -= other.Rows
	p.Value = p.Value.Sub(other.Value)
	p.Total = p.Total.Sub(other.Total)
}

// knownFrom reports whether all items are kept that are dated at a time or later. Retention removes the oldest first.
func (s sentItems) knownFrom(at time.Time) bool {
	return len(s.Items) == s.Revision || s.BilledAt.Before(at) || len(s.Items) > 0 && s.Items[0].At.Before(at)
}

// around adds up the items on each side of an edge.
func (s sentItems) around(edge time.Time) (before, after decimal.Decimal) {
	for _, item := range s.Items {
		if item.At.Before(edge) {
			before = before.Add(item.Value)
		} else {
			after = after.Add(item.Value)
		}
	}
	return before, after
}
