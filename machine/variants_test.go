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
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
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
	r.last = sentStatement{sql: sql, args: slices.DeleteFunc(args, func(arg any) bool {
		_, precedes := arg.(connect.Preceding)
		return precedes
	})}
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

// caller is a store and a claimer. Their fields decide which variant of a statement is sent.
type caller struct {
	store   *Store
	claimer Claimer
}

// variantOptions are all that selects a statement's text, besides the order.
var variantOptions = []string{"gaps", "lost", "others", "mapping", "bookmark", "heads", "rest"}

// newCaller returns a caller that has some of the variantOptions.
func newCaller(db DB, order Order, options []string) caller {
	store := NewStore(db, DefaultPolicy())
	store.step = func() int64 { return 7 }
	home := Home{History: "1/00000001/1"}
	c := Claimer{Exporter: "stripe", Owner: "w1", Order: order, From: 3, Runs: Runs{Length: 30, Items: 40}}
	for _, option := range options {
		switch option {
		case "gaps":
			home.Gaps = "{[2026-01-01,2026-01-03)}"
		case "lost":
			home.Lost = "{[2026-01-01,2026-01-02)}"
		case "others":
			c.Others = []Scope{{Mode: "live"}}
		case "mapping":
			mapping, err := NewMapping([]string{"1"}, nil)
			if err != nil {
				panic(err)
			}
			c.Scope.Mapping = mapping
		case "bills":
			c.Bills = true
		case "bookmark":
			heads := []openItem{{id: 4, inLine: order != BestEffort, source: "s", orderKey: "k", lineHash: 11}}
			store.keeper(c.Exporter).current.Store(&bookmark{order: order, epoch: "epoch", floor: 8, heads: heads})
		case "heads":
			c.Heads = []int64{4, 6}
		case "rest":
			c.HeadsEnd = 9
		case "routes":
			c.Routing.Usual = SingleCall
		case "lost_routes":
			c.Routing.MayOverflow = true
			home.LostUntil = time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
		case "overflow":
			c.Routing.Overflow = &Overflow{Calls: 1, Busy: []string{"cus_1 tokens"}, Meters: map[string]string{"tokens": "tokens"}}
		default:
			panic("newCaller doesn't know the option " + option)
		}
	}
	return caller{store: store.At(home), claimer: c}
}

// method calls a method of Store that sends a template.
type method struct {
	name string
	call func(*Store, Claimer)
}

// searchMethods are those that take a claimer, and so have variants for each order.
func searchMethods(ctx context.Context) []method {
	ids := []int64{1, 2}
	return []method{
		{"claim", func(s *Store, c Claimer) { _, _ = s.Claim(ctx, c, ids) }},
		{"sweep", func(s *Store, c Claimer) { _, _ = s.Sweep(ctx, c, 5, 100) }},
		{"due", func(s *Store, c Claimer) { _ = s.Due(ctx, c, ids, nil) }},
		{"due after", func(s *Store, c Claimer) { _ = s.DueAfter(ctx, c, 5, 100, nil) }},
		{"lookup", func(s *Store, c Claimer) { _, _ = s.Lookup(ctx, c, ids) }},
		{"next due", func(s *Store, c Claimer) { _, _ = s.NextDue(ctx, c, time.Minute, 100) }},
		{"successors", func(s *Store, c Claimer) { _, _ = s.Successors(ctx, c, []Item{{Source: "s", OrderKey: "k"}}) }},
		{"others tried", func(s *Store, c Claimer) { _, _ = s.OthersTried(ctx, c, ids) }},
		{"read heads", func(s *Store, c Claimer) { _, _, _, _ = s.Heads(ctx, c) }},
		{"check", func(s *Store, c Claimer) { _, _ = s.CheckBookmark(ctx, c) }},
	}
}

func settleMethods(ctx context.Context) []method {
	claim := Ref{ID: 1, Token: 7}
	cause := Cause{Code: "code", Detail: "detail"}
	accepted := []Acceptance{{Ref: claim, ProviderRef: "ref", New: true}}
	postponed := []Postponement{{Ref: claim, Cause: cause, Delay: time.Second}}
	failed := []Failure{{Ref: claim, Cause: cause}}
	held := []Hold{{Ref: claim, Cause: cause, First: true}}
	leases := Leases{Exporter: "stripe", Owner: "w1"}
	return []method{
		{"accept", func(s *Store, _ Claimer) { _, _ = s.Accept(ctx, accepted) }},
		{"retry", func(s *Store, _ Claimer) { _, _ = s.Retry(ctx, postponed) }},
		{"doubt", func(s *Store, _ Claimer) { _, _ = s.Doubt(ctx, failed) }},
		{"reject", func(s *Store, _ Claimer) { _, _ = s.Reject(ctx, failed) }},
		{"quarantine", func(s *Store, _ Claimer) { _, _ = s.Quarantine(ctx, held) }},
		{"renew", func(s *Store, _ Claimer) { _ = s.Renew(ctx, []Ref{claim}, time.Minute) }},
		{"end leases", func(s *Store, _ Claimer) { _, _ = s.EndLeases(ctx, leases, time.Second) }},
	}
}

// routeOptions returns the selections of a lane with routes. Only an unordered lane overflows, and only in a claim by ids.
func routeOptions(m method, order Order) (all [][]string) {
	further := []string{"others", "bookmark"}
	if order == BestEffort {
		further = append(further, "lost_routes")
		if m.name == "claim best_effort" || m.name == "due best_effort" {
			further = append(further, "gaps", "mapping", "overflow")
		}
	}
	for _, options := range subsets(further...) {
		all = append(all, append(options, "routes"))
	}
	return append(all, []string{"routes", "bills"})
}

// variantsOf calls a method with every selection of the options, and returns each text that it has sent once. A text is
// named after the options that it needs.
func variantsOf(m method, order Order) (variants []sentStatement) {
	seen := map[string]bool{}
	for _, options := range append(subsets(variantOptions...), routeOptions(m, order)...) {
		db := &recorder{}
		from := newCaller(db, order, options)
		m.call(from.store, from.claimer)
		if db.last.sql == "" || seen[db.last.sql] {
			continue
		}
		seen[db.last.sql] = true
		db.last.name = strings.Join(append([]string{m.name}, options...), " ")
		variants = append(variants, db.last)
	}
	return variants
}

// allVariants returns every statement that the store can make from its templates.
var allVariants = sync.OnceValue(func() (all []sentStatement) {
	for _, order := range Orders {
		for _, m := range searchMethods(context.Background()) {
			m.name += " " + string(order)
			all = append(all, variantsOf(m, order)...)
		}
	}
	for _, m := range settleMethods(context.Background()) {
		all = append(all, variantsOf(m, BestEffort)...)
	}
	for _, order := range Orders {
		all = append(all, enqueuedVariant(order))
	}
	return append(all, enqueuedVariant(BestEffort, "routes", "overflow"))
})

// enqueuedVariant returns the claim of ClaimEnqueued. It differs from that of Claim in one part, which no option changes.
func enqueuedVariant(order Order, options ...string) sentStatement {
	db := &recorder{}
	from := newCaller(db, order, options)
	_, _ = from.store.ClaimEnqueued(context.Background(), from.claimer, Enqueuing{}, 100)
	db.last.name = strings.Join(append([]string{"claim enqueued", string(order)}, options...), " ")
	return db.last
}

// partText names one of the texts of a part.
type partText struct{ part, condition string }

// markTexts adds the texts that a variant of a part is made of.
func markTexts(used map[partText]bool, part string, v variant) {
	chosen := partText{part: part}
	for condition := range templateParts[part] {
		if condition != "" && v.meets(condition) {
			chosen.condition = condition
		}
	}
	used[chosen] = true
	for _, token := range templateToken.FindAllString(templateParts[part][chosen.condition], -1) {
		if name, isName := strings.CutPrefix(token, ":"); isName && templateParts[name] != nil {
			markTexts(used, name, v)
		}
	}
}

// allVariants can't miss a new statement or a new condition, since each text of the templates must be in a variant.
func TestVariantsUseEveryText(t *testing.T) {
	sent := map[string]bool{}
	for _, v := range allVariants() {
		sent[v.sql] = true
	}
	used := map[partText]bool{}
	for stored, text := range statementTexts.Range {
		if key := stored.(statementKey); sent[text.(statementText).sql] {
			markTexts(used, key.part, key.variant)
		}
	}
	for part, texts := range templateParts {
		for condition := range texts {
			isFile := strings.HasSuffix(part, ".sql")
			if !isFile && !used[partText{part: part, condition: condition}] {
				t.Errorf("no variant uses the text of %s for the condition %q: add its method or its option to this file",
					part, condition)
			}
		}
	}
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
	for _, v := range allVariants() {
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
