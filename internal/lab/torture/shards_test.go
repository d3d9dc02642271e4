package torture

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/shards"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// A seed or two with several databases; make shards runs more.
func TestShardSeeds(t *testing.T) {
	pgtest.Long(t)
	arena := shard(t, shards.Options{Program: build(t)})
	for seed := uint64(1); seed <= effort.Pick[uint64](1, 2); seed++ {
		result, err := arena.Run(t.Context(), seed)
		if t.Logf("seed %d: %v", seed, result); err != nil {
			t.Error(err)
		} else if result.Lines < 20 || result.Moves == 0 {
			t.Errorf("seed %d proves little", seed)
		}
	}
}

// shardMutants are right with one database.
var shardMutants = []mutant{
	{
		name:   "a window's identity lacks the database's name",
		trim:   []edit{{"migrations/schema/functions/billing/address.sql", "'@' || nullif(w.origin, '')", "NULL"}},
		notice: []string{"wrong bill: sum of ", "wrong bill: count of "},
	},
	{
		name:   "a move forgets the unique keys",
		edits:  []edit{{"internal/billing/count/databases/carry.go", `if w.Aggregate != "unique" {`, "if true {"}},
		notice: []string{"wrong bill: unique of "},
	},
}

func TestShardMutants(t *testing.T) {
	slow(t)
	const seeds = 10
	for _, m := range shardMutants {
		t.Run(m.name, func(t *testing.T) {
			arena := shard(t, shards.Options{Program: m.build(t), Schema: m.schema()})
			for seed := uint64(2); seed < 2+seeds; seed++ {
				_, err := arena.Run(t.Context(), seed)
				if err != nil && slices.ContainsFunc(m.notice, func(text string) bool { return strings.Contains(err.Error(), text) }) {
					t.Logf("caught: %v", err)
					return
				}
				t.Logf("seed %d: %v", seed, err)
			}
			t.Errorf("it wasn't noticed in %d seeds", seeds)
		})
	}
}

func shard(t *testing.T, o shards.Options) *shards.Arena {
	t.Helper()
	o.Databases = 3
	o.Servers = 2
	o.Plain = true
	o.Dir = evidenceFolder(t)
	arena, err := shards.Open(t.Context(), o)
	if errors.Is(err, stage.ErrNoClock) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := arena.Close(); err != nil {
			t.Error(err)
		}
	})
	return arena
}
