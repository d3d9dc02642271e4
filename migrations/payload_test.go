package migrations_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// problemOf is what package payload says, as the schema writes it; "" is fine.
func problemOf(kind string, text []byte) string {
	p := payload.Check(kind, text)
	if p == nil {
		return ""
	}
	return p.Code + ": " + p.Detail
}

// The rule for payloads stands in Go and in SQL. Both say the same of each case, and of any mixture of the cases'
// fields.
func TestPayloadProblem(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	text, err := os.ReadFile("../internal/base/payload/testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	var kinds, payloads []string
	seen := map[string][]json.RawMessage{} // what each field holds in some case
	for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		given, _, _ := strings.Cut(entry, "\n")
		kind, object, _ := strings.Cut(given, " ")
		kinds, payloads = append(kinds, kind), append(payloads, object)
		var fields map[string]json.RawMessage
		if err := json.Unmarshal([]byte(object), &fields); err != nil {
			t.Fatalf("%s: %v", object, err)
		}
		for name, value := range fields {
			seen[name] = append(seen[name], value)
		}
	}
	const seed = 9
	random := rand.New(rand.NewPCG(seed, seed))
	for range 3000 {
		mixed := map[string]json.RawMessage{}
		for _, name := range slices.Sorted(maps.Keys(seen)) {
			values := seen[name]
			if needed := strings.Contains("customer meter value timestamp", name); needed || random.IntN(12) == 0 {
				mixed[name] = values[random.IntN(len(values))]
			}
		}
		object, err := json.Marshal(mixed)
		if err != nil {
			t.Fatal(err)
		}
		kinds, payloads = append(kinds, []string{"usage", "adjustment"}[random.IntN(2)]), append(payloads, string(object))
	}
	rows, err := db.Pool().Query(t.Context(), `
		SELECT kind, payload::jsonb::text, coalesce(weir.payload_problem(kind, payload::jsonb), '')
		  FROM unnest($1::text[], $2::text[]) AS c (kind, payload)`, kinds, payloads)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	fine := 0
	for rows.Next() {
		var kind, stored, got string
		if err := rows.Scan(&kind, &stored, &got); err != nil {
			t.Fatal(err)
		}
		want := problemOf(kind, []byte(stored))
		if got != want {
			t.Errorf("%s %s\nSQL %q\nGo  %q", kind, stored, got, want)
		}
		if want == "" {
			fine++
		}
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	if fine < 100 {
		t.Errorf("only %d of %d payloads are fine: the mixture tests little", fine, len(payloads))
	}
}

// The door lets plain payloads pass without reading them by the rule. Each case is refused where the rule says so.
func TestDoorKeepsToTheRule(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	text, err := os.ReadFile("../internal/base/payload/testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	today := strings.ReplaceAll(string(text), "2026-03-01T12:00:00Z", time.Now().UTC().Format(time.RFC3339))
	objects := []string{now(`"value": "007"`), now(`"value": "00.5"`), now(`"customer": true`), now(`"meter": [1]`)}
	long := strings.Repeat("x", 101)
	for _, odd := range []string{`null`, `""`, `" a"`, `"a\n"`, `1`, `true`, `[]`, `["a"]`, `{}`, `[{"a": "b"}]`, `"` + long + `"`} {
		objects = append(objects, now(`"dimensions": `+odd), now(`"dimensions": {"a": "b", "c": `+odd+`}`), now(`"value": `+odd),
			now(`"meter": `+odd, `"feature": "f"`), strings.Replace(now(`"meter": `+odd), "meter", "feature", 2))
	}
	for _, key := range []string{``, `a b`, `a\n`, `ü`, long} {
		objects = append(objects, now(`"dimensions": {"`+key+`": "b"}`))
	}
	for entry := range strings.SplitSeq(strings.TrimSpace(today), "\n\n") {
		given, _, _ := strings.Cut(entry, "\n")
		if object, usage := strings.CutPrefix(given, "usage "); usage {
			objects = append(objects, object)
		}
	}
	for _, object := range objects {
		enqueueByTheRule(t, db, object)
	}
}

// What the schema refuses of a text, the relay refuses too: a character that can be sent is never held at the door.
func TestShortTexts(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	var refused []int32
	err := db.Pool().QueryRow(t.Context(), `
		SELECT array_agg(c) FROM generate_series(1, 1114111) c
		 WHERE c NOT BETWEEN 55296 AND 57343 AND NOT weir.short('a' || chr(c) || 'b')`).Scan(&refused)
	if err != nil {
		t.Fatal(err)
	}
	bad := map[int32]bool{}
	for _, c := range refused {
		bad[c] = true
		if payload.Short("a" + string(c) + "b") {
			t.Errorf("%U is held at the door, and could be sent", c)
		}
	}
	for _, c := range []int32{0x1, 0x9, 0xa, 0x7f, 0xa0, 0x200b, 0x202e, 0x2028, 0x3000, 0xfeff, 0xfffd} {
		if !bad[c] {
			t.Errorf("%U passes the door", c)
		}
	}
	if t.Failed() {
		t.Log(fmt.Sprint(len(refused)) + " characters are refused")
	}
}
