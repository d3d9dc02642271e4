package machine

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// sentStatement is what a method of Store sends to Postgres.
type sentStatement struct {
	name string
	sql  string
	args []any
}

// recorder is a DB that keeps the last query, and runs none.
type recorder struct{ last sentStatement }

func (r *recorder) Query(_ context.Context, sql string, args ...any) (pgx.Rows, error) {
	r.last = sentStatement{sql: sql, args: args}
	return nil, errors.New("only recorded")
}

func (r *recorder) Exec(context.Context, string, ...any) (pgconn.CommandTag, error) {
	return pgconn.CommandTag{}, nil
}

// subsets returns every selection of the words, the empty one first.
func subsets(words ...string) [][]string {
	all := [][]string{nil}
	for _, word := range words {
		for _, subset := range all {
			all = append(all, append(slices.Clone(subset), word))
		}
	}
	return all
}

// allVariants returns every variant of the statements that claim items, look for due ones, or settle them.
func allVariants(t *testing.T) []sentStatement {
	t.Helper()
	const gap = "{[2026-01-01,2026-01-03)}"
	const lost = "{[2026-01-01,2026-01-02)}"
	ctx := t.Context()
	ids := []int64{1, 2}
	db := &recorder{}
	plain := NewStore(db, DefaultPolicy()).At(Home{History: "1/00000001/1"})
	plain.step = func() int64 { return 7 }
	afterLoss := plain.At(Home{History: "1/00000002/1", Gaps: gap, Lost: lost})
	mapping, err := NewMapping([]string{"1"}, nil)
	if err != nil {
		t.Fatal(err)
	}

	var all []sentStatement
	keep := func(method string, options ...string) {
		if db.last.sql != "" {
			db.last.name = strings.Join(append([]string{method}, options...), " ")
			all = append(all, db.last)
		}
		db.last = sentStatement{}
	}

	for _, order := range Orders {
		for _, options := range subsets("gaps", "others", "mapping") {
			store := plain
			c := Claimer{Exporter: "stripe", Owner: "w1", Order: order, Runs: Runs{Length: 30, Items: 40}}
			if slices.Contains(options, "gaps") {
				store = afterLoss
			}
			if slices.Contains(options, "others") {
				c.Others = []Scope{{Mode: "live"}}
			}
			if slices.Contains(options, "mapping") {
				c.Scope.Mapping = mapping
			}
			name := append([]string{string(order)}, options...)
			_, _ = store.Claim(ctx, c, ids)
			keep("claim", name...)
			_, _ = store.Sweep(ctx, c, 5, 100)
			keep("sweep", name...)
			if store == plain && c.Scope.Mapping == nil {
				_ = store.Due(ctx, c, ids, nil)
				keep("due", name...)
				_ = store.DueAfter(ctx, c, 5, 100, nil)
				keep("due after", name...)
			}
		}

		c := Claimer{Exporter: "stripe", Order: order, From: 3}
		_, _ = plain.Lookup(ctx, c, ids)
		keep("lookup", string(order))
		_, _ = plain.NextDue(ctx, c, time.Minute, 100)
		keep("next due", string(order))
		_, _ = plain.Successors(ctx, c, []Item{{Source: "s", OrderKey: "k"}})
		keep("successors", string(order))
	}

	claim := Ref{ID: 1, Token: 7}
	cause := Cause{Code: "code", Detail: "detail"}
	for _, options := range subsets("unlocked") {
		store := plain
		storeAfterLoss := afterLoss
		if len(options) > 0 {
			store = plain.Unlocked()
			storeAfterLoss = afterLoss.Unlocked()
		}
		accepted := []Acceptance{{Ref: claim, ProviderRef: "ref", New: true}}
		_, _ = store.Accept(ctx, accepted)
		keep("accept", options...)
		_, _ = storeAfterLoss.Accept(ctx, accepted)
		keep("accept after a loss", options...)
		_, _ = store.Retry(ctx, []Postponement{{Ref: claim, Cause: cause, Delay: time.Second}})
		keep("retry", options...)
		_, _ = store.Doubt(ctx, []Failure{{Ref: claim, Cause: cause}})
		keep("doubt", options...)
		_, _ = store.Reject(ctx, []Failure{{Ref: claim, Cause: cause}})
		keep("reject", options...)
		_, _ = store.Quarantine(ctx, []Hold{{Ref: claim, Cause: cause, First: true}})
		keep("quarantine", options...)
		_ = store.Renew(ctx, []Ref{claim}, time.Minute)
		keep("renew", options...)
	}
	return all
}

var (
	sqlComment       = regexp.MustCompile(`--.*`)
	spaceAtSeparator = regexp.MustCompile(` ?([(),]) ?`)
)

// withoutLayout returns sql without its comments, and without the white space that Postgres ignores.
func withoutLayout(sql string) string {
	words := strings.Fields(sqlComment.ReplaceAllString(sql, ""))
	return spaceAtSeparator.ReplaceAllString(strings.Join(words, " "), "$1")
}

// A part of a statement is shared by many variants. testdata/variants.sum has a digest of the text and the arguments of
// each, so a change shows which variants it reaches. -update rewrites the file, and -v prints the statements.
func TestVariantsAreAsRecorded(t *testing.T) {
	const path = "testdata/variants.sum"
	recorded, err := os.ReadFile(path)
	if err != nil && !*update {
		t.Fatal(err)
	}
	var digests strings.Builder
	for _, v := range allVariants(t) {
		digest := sha256.Sum256(fmt.Appendf(nil, "%s %#v", withoutLayout(v.sql), v.args))
		line := fmt.Sprintf("%x  %s\n", digest[:8], v.name)
		digests.WriteString(line)
		t.Run(v.name, func(t *testing.T) {
			t.Logf("%v\n%s", v.args, v.sql)
			if !*update && !strings.Contains(string(recorded), line) {
				t.Errorf("differs from %s: if that is intended, run the test with -update", path)
			}
		})
	}
	if *update {
		if err := os.WriteFile(path, []byte(digests.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if digests.Len() != len(recorded) {
		t.Errorf("%s has other variants than the store", path)
	}
}
