package pgoutput

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

var (
	due   = time.Date(2026, time.March, 1, 12, 0, 0, 500_000_000, time.UTC)
	lease = time.Date(2026, time.March, 1, 12, 2, 0, 0, time.UTC)
)

// A value that the log leaves out is taken from the old row.
func TestDecode(t *testing.T) {
	item := Change{ID: 7, Exporter: "stripe", State: machine.Leased, From: machine.Pending, NextAttemptAt: due, LeaseExpiresAt: lease}
	as := func(kind Kind, x Change) []Change { x.Kind = kind; return []Change{x} }
	fresh := item
	fresh.State, fresh.From, fresh.LeaseExpiresAt = machine.Pending, machine.None, time.Time{}

	tests := []struct {
		name    string
		message raw
		want    []Change
	}{
		{"insert", insertMessage(7, "stripe", "pending", nil, due, nil), as(Insert, fresh)},
		{"update", updateMessage(7, "stripe", "leased", "pending", due, lease), as(Update, item)},
		{"update of the key", raw{'U'}.int32(oid).
			byte('K').tupleOf(6, nil, nil, nil, nil, nil).
			byte('N').tupleOf(7, "stripe", "leased", "pending", due, lease), as(Update, item)},
		{"update with the old row", raw{'U'}.int32(oid).
			byte('O').tupleOf(7, "stripe", "pending", nil, due, nil).
			byte('N').tupleOf(7, unchanged, "leased", "pending", unchanged, lease), as(Update, item)},
		{"delete by key", deleteMessage(7), as(Delete, Change{ID: 7})},
		{"delete with the old row", raw{'D'}.int32(oid).byte('O').tupleOf(7, "stripe", "leased", "pending", due, lease), as(Delete, Change{ID: 7})},
		{"truncate", truncateMessage(oid), as(Truncate, Change{})},
		{"truncate among others", truncateMessage(foreign, oid), as(Truncate, Change{})},
		{"truncate of another table", truncateMessage(foreign), nil},
		{"announcement", removalMessage(`{"webhook": {"rejected": 2}, "stripe": {"accepted": 0, "confirmed": 9}}`),
			[]Change{
				{Kind: Removed, Exporter: "stripe", State: machine.Confirmed, Count: 9},
				{Kind: Removed, Exporter: "webhook", State: machine.Rejected, Count: 2},
			}},
		{"message, which anybody may emit", logicalMessage(1, "weir.removed", `{"stripe": {"accepted": 1}}`), nil},
		{"insert into another table", raw{'I'}.int32(foreign).byte('N').tupleOf("what", "ever"), nil},
		{"type", raw{'Y'}.int32(16600).string("public").string("mood"), nil},
		{"origin", raw{'O'}.int64(0x1_0000_0000).string("elsewhere"), nil},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			e, err := opened(t).Decode(test.message)
			if err != nil {
				t.Fatal(err)
			}
			if len(e.Changes) != len(test.want) || len(test.want) > 0 && !reflect.DeepEqual(e.Changes, test.want) {
				t.Errorf("changes\n%+v, want\n%+v", e.Changes, test.want)
			}
			if want := (len(test.want) > 0); (e.Kind == ChangeEvent) != want {
				t.Errorf("kind %d", e.Kind)
			}
		})
	}
}

func TestDecodeTransaction(t *testing.T) {
	d := NewDecoder()
	e, err := d.Decode(beginMessage())
	if err != nil || e.Kind != BeginEvent || !e.Commit.Equal(commitTime) || !d.open {
		t.Errorf("begin: %+v, open %v, %v", e, d.open, err)
	}
	e, err = d.Decode(commitMessage(0x2_0000_0000)) // the end, not the commit record's beginning
	if err != nil || e.Kind != CommitEvent || e.End != 0x2_0000_0000 || !e.Commit.Equal(commitTime) || d.open {
		t.Errorf("commit: %+v, open %v, %v", e, d.open, err)
	}
}

// Columns are found by name, again whenever the server describes the table again.
func TestDecodeAnotherColumnOrder(t *testing.T) {
	d := opened(t)
	must(t, d, relationMessage(oid, Schema, deliveries, "state", "added", "lease_expires_at", "id", "next_attempt_at", "exporter", "from_state"))
	e := must(t, d, insertMessage("pending", asText("of a type without a binary form"), nil, 7, due, "stripe", nil))
	want := Change{Kind: Insert, ID: 7, Exporter: "stripe", State: machine.Pending, NextAttemptAt: due}
	if len(e.Changes) != 1 || e.Changes[0] != want {
		t.Errorf("%+v, want %+v", e.Changes, want)
	}
}

// Nothing that can't be read is skipped: each names what was needed and what came. If a TOASTed value is in
// neither row that is an error, not an empty text. A missing column is one too.
func TestDecodeErrors(t *testing.T) {
	tests := []struct {
		name      string
		message   raw
		field     string
		need, got string
	}{
		{"empty", raw{}, "type", "1 bytes", "0"},
		{"unknown message", raw{'S', 0, 0}, "type", "one of", "'S'"},
		{"unknown state", insertMessage(7, "stripe", "paused", nil, due, nil), "state", "machine", `"paused"`},
		{"unknown from_state", updateMessage(7, "stripe", "leased", "paused", due, nil), "from_state", "machine", `"paused"`},
		{"id", insertMessage("seven", "stripe", "pending", nil, due, nil), "id", "bigint", `"seven"`},
		{"id of 32 bits", insertMessage("\x00\x00\x00\x07", "stripe", "pending", nil, due, nil), "id", "bigint", `"\x00\x00\x00\a"`},
		{"id as text", insertMessage(asText("12345678"), "stripe", "pending", nil, due, nil), "kind of value", "n, u or b", "'t'"},
		{"a date alone", insertMessage(7, "stripe", "pending", nil, "\x00\x00\x25\x50", nil), "next_attempt_at", "timestamptz", `"\x00\x00%P"`},
		{"NULL state", insertMessage(7, "stripe", nil, nil, due, nil), "state", "a value", "NULL"},
		{"unchanged without the old row", updateMessage(7, unchanged, "leased", "pending", due, nil), "exporter", "a value", "unchanged"},
		{"unknown kind of value", insertMessage(7, streamed, "pending", nil, due, nil), "kind of value", "n, u or b", "'s'"},
		{"too few values", insertMessage(7, "stripe"), "number of values", "6", "2"},
		{"cut off", insertMessage(7, "stripe", "pending", nil, due, nil)[:30], "value", "bytes", ""},
		{"negative length", raw{'I'}.int32(oid).byte('N').int16(6).byte('t').int32(-1), "value", "-1 bytes", "0"},
		{"more than a row", insertMessage(7, "stripe", "pending", nil, due, nil).byte('!'), "end", "no more bytes", "1"},
		{"unknown relation", raw{'I'}.int32(99).byte('N'), "relation", "Relation message", "99"},
		{"missing column", relationMessage(oid, Schema, deliveries, "id", "exporter", "state", "from_state", "next_attempt_at"), "columns", "lease_expires_at", "no lease_expires_at"},
		{"column of another type", bytes.Replace(deliveriesRelation(), raw{}.int32(1184), raw{}.int32(1114), 1), "next_attempt_at", "timestamptz", "type 1114"},
		{"announcement as text", raw{'I'}.int32(removed).byte('N').tupleOf(1, asText("{}")), "kind of value", "b", "'t'"},
		{"announcement in another form", raw{'I'}.int32(removed).byte('N').tupleOf(1, "\x02{}"), "removed", "jsonb", `\x02`},
		{"second begin", beginMessage(), "order", "Commit before it", "open"},
		{"no row version", raw{'U'}.int32(oid).byte('X'), "kind of row version", "K, O or N", "'X'"},
		{"delete without a key", raw{'D'}.int32(oid).byte('N').tupleOf("7"), "kind of row version", "K or O", "'N'"},
		{"delete of nothing", raw{'D'}.int32(oid).byte('K').tupleOf(nil, nil, nil, nil, nil, nil), "id", "bigint", `""`},
		{"announcement in another shape", removalMessage(`[1]`), "removed", "exporter", "[1]"},
		{"announcement of an unknown state", removalMessage(`{"stripe": {"gone": 1}}`), "state", "machine", `"gone"`},
		{"announcement of less than none", removalMessage(`{"stripe": {"accepted": -1}}`), "count", "0 or more", "-1"},
		{"announcement with a wrong length", removalMessage(`{}`)[:19], "value", "bytes", ""},
		{"string without its end", raw{'R'}.int32(oid).bytes("weir"), "schema", "zero byte", "4 bytes"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, err := opened(t).Decode(test.message)
			var d *DecodeError
			if !errors.As(err, &d) {
				t.Fatalf("error %v, want a *DecodeError", err)
			}
			if d.Field != test.field || !strings.Contains(d.Need, test.need) || !strings.Contains(d.Got, test.got) {
				t.Errorf("%v\nwant field %q, need …%s…, got …%s…", d, test.field, test.need, test.got)
			}
		})
	}
}

func TestDecodeOutsideOfATransaction(t *testing.T) {
	for name, message := range map[string]raw{
		"insert": insertMessage(7, "stripe", "pending", nil, due, nil), "commit": commitMessage(0x200), "truncate": truncateMessage(oid),
	} {
		d := NewDecoder()
		must(t, d, deliveriesRelation())
		var e *DecodeError
		if _, err := d.Decode(message); !errors.As(err, &e) || e.Field != "order" {
			t.Errorf("%s outside of a transaction: %v, want a *DecodeError of the order", name, err)
		}
	}
}

// A change costs no memory.
func TestDecodeAllocatesNothing(t *testing.T) {
	d := opened(t)
	messages := []raw{
		insertMessage(7, "stripe", "pending", nil, due, nil),
		updateMessage(7, "stripe", "leased", "pending", due, lease),
		deleteMessage(7),
	}
	for _, message := range messages {
		must(t, d, message)
		if n := testing.AllocsPerRun(100, func() { must(t, d, message) }); n != 0 {
			t.Errorf("%s: %v allocations, want none", messages[message[0]], n)
		}
	}
}

// Infinity is a time like others.
func TestInstant(t *testing.T) {
	ancient, infinity := time.Unix(0, 0), time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)
	for name, test := range map[string]struct {
		sent int64 // what timestamptz_send has
		want time.Time
	}{
		"2026-03-01 12:00:00.000001+00":   {825681600000001, time.Date(2026, time.March, 1, 12, 0, 0, 1000, time.UTC)},
		"1999-12-31 23:59:59.999999+00":   {-1, time.Date(1999, time.December, 31, 23, 59, 59, 999_999_000, time.UTC)},
		"1970-01-01 00:00:00+00":          {-946684800000000, ancient},
		"4714-11-24 00:00:00+00 BC":       {-211813488000000000, ancient},
		"-infinity":                       {math.MinInt64, ancient},
		"9999-12-31 00:00:00+00":          {252455529600000000, infinity},
		"294276-12-31 23:59:59.999999+00": {9223371331199999999, infinity},
		"infinity":                        {math.MaxInt64, infinity},
	} {
		if got := instant(test.sent); !got.Equal(test.want) || got.IsZero() {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

// opened is a Decoder inside of a transaction that knows two tables.
func opened(t testing.TB) *Decoder {
	t.Helper()
	d := NewDecoder()
	must(t, d, deliveriesRelation())
	must(t, d, relationMessage(foreign, "public", "orders", "a", "b"))
	must(t, d, removalsRelation())
	must(t, d, beginMessage())
	return d
}

func must(t testing.TB, d *Decoder, message raw) Event {
	e, err := d.Decode(message)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func FuzzDecode(f *testing.F) {
	for _, message := range []raw{
		beginMessage(), commitMessage(0x200), deliveriesRelation(), relationMessage(foreign, "public", "orders", "a"),
		insertMessage(7, "stripe", "pending", nil, due, nil),
		updateMessage(7, "stripe", "leased", "pending", due, lease),
		raw{'U'}.int32(oid).byte('O').tupleOf(7, "stripe", "pending", nil, due, nil).
			byte('N').tupleOf(7, unchanged, "leased", "pending", unchanged, lease),
		deleteMessage(7), truncateMessage(oid, foreign),
		removalMessage(`{"stripe": {"accepted": 1}}`), logicalMessage(0, "x", ""),
		{'Y'}, {'O'}, {'S'}, {},
	} {
		f.Add([]byte(message))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d := opened(t)
		e, err := d.Decode(b)
		var broken *DecodeError
		if err != nil && (!errors.As(err, &broken) || broken.Field == "" || broken.Need == "") {
			t.Errorf("error without need: %v", err)
		}
		if err != nil && (e.Kind != NoEvent || len(e.Changes) != 0) {
			t.Errorf("an error, and yet %+v", e)
		}
		for _, x := range e.Changes {
			if x.Kind == 0 || (x.Kind == Insert || x.Kind == Update || x.Kind == Removed) && x.State.Index() < 0 {
				t.Errorf("half a change: %+v", x)
			}
		}
	})
}

func BenchmarkDecode(b *testing.B) {
	for name, message := range map[string]raw{
		"insert": insertMessage(1234567, "stripe", "pending", nil, due, nil),
		"update": updateMessage(1234567, "stripe", "leased", "pending", due, lease),
		"delete": deleteMessage(1234567),
	} {
		b.Run(name, func(b *testing.B) {
			d := opened(b)
			b.ReportAllocs()
			b.SetBytes(int64(len(message)))
			for b.Loop() {
				if _, err := d.Decode(message); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
